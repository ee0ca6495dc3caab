"""Plugin archives, for several test files."""

import io
import struct
import tarfile
import zipfile

MOVED, STAYS = "org/apache/kafka/common/utils/Sanitizer", "org/apache/kafka/common/Node"


def zipped(files):
    with zipfile.ZipFile(made := io.BytesIO(), "w") as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return made.getvalue()


def tarred(files):
    with tarfile.open(fileobj=(made := io.BytesIO()), mode="w:gz") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return made.getvalue()


def class_file(*classes):
    """A constant pool with a long, a string that looks like a class, and the classes."""
    pool = b"\5" + bytes(8) + b"\1\0\x19org/apache/kafka/common/A"
    for number, name in enumerate(classes):
        pool += struct.pack(">BH", 1, len(name)) + name.encode()
        pool += struct.pack(">BH", 7, 4 + 2 * number)
    return b"\xca\xfe\xba\xbe\0\0\0\x3d" + struct.pack(">H", 4 + 2 * len(classes)) + pool


JAR = zipped({"a/Sink.class": class_file(MOVED, STAYS)})
KAFKA = tarred({"kafka/libs/kafka-clients.jar": zipped({f"{STAYS}.class": b""})})
