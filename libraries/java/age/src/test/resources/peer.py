"""The Python side of PythonTest: answers lines "encrypt BASE64" or "decrypt BASE64"."""

import sys
from base64 import b64decode, b64encode

from strongbox_messages import Decryptor, Encryptor, load_properties

settings = load_properties(sys.argv[1])
does = {"encrypt": Encryptor(settings).encrypt, "decrypt": Decryptor(settings).decrypt}
for line in sys.stdin:
    verb, data = line.split()
    print(b64encode(does[verb](b64decode(data), "orders")).decode(), flush=True)
