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
    PublicFormat,
)

from strongbox.pki.client_csr import ClientCsrError, load_client_public_key
from strongbox.pki.private_keys import private_key_to_pem

REQUEST = "openssl req -new -subj /CN=a"


@pytest.fixture(scope="module")
def key():
    return rsa.generate_private_key(65537, 2048)


def encode(tag, *parts):
    content = b"".join(parts)
    size = len(content)
    head = bytes([size]) if size < 128 else b"\x81%c" % size if size < 256 else b""
    return bytes([tag]) + (head or b"\x82" + size.to_bytes(2)) + content


def make_certreq_request(key, common_name=b"billing"):
    """Build what certreq writes: SHA-1, and Microsoft's attributes."""

    def attribute(number, value):
        oid = encode(6, bytes.fromhex("2b0601040182370d02"), bytes([number]))
        return encode(0x30, oid, encode(0x31, value))

    provider = encode(0x1E, "Microsoft Strong Cryptographic Provider".encode("utf-16-be"))
    name = encode(0x30, encode(6, b"\x55\x04\x03"), encode(0x13, common_name))
    signed = encode(
        0x30, encode(2, b"\0"), encode(0x30, encode(0x31, name)),
        key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo),
        encode(
            0xA0, attribute(3, encode(0x16, b"10.0.20348.2")),
            attribute(2, encode(0x30, encode(2, b"\1"), provider, encode(3, b"\0"))),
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
        lambda der: f"0 errors für dich:\r\n{to_pem(der)}Regards".encode("cp1252"),
        lambda der: to_pem(der).replace("\r\n", " ").encode(),
        *(
            lambda der, name=name: to_pem(der).encode(name)
            for name in ("ascii", "utf-8-sig", "utf-16")
        ),
    ],
)
def test_certreq_request_is_read_however_it_was_saved(key, tmp_path, save):
    (tmp_path / "csr").write_bytes(save(make_certreq_request(key)))
    assert load_client_public_key(tmp_path / "csr") == key.public_key()


@pytest.mark.parametrize(
    ("save", "message"),
    [
        (lambda der: json.dumps({"csr": to_pem(der)}).encode(), "escaped, as in JSON"),
        (lambda der: to_pem(der).replace("\n", "&#10;").encode(), "escaped, as in JSON"),
        (lambda der: f"csr={quote(to_pem(der))}".encode(), "holds no CSR as plain PEM"),
        (lambda der: b"request: " + base64.b64encode(to_pem(der).encode()), "no CSR as plain PEM"),
        (lambda der: to_pem(der).encode("utf-16-le"), "nor text in UTF-8"),
        (lambda der: der + b"\r\n", "neither one whole CSR in DER"),
    ],
)
def test_wrapped_request_is_refused_with_the_cause(key, tmp_path, save, message):
    (tmp_path / "csr").write_bytes(save(make_certreq_request(key)))
    with pytest.raises(ClientCsrError, match=f"{message}.*give --csr the request"):
        load_client_public_key(tmp_path / "csr")


def test_request_with_a_malformed_subject_is_refused_with_the_fix(key, tmp_path):
    (tmp_path / "csr").write_text(to_pem(make_certreq_request(key, b"not_printable")))
    with pytest.raises(ClientCsrError, match="with a plain subject"):
        load_client_public_key(tmp_path / "csr")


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
        ("head -c 2000000 /dev/zero", "larger than 1 MiB"),
        ("cat key", "private key"),
        (f"{REQUEST} -key key; cat key", "private key"),
        ("openssl pkey -in key -outform DER", "must stay with its owner"),
        (f"{with_curve('P-256')} -out x; openssl ec -in other -outform DER", "must stay with"),
        ("openssl pkcs8 -topk8 -in key -passout pass:secret -outform DER", "must stay with"),
        ("openssl pkey -in key -pubout", "public key, not"),
        ("openssl pkey -in key -pubout -outform DER", "neither one whole CSR"),
        (f"{REQUEST} -key key -x509", "certificate, not"),
        (f"{REQUEST} -key key -x509 -outform DER", "neither one whole CSR"),
        ("openssl pkcs12 -export -nocerts -inkey key -passout pass:secret", "keystore"),
        (r"printf '\376\355\376\355\0\0\0\2'", "keystore"),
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
