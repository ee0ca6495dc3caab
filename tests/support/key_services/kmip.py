"""A KMIP server for tests: PyKMIP's engine behind mutual TLS.

Tests can corrupt its responses::

    with Platform(folder) as platform:
        key = platform.create("kafka")                    # active, AES, 256 bits
        platform.next(lambda answer: answer[:20])         # truncate the next response
"""

from __future__ import annotations

import datetime
import ipaddress
import logging
import socket
import ssl
import threading
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID
from kmip.core import enums, policy
from kmip.services.server.engine import KmipEngine
from kmip.services.server.session import KmipSession

from strongbox.custody.kmip import custody, wire
from strongbox.custody.kmip.wire import TtlvItem
from tests.support.pki import signing_ca

CREATE, ACTIVATE, REVOKE, DESTROY = 0x01, 0x12, 0x13, 0x14
_SUPERSEDED = 5  # a revocation reason code
_TEMPLATE, _REVOCATION, _CODE = 0x420091, 0x420081, 0x420082
_DAY = datetime.timedelta(days=1)
#: PyKMIP always pads, contrary to the KMIP specification. This no-op padder implements the padding
#: method "None" for it.
_AS_IT_IS = SimpleNamespace(update=bytes, finalize=bytes)


def _unpadded(_: int) -> Any:
    return SimpleNamespace(padder=lambda: _AS_IT_IS, unpadder=lambda: _AS_IT_IS)


def refused(reason: int) -> Callable[[bytes], bytes]:
    """Return a function for `Platform.next` that replaces a response with this failure reason."""
    item = wire.ttlv_structure(
        wire.Tag.BATCH_ITEM,
        wire.ttlv_enumeration(wire.Tag.RESULT_STATUS, 1),
        wire.ttlv_enumeration(wire.Tag.RESULT_REASON, reason),
    )
    answer = wire.ttlv_structure(
        wire.Tag.RESPONSE_MESSAGE, wire.ttlv_structure(wire.Tag.RESPONSE_HEADER), item
    )
    return lambda _: wire.encode_ttlv(answer)


