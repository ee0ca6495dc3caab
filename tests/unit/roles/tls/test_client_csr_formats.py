"""The CSRs that applications send, and what they send by mistake."""

import base64
import json
import subprocess
from urllib.parse import quote

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from strongbox.roles.tls.pki.client_csr import ClientCsrError, load_client_public_key
from strongbox.roles.tls.pki.private_keys import private_key_to_pem

REQUEST = "openssl req -new -subj /CN=a"


@pytest.fixture(scope="module")
def key():
    return rsa.generate_private_key(65537, 2048)


def encode(tag, *parts):
    content = b"".join(parts)
    size = len(content)
    head = bytes([size]) if size < 128 else b"\x81%c" % size if size < 256 else b""
    return bytes([tag]) + (head or b"\x82" + size.to_bytes(2)) + content


def make_certreq_request(key):
    """Build what certreq writes: SHA-1, and Microsoft's attributes, here unsorted."""

    def attribute(number, value):
        oid = encode(6, bytes.fromhex("2b0601040182370d02"), bytes([number]))
        return encode(0x30, oid, encode(0x31, value))

    provider = encode(0x1E, "Microsoft Strong Cryptographic Provider".encode("utf-16-be"))
    name = encode(0x30, encode(6, b"\x55\x04\x03"), encode(0x13, b"not_printable"))
    signed = encode(
        0x30, encode(2, b"\0"), encode(0x30, encode(0x31, name)),
        key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo),
        encode(
            0xA0, attribute(2, encode(0x30, encode(2, b"\1"), provider, encode(3, b"\0"))),
            attribute(3, encode(0x16, b"10.0.20348.2")),
        ),
    )  # fmt: skip
    algorithm = encode(0x30, encode(6, bytes.fromhex("2a864886f70d010105")), encode(5))
    signature = key.sign(signed, padding.PKCS1v15(), hashes.SHA1())
    return encode(0x30, signed, algorithm, encode(3, b"\0", signature))


def to_pem(der):
    label, body = "NEW CERTIFICATE REQUEST", base64.encodebytes(der).decode()
    return f"-----BEGIN {label}-----\n{body}-----END {label}-----\n".replace("\n", "\r\n")


@pytest.mark.parametrize(
    "save",
    [
        bytes,
        base64.encodebytes,
        lambda der: der + b"\r\n",
        lambda der: f"0 errors für dich:\r\n{to_pem(der)}Regards".encode("cp1252"),
        lambda der: to_pem(der).replace("\r\n", " ").encode(),
        *(
            lambda der, name=name: to_pem(der).encode(name)
            for name in ("ascii", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be")
        ),
    ],
)
def test_certreq_request_is_read_however_it_was_saved(key, tmp_path, save):
    (tmp_path / "csr").write_bytes(save(make_certreq_request(key)))
    assert load_client_public_key(tmp_path / "csr") == key.public_key()


def to_base64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


# Each takes the PEM and the DER.
WRAPPINGS = {
    "Vault": lambda pem, _: json.dumps({"data": {"csr": pem}}),
    "JSON in JSON": lambda pem, _: json.dumps({"body": json.dumps({"csr": pem})}),
    ".NET": lambda pem, _: json.dumps(pem).replace("+", r"\u002B").replace("/", r"\/"),
    "cert-manager": lambda pem, _: f"spec:\n  request: {to_base64(pem)}\n  isCA: false\n",
    "kubectl apply": lambda pem, _: f'last: "{to_base64(pem)}"\nrequest: {to_base64(pem)}\n',
    "base64": lambda pem, _: base64.encodebytes(f"Request:\n{pem}".encode()).decode(),
    "base64 twice": lambda pem, _: to_base64(to_base64(pem)),
    "Key Vault": lambda _, der: json.dumps({"csr": to_base64(der), "request_id": "a1" * 32}),
    "ACME": lambda _, der: json.dumps({"csr": base64.urlsafe_b64encode(der).decode().rstrip("=")}),
    "mail": lambda _, der: f"Here it is\n\n{base64.encodebytes(der).decode()}\nRegards",
    "XML": lambda pem, _: f"<csr>{pem.replace(chr(10), '&#10;')}</csr>",
    "URL": lambda pem, _: f"csr={quote(pem)}",
}


@pytest.mark.parametrize("wrap", WRAPPINGS.values(), ids=WRAPPINGS)
def test_wrapped_request_is_read_but_not_with_a_wrapped_private_key(key, tmp_path, wrap):
    der, file = make_certreq_request(key), tmp_path / "csr"
    request = wrap(to_pem(der), der)
    file.write_text(request)
    assert load_client_public_key(file) == key.public_key()
    private = wrap(
        private_key_to_pem(key).decode(),
        key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()),
    )
    for text in (private, f"{request},{private}", f"{to_pem(der)},{private}"):
        file.write_text(text)
        with pytest.raises(ClientCsrError, match="holds a private key"):
            load_client_public_key(file)


