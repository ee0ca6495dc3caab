"""Writes the test vectors: ``python libraries/vectors/make.py``.

It builds records from libraries/message-format.md alone, with fixed keys, salts and nonces, and
without the libraries under test. Each record that must be refused has the name of the failing
check.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
from dataclasses import dataclass, field, replace
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, x25519
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

FOLDER = Path(__file__).parent
ARN = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
MATERIAL = "a1" * 32
DATA_KEY = bytes(range(32))

# Made for these vectors only; the file holds DATA_KEY.
AGE_IDENTITY = "AGE-SECRET-KEY-1AMX392YP90M62TQYWCSCNQ9YC8YDX7W0SG5Y0F63RNXFKHYRLG2SGJ06S4"
AGE_RECIPIENT = "age1a5uaasffucexnxxy8hj2nwj9fnr23ujyn0392wefy2dj6vsdgg5s7xzfst"
AGE_FILE = bytes.fromhex(
    "6167652d656e6372797074696f6e2e6f72672f76310a2d3e20583235353139206b745837524451472b38486f6f74"
    "34355268626573525a782b6c436b587858625532485466707566316c730a774a454154327a68736a482f316f4135"
    "4168503443305054785537623632387656663748663450395037670a2d3e203163544d2d6772656173652021204c"
    "2a6928635e5d203e7961720a7759696c74395352736e446d6f536c56454965575a626d334e635169665278564132"
    "54676838584c76737330706f41343244373978386444775275622b7a2f4f0a4a6f5a61466d355736374c6c757934"
    "0a2d2d2d206b526b322b37452f635662446f4477613544393677424a744b4d6b4a6e6454446573552b6868416757"
    "34630a58c17ec4d6e42d36d67bc1fb80b8a2549c60b50eeeadf3378395c63821d811174e2adbda76e41dc491fe73"
    "adf72ed583add143d7bc498d786f03e9d17d9093b6"
)

ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551  # of P-256
PAYMENTS, BILLING, STRANGER = (ec.derive_private_key(n, ec.SECP256R1()) for n in (11, 12, 13))


@dataclass(frozen=True)
class Record:
    """A record's fields. The defaults give a record that the vectors' reader accepts."""

    message: bytes = b"hello"
    start: bytes = b"\xf8SB\x01"
    flags: int = 0
    salt: bytes = b"\x20" * 16
    domain: bytes = b"production"
    topic: bytes = b"orders"
    writer: bytes = b"payments"
    scheme: bytes = b"aws-kms"
    key_id: bytes = ARN.encode()
    key_version: bytes = MATERIAL.encode()
    wrapped: bytes = b"wrapped by KMS"
    extra: bytes = b""  # between the fields and the commitment
    longer: int = 0  # added to the declared head length
    data_key: bytes = DATA_KEY
    signer: ec.EllipticCurvePrivateKey = field(default=PAYMENTS, repr=False)
    other_s: bool = False  # use the signature's other form, order - s
    nonce: bytes = b"\x30" * 12

    def derived(self) -> dict[str, bytes]:
        """Return all intermediate values, by name."""
        texts = (
            self.domain,
            self.topic,
            self.writer,
            self.scheme,
            self.key_id,
            self.key_version,
        )
        fields = b"".join(bytes([len(text)]) + text for text in texts)
        fields += len(self.wrapped).to_bytes(2, "big") + self.wrapped + self.extra
        length = 4 + 2 + 1 + 16 + len(fields) + 32 + 64 + self.longer
        bound = self.start + length.to_bytes(2, "big") + bytes([self.flags]) + self.salt + fields
        info = b"strongbox message 1" + hashlib.sha256(bound).digest()
        both = HKDF(hashes.SHA256(), 64, self.salt, info).derive(self.data_key)
        signed = bound + both[32:]
        deterministic = ec.ECDSA(hashes.SHA256(), deterministic_signing=True)
        r, s = decode_dss_signature(self.signer.sign(signed, deterministic))
        if self.other_s:
            s = ORDER - s
        signature = r.to_bytes(32, "big") + s.to_bytes(32, "big")
        sealed = AESGCM(both[:32]).encrypt(self.nonce, self.message, None)
        return {
            "message_key": both[:32],
            "commitment": both[32:],
            "value": signed + signature + self.nonce + sealed,
        }

    def value(self) -> bytes:
        return self.derived()["value"]


GOOD = Record()
VAULT = replace(
    GOOD, scheme=b"vault", key_id=b"transit/orders", key_version=b"3", wrapped=b"wrapped by Vault"
)
AGE = replace(
    GOOD, scheme=b"age", key_id=b"orders-2026", key_version=b"5de965650e82c05d", wrapped=AGE_FILE
)
LONG_TOPIC = b"t" * 249
LONGEST = replace(
    VAULT,
    topic=LONG_TOPIC,
    writer=b"w" * 64,
    key_id=b"transit/" + b"k" * 247,
    key_version=b"9" * 128,
    wrapped=b"\xff" * 16384,
)

TAKEN = {
    "aws-kms": GOOD,
    "vault": VAULT,
    "age": AGE,
    "empty message": replace(GOOD, message=b""),
    "message of 1 KiB": replace(GOOD, message=bytes(range(256)) * 4),
    "message that looks encrypted": replace(GOOD, message=b"\xf8SB\x01"),
    "key without a version": replace(GOOD, key_version=b""),
    "another writer": replace(GOOD, writer=b"billing", signer=BILLING),
    "writer's second key": replace(GOOD, signer=BILLING),
    "signature's other form": replace(GOOD, other_s=True),
    "longest fields": LONGEST,
}


def _changed(value: bytes, at: int) -> bytes:
    return value[:at] + bytes([value[at] ^ 1]) + value[at + 1 :]


_value = GOOD.value()
_head = len(_value) - 12 - 5 - 16
_other_session = replace(GOOD, salt=b"\x21" * 16).value()
REFUSED: dict[str, tuple[str, bytes]] = {
    "nothing": ("clear", b""),
    "JSON": ("clear", b'{"order": 1}'),
    "only a part of the first bytes": ("clear", b"\xf8S"),
    "version 2": ("version", replace(GOOD, start=b"\xf8SB\x02").value()),
    "no version": ("version", b"\xf8SB"),
    "only the first bytes": ("malformed", b"\xf8SB\x01"),
    "head without a record": ("malformed", _value[:_head]),
    "tag cut off": ("malformed", _value[: _head + 12 + 15]),
    "head longer than the value": ("malformed", replace(GOOD, longer=200).value()),
    "head of no length": ("malformed", _value[:4] + b"\x00\x00" + _value[6:]),
    "head that ends before its flags": (
        "malformed",
        _value[:4] + b"\x00\x06\x80" + _value[7:],
    ),
    "head longer than its fields": ("malformed", replace(GOOD, extra=b"\x00").value()),
    "head one byte too long": ("malformed", replace(GOOD, longer=1).value()),
    "head one byte too short": ("malformed", replace(GOOD, longer=-1).value()),
    "empty domain": ("malformed", replace(GOOD, domain=b"").value()),
    "domain too long": ("malformed", replace(GOOD, domain=b"d" * 65).value()),
    "domain that is no name": ("malformed", replace(GOOD, domain=b"production/").value()),
    "line feed in a key id": ("malformed", replace(GOOD, key_id=b"key\n").value()),
    "comma in a key id": ("malformed", replace(GOOD, key_id=b"a,b").value()),
    "key version too long": ("malformed", replace(GOOD, key_version=b"1" * 129).value()),
    "no wrapped key": ("malformed", replace(GOOD, wrapped=b"").value()),
    "wrapped key too long": ("malformed", replace(GOOD, wrapped=b"\x00" * 16385).value()),
    "record key as associated data": ("flags", replace(GOOD, flags=1).value()),
    "compressed": ("flags", replace(GOOD, flags=2).value()),
    "unknown flag, before all that follows": (
        "flags",
        replace(GOOD, flags=0x80, domain=b"").value(),
    ),
    "another topic": ("topic", replace(GOOD, topic=b"invoices").value()),
    "another topic and domain": (
        "topic",
        replace(GOOD, topic=b"invoices", domain=b"staging").value(),
    ),
    "another domain": ("domain", replace(GOOD, domain=b"staging").value()),
    "another domain and key": (
        "domain",
        replace(GOOD, domain=b"staging", key_id=b"key").value(),
    ),
    "key that is only claimed": ("key", replace(GOOD, key_id=ARN[:-1].encode() + b"c").value()),
    "accepted key id under another scheme": ("key", replace(GOOD, scheme=b"vault").value()),
    "unknown scheme": ("key", replace(GOOD, scheme=b"rot13").value()),
    "unknown writer": ("writer", replace(GOOD, writer=b"stranger", signer=STRANGER).value()),
    "made by someone who knows only the recipients": (
        "signature",
        replace(AGE, signer=STRANGER).value(),
    ),
    "signed by another accepted writer": (
        "signature",
        replace(GOOD, writer=b"billing", signer=PAYMENTS).value(),
    ),
    "signature changed": ("signature", _changed(_value, _head - 1)),
    "signature of zeros": ("signature", _value[: _head - 64] + bytes(64) + _value[_head:]),
    "salt changed": ("signature", _changed(_value, 7)),
    "commitment changed": ("signature", _changed(_value, _head - 65)),
    "wrapped key that custody does not open": ("unwrap", replace(GOOD, wrapped=b"?").value()),
    "data key of 16 bytes": ("unwrap", replace(GOOD, wrapped=b"short").value()),
    "data key of another session": ("commitment", replace(GOOD, wrapped=b"other").value()),
    "nonce changed": ("content", _changed(_value, _head)),
    "message changed": ("content", _changed(_value, _head + 12)),
    "tag changed": ("content", _changed(_value, len(_value) - 1)),
    "another session's record": ("content", _value[:_head] + _other_session[_head:]),
}


def _base64(data: bytes) -> bytes:
    return base64.b64encode(data).rstrip(b"=")


def _hkdf(key: bytes, salt: bytes, info: bytes) -> bytes:
    return HKDF(hashes.SHA256(), 32, salt, info).derive(key)


def _recipient_key(text: str) -> bytes:
    """The X25519 key in a Bech32 recipient; its checksum is not checked."""
    bits = "".join(f"{'qpzry9x8gf2tvdw0s3jn54khce6mua7l'.index(c):05b}" for c in text[4:-6])
    return int(bits[:256], 2).to_bytes(32, "big")


def _stanza(arguments: bytes, body: bytes) -> bytes:
    text = _base64(body)
    lines = [text[at : at + 64] for at in range(0, len(text) + 1, 64)]
    return b"\n".join([b"-> " + arguments, *lines, b""])


def _x25519_stanza(recipient: bytes) -> bytes:
    ephemeral = x25519.X25519PrivateKey.from_private_bytes(b"\x50" * 32)
    share = ephemeral.public_key().public_bytes_raw()
    secret = ephemeral.exchange(x25519.X25519PublicKey.from_public_bytes(recipient))
    key = _hkdf(secret, share + recipient, b"age-encryption.org/v1/X25519")
    body = ChaCha20Poly1305(key).encrypt(bytes(12), _FILE_KEY, None)
    return _stanza(b"X25519 " + _base64(share), body)


def _age_file(*stanzas: bytes, content: bytes = DATA_KEY) -> bytes:
    """An age file whose header MAC and payload are right, whatever its stanzas are."""
    header = b"age-encryption.org/v1\n" + b"".join(stanzas) + b"---"
    mac = hmac.digest(_hkdf(_FILE_KEY, b"", b"header"), header, "sha256")
    nonce = b"\x60" * 16
    cipher = ChaCha20Poly1305(_hkdf(_FILE_KEY, nonce, b"payload"))
    payload = cipher.encrypt(bytes(11) + b"\x01", content, None)
    return header + b" " + _base64(mac) + b"\n" + nonce + payload


_FILE_KEY = b"\x40" * 16
_ours = _x25519_stanza(_recipient_key(AGE_RECIPIENT))
_theirs = _x25519_stanza(b"\x09" + bytes(31))
_share, _body = _ours.split()[2], bytes(32)
_file = _age_file(_ours)
# Return age files that a reader opens, waits on (denied) or refuses (damaged).
AGE_FILES: dict[str, tuple[str, bytes]] = {
    "as pyrage writes it": ("opens", AGE_FILE),
    "one recipient": ("opens", _file),
    "second of two recipients": ("opens", _age_file(_theirs, _ours)),
    **{
        f"unknown stanza with a body of {length} bytes": (
            "opens",
            _age_file(_ours, _stanza(b"x-grease a b", bytes(length))),
        )
        for length in (0, 1, 47, 48, 49, 96)
    },
    "for another recipient": ("denied", _age_file(_theirs)),
    "for a recipient of another type": ("denied", _age_file(_stanza(b"ssh-rsa a", _body))),
    "stanza changed into another's": ("denied", _age_file(_stanza(b"X25519 " + _share, _body))),
    "no age file": ("damaged", b"x"),
    "version 2": ("damaged", _file.replace(b"/v1\n", b"/v2\n")),
    "no stanza": ("damaged", _age_file()),
    "stanza without a type": ("damaged", _age_file(_stanza(b"", _body))),
    "control character in a type": ("damaged", _age_file(_ours.replace(b"X2", b"\x182", 1))),
    "blank after the arguments": ("damaged", _age_file(_ours.replace(b"\n", b" \n", 1))),
    "no share": ("damaged", _age_file(_stanza(b"X25519", _body))),
    "share too short": ("damaged", _age_file(_stanza(b"X25519 " + _share[1:], _body))),
    "share that is no base64": ("damaged", _age_file(_stanza(b"X25519 !" + _share[1:], _body))),
    "share with spare bits set": ("damaged", _age_file(_ours.replace(_share, _share[:-1] + b"B"))),
    "share of low order": ("damaged", _age_file(_stanza(b"X25519 " + _base64(bytes(32)), _body))),
    "two arguments": ("damaged", _age_file(_stanza(b"X25519 " + _share + b" a", _body))),
    "body too short": ("damaged", _age_file(_stanza(b"X25519 " + _share, _body[1:]))),
    "body with spare bits set": ("damaged", _age_file(_theirs, b"-> x-grease\nAB\n")),
    "body without its last line": ("damaged", _age_file(_theirs, b"-> x\n" + b"A" * 64 + b"\n")),
    "malformed stanza before ours": ("damaged", _age_file(_stanza(b"X25519", _body), _ours)),
    "malformed stanza after ours": ("damaged", _age_file(_ours, _stanza(b"X25519", _body))),
    "passphrase": ("damaged", _age_file(_stanza(b"scrypt " + _base64(bytes(16)) + b" 1", _body))),
    "header MAC wrong": ("damaged", _file.replace(_ours, _ours + _theirs)),
    "payload changed": ("damaged", _changed(_file, len(_file) - 1)),
    "payload cut short": ("damaged", _file[:-1]),
    "payload cut short, for another recipient": ("damaged", _age_file(_theirs)[:-1]),
    "byte after the payload": ("damaged", _file + b"\x00"),
    "data key of 33 bytes": ("damaged", _age_file(_ours, content=bytes(33))),
}


def _declarations() -> list[dict[str, object]]:
    """Return settings with overlapping names, and their expected effect on a topic.

    ``key`` is the writer's key, or null when it must not write. ``clear`` and ``signed`` say what a
    reader does with plaintext and with a record of payments: it accepts it, refuses it with a
    reason, or stops as it must not read the topic. ``headers`` are those that it passes on.
    """
    payments, billing = f"payments:{_public(PAYMENTS)}", f"billing:{_public(BILLING)}"
    own, far = "vault:transit/own", "9999-12-31"
    shop = {
        "keys.shop-*": "vault:transit/shop",
        "writers.shop-*": payments,
        "clear.until.shop-*": far,
    }
    cards = {"keys.shop-cards": own, "writers.shop-cards": payments}
    by_pattern = {"key": "vault:transit/shop", "clear": "taken", "signed": "taken", "headers": []}
    strict = {"key": own, "clear": "clear"}
    unread = {"clear": "stops", "signed": "stops"}
    cases: dict[str, tuple[dict[str, str], dict[str, object]]] = {
        "pattern alone": (shop, {}),
        "own declaration": (shop | cards, strict),
        "longer pattern": (shop | {"keys.shop-c*": own, "writers.shop-c*": payments}, strict),
        "own keys, the pattern's writers": (shop | {"keys.shop-cards": own}, strict),
        "own writers, the pattern's keys": (
            shop | {"writers.shop-cards": billing},
            {"clear": "clear", "signed": "writer"},
        ),
        "own date": (shop | cards | {"clear.until.shop-cards": far}, {"key": own}),
        "own date that is over": (
            shop | {"clear.until.shop-cards": "1970-01-01"},
            {"clear": "clear"},
        ),
        "own date alone": (
            shop | {"clear.until.shop-*": "1970-01-01", "clear.until.shop-cards": far},
            {},
        ),
        "pattern that has no writers": (
            {
                "keys.shop-*": shop["keys.shop-*"],
                "clear.until.shop-*": far,
                "writers.shop-cards": payments,
            },
            {},
        ),
        "excluded": (shop | {"keys.shop-cards": "none"}, {"key": None, **unread}),
        "excluded by a longer pattern": (shop | {"keys.shop-c*": "none"}, {"key": None, **unread}),
        "declared within what is excluded": (shop | {"keys.shop-c*": "none"} | cards, strict),
        "written, not read": (
            shop | cards | {"writers.shop-cards": "none"},
            {"key": own, **unread},
        ),
        "headers of the pattern": (shop | {"headers.shop-*": "kind"}, {"headers": ["kind"]}),
        "headers of another declaration": (shop | cards | {"headers.shop-*": "kind"}, strict),
        "headers of all topics": (
            shop | cards | {"headers": "kind"},
            {**strict, "headers": ["kind"]},
        ),
        "own headers": (
            shop | {"headers": "kind", "headers.shop-cards": "tenant"},
            {"headers": ["tenant"]},
        ),
    }
    return [
        {
            "name": name,
            "settings": {f"strongbox.{setting}": value for setting, value in settings.items()},
            "topic": "shop-cards",
            **by_pattern,
            **differs,
        }
        for name, (settings, differs) in cases.items()
    ]


def _public(key: ec.EllipticCurvePrivateKey) -> str:
    data = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(data).decode()


def _private(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def vectors() -> dict[str, object]:
    """Return the vectors: the reader's settings, the data keys to unwrap, and the records."""
    long_topic = LONG_TOPIC.decode()
    writers = f"payments:{_public(PAYMENTS)},payments:{_public(BILLING)},billing:{_public(BILLING)}"
    return {
        "about": "libraries/message-format.md; made by make.py; binary values in hex",
        "reader": {
            "strongbox.domain": "production",
            "strongbox.keys.orders": f"aws-kms:{ARN},vault:transit/orders,age:orders-2026",
            "strongbox.writers.orders": writers,
            "strongbox.renamed.source.orders": "orders",
            f"strongbox.keys.{long_topic}": f"vault:{LONGEST.key_id.decode()}",
            f"strongbox.writers.{long_topic}": f"{'w' * 64}:{_public(PAYMENTS)}",
        },
        "age": {"identity": AGE_IDENTITY, "recipient": AGE_RECIPIENT},
        "writers_key": _private(PAYMENTS),
        "custody": {
            record.wrapped.hex(): record.data_key.hex() for record in (GOOD, VAULT, AGE, LONGEST)
        }
        | {b"short".hex(): "00" * 16, b"other".hex(): "ff" * 32},
        "taken": [
            {
                "name": name,
                "topic": record.topic.decode(),
                "message": record.message.hex(),
                "data_key": record.data_key.hex(),
                "salt": record.salt.hex(),
                "nonce": record.nonce.hex(),
                **{step: data.hex() for step, data in record.derived().items()},
            }
            for name, record in TAKEN.items()
        ]
        + [_mirrored()],
        "refused": [
            {"name": name, "topic": "orders", "reason": reason, "value": value.hex()}
            for name, (reason, value) in REFUSED.items()
        ]
        + [
            {
                "name": "a mirror's name in the head",
                "topic": "source.orders",
                "reason": "topic",
                "value": replace(GOOD, topic=b"source.orders").value().hex(),
            }
        ],
        "age_files": [
            {"name": name, "result": result, "file": file.hex()}
            for name, (result, file) in AGE_FILES.items()
        ],
        "declarations": _declarations(),
    }


def _mirrored() -> dict[str, str]:
    return {
        "name": "read from a mirror that renames",
        "topic": "source.orders",
        "message": GOOD.message.hex(),
        "value": GOOD.value().hex(),
    }


def text() -> str:
    return json.dumps(vectors(), indent=1) + "\n"


if __name__ == "__main__":
    (FOLDER / "messages.json").write_text(text())