class Platform:
    """A context manager that serves KMIP.

    :param folder: where its certificates and its database are stored.
    """

    def __init__(
        self,
        folder: Path,
        newest_tls: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3,
        listen: tuple[str, int] = ("127.0.0.1", 0),
    ) -> None:
        self.folder, self._listen = folder, listen
        self._ca = signing_ca.root("Platform", datetime.datetime.now(datetime.UTC) - 9 * _DAY)
        self.ca_file = str(folder / "ca.pem")
        Path(self.ca_file).write_bytes(signing_ca.pem(self._ca.certificate))
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.maximum_version = newest_tls
        self.tls.verify_mode = ssl.CERT_REQUIRED
        self.tls.load_verify_locations(self.ca_file)
        self.tls.load_cert_chain(*self.certificate("127.0.0.1"))
        logging.getLogger("kmip").setLevel(logging.CRITICAL + 1)
        self._engine = KmipEngine(policies=dict(policy.policies), database_path=folder / "keys")
        padding = self._engine._cryptography_engine._symmetric_padding_methods
        padding[enums.PaddingMethod.NONE] = _unpadded
        self.changes: list[Callable[[bytes], bytes]] = []
        self.asked = 0

    def __enter__(self) -> Platform:
        self._socket = socket.create_server(self._listen)
        self.server = f"127.0.0.1:{self._socket.getsockname()[1]}"
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()
        self.admin = wire.KmipClient(
            [wire.parse_kmip_server(self.server)], lambda: self.context("kafka")
        )
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._socket.close()
        self._engine._data_store.dispose()

    def next(self, *changes: Callable[[bytes], bytes]) -> None:
        """Queue functions that each rewrite one of the next responses."""
        self.changes += changes

    def certificate(self, user: str, age: int = 1, days: int = 30) -> tuple[str, str]:
        """Issue a certificate, valid from *age* days ago; return its path and that of its key."""
        key = ec.generate_private_key(ec.SECP256R1())
        names = [x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
        request = (
            x509.CertificateSigningRequestBuilder()
            .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, user)]))
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .sign(key, hashes.SHA256())
        )
        start = datetime.datetime.now(datetime.UTC) - age * _DAY
        made = self._ca.sign(request.public_bytes(Encoding.PEM), start, days)
        certificate, private = self.folder / f"{user}.pem", self.folder / f"{user}.key"
        certificate.write_bytes(signing_ca.pem(made))
        private.touch(0o600)
        private.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        return str(certificate), str(private)

    def context(self, user: str) -> ssl.SSLContext:
        own = [Path(file).read_text() for file in self.certificate(user)]
        return custody.make_kmip_tls_context(Path(self.ca_file).read_text(), *own)

    def create(self, name: str, active: bool = True) -> str:
        """Create an AES-256 key that the user ``kafka`` owns, and return its unique identifier."""
        value = wire.ttlv_structure(
            wire.Tag.ATTRIBUTE_VALUE,
            wire.ttlv_text(wire.Tag.NAME_VALUE, name),
            wire.ttlv_enumeration(wire.Tag.NAME_TYPE, 1),
        )
        template = wire.ttlv_structure(
            _TEMPLATE,
            _attribute("Name", value),
            _attribute(
                "Cryptographic Algorithm",
                wire.ttlv_enumeration(wire.Tag.ATTRIBUTE_VALUE, 3),
            ),
            _attribute("Cryptographic Length", wire.ttlv_integer(wire.Tag.ATTRIBUTE_VALUE, 256)),
            _attribute("Cryptographic Usage Mask", wire.ttlv_integer(wire.Tag.ATTRIBUTE_VALUE, 12)),
        )
        answer = self.admin.send_request(
            CREATE, (wire.ttlv_enumeration(wire.Tag.OBJECT_TYPE, 2), template)
        )
        (key,) = [str(item.value) for item in answer if item.tag == wire.Tag.UNIQUE_IDENTIFIER]
        if active:
            self.admin.send_request(ACTIVATE, (wire.ttlv_text(wire.Tag.UNIQUE_IDENTIFIER, key),))
        return key

    def revoke(self, key: str) -> None:
        self.admin.send_request(
            REVOKE,
            (
                wire.ttlv_text(wire.Tag.UNIQUE_IDENTIFIER, key),
                wire.ttlv_structure(_REVOCATION, wire.ttlv_enumeration(_CODE, _SUPERSEDED)),
            ),
        )

    def destroy(self, key: str) -> None:
        self.admin.send_request(DESTROY, (wire.ttlv_text(wire.Tag.UNIQUE_IDENTIFIER, key),))

    def _serve(self) -> None:
        while True:
            try:
                plain, address = self._socket.accept()
            except OSError:
                return
            # Nagle's algorithm would delay a response until the session tickets are acknowledged.
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection = self.tls.wrap_socket(
                plain, server_side=True, do_handshake_on_connect=False
            )
            _Session(self, self._engine, connection, address).start()


class _Session(KmipSession):  # type: ignore[misc]
    def __init__(self, platform: Platform, *arguments: Any) -> None:
        super().__init__(*arguments, name="test")
        self.daemon = True
        self._platform = platform

    def _send_response(self, data: Any) -> None:
        self._platform.asked += 1
        change = self._platform.changes.pop(0) if self._platform.changes else bytes
        changed = change(bytes(data))
        self._connection.sendall(changed)
        if changed != data:
            self._connection.shutdown(socket.SHUT_RDWR)


def _attribute(name: str, value: TtlvItem) -> TtlvItem:
    return wire.ttlv_structure(
        wire.Tag.ATTRIBUTE, wire.ttlv_text(wire.Tag.ATTRIBUTE_NAME, name), value
    )