def test_changed_or_truncated_request_is_refused(key, tmp_path):
    der, file = make_certreq_request(key), tmp_path / "csr"
    file.write_bytes(der.replace(b"20348", b"20349"))
    with pytest.raises(ClientCsrError, match="not signed by its own key"):
        load_client_public_key(file)
    for size in range(len(der)):
        file.write_bytes(der[:size])
        with pytest.raises(ClientCsrError):
            load_client_public_key(file)


def make(key, folder, script):
    (folder / "key").write_bytes(private_key_to_pem(key))
    subprocess.run(["sh", "-ec", f"({script}) >csr"], cwd=folder, check=True, capture_output=True)
    return folder / "csr"


def with_curve(name):
    return f"{REQUEST} -newkey ec -pkeyopt ec_paramgen_curve:{name} -nodes -keyout other"


@pytest.mark.parametrize(
    "script",
    [
        f"{REQUEST} -key key -text",
        f"{REQUEST} -key key -sha512 -sigopt rsa_padding_mode:pss",
        f"{with_curve('P-256')} -outform DER",
        f"{with_curve('P-384')} -sha1",
        with_curve("P-521"),
    ],
)
def test_openssl_request_is_read(key, tmp_path, script):
    assert load_client_public_key(make(key, tmp_path, script))


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("true", "holds no CSR"),
        ("head -c 2000000 /dev/zero", "too large"),
        ("cat key", "private key"),
        (f"{REQUEST} -key key; cat key", "private key"),
        ("openssl pkey -in key -outform DER", "private key"),
        (f"{with_curve('P-256')} -out x; openssl ec -in other -outform DER", "private key"),
        ("openssl pkcs8 -topk8 -in key -passout pass:secret -outform DER", "private key"),
        ("openssl pkey -in key -pubout", "public key, not"),
        ("openssl pkey -in key -pubout -outform DER", "public key, not"),
        (f"{REQUEST} -key key -x509", "certificate, not"),
        (f"{REQUEST} -key key -x509 -outform DER", "certificate, not"),
        ("openssl pkcs12 -export -nocerts -inkey key -passout pass:secret", "keystore"),
        (r"printf '\376\355\376\355'", "keystore"),
        ("openssl crl2pkcs7 -nocrl | sed 's/PKCS7/NEW CERTIFICATE REQUEST/'", "RequestType"),
        (f"{REQUEST} -key key; {REQUEST} -key key", "holds 2 CSRs"),
        (f"{REQUEST} -key key | head -5", "incomplete"),
        (f"{REQUEST} -key key | sed 4d", "incomplete"),
        (f"{REQUEST} -key key -md5", "signed with SHA-256"),
        (f"{REQUEST} -newkey rsa:1024 -nodes -keyout other", "1024 bits"),
        (f"openssl genrsa -3 -out other 2048; {REQUEST} -key other", "weak exponent 3"),
        (f"{REQUEST} -newkey ed25519 -nodes -keyout other", "Ed25519"),
        (f"{REQUEST} -newkey rsa-pss -pkeyopt rsa_keygen_bits:2048 -nodes -keyout other", "P-256"),
        (with_curve("secp256k1"), "secp256k1"),
        (f"{with_curve('P-256')} -pkeyopt ec_param_enc:explicit", "P-256"),
    ],
)
def test_anything_else_gets_one_line(key, tmp_path, script, message):
    with pytest.raises(ClientCsrError, match=message) as refused:
        load_client_public_key(make(key, tmp_path, script))
    assert "\n" not in str(refused.value)
