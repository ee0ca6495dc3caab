"""Keystores and TLS handshakes, for several test files."""

import datetime
import shutil
import ssl
import subprocess
from functools import cache
from pathlib import Path

from strongbox.pki import certificate_profiles, keystores
from strongbox.pki.certificate_profiles import CaName
from tests.support.pki.tls import YEAR, build, make_authority

# Python, OpenSSL and Java look at the real clock.
NOW = datetime.datetime.now(datetime.UTC)
ISSUERS = {name: make_authority(name, now=NOW) for name in CaName}
DATA = Path(__file__).parents[3] / "data"


def issue(spec):
    item, key = ISSUERS[spec.ca_name]
    return certificate_profiles.issue_leaf_certificate(spec, item.certificate, key, YEAR, NOW)


class Files:
    """A store's files in a folder of its own."""

    def __init__(self, folder, spec, store_type):
        folder.mkdir(mode=0o700)
        self.leaf = issue(spec)
        self.stores = build(store_type, self.leaf, [ISSUERS[spec.ca_name][0].certificate])
        self.paths = keystores.build_store_paths(str(folder / "store"), store_type)
        Path(self.paths.keystore).write_bytes(self.stores.keystore)
        Path(self.paths.truststore).write_bytes(self.stores.truststore)
        if self.paths.password:
            Path(self.paths.password).write_text(self.stores.password)


def handshake(server, client, hostname, trusted=None):
    """TLS in memory; application data flows both ways, as TLS 1.3 refuses clients only then.

    :raises ssl.SSLError: on whichever side refuses.
    """
    server_side = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_side.minimum_version = ssl.TLSVersion.TLSv1_3
    server_side.load_cert_chain(server.paths.keystore)
    server_side.load_verify_locations(server.paths.truststore)
    server_side.verify_mode = ssl.CERT_REQUIRED
    client_side = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client_side.minimum_version = ssl.TLSVersion.TLSv1_3
    client_side.load_verify_locations((trusted or client or server).paths.truststore)
    if client:
        client_side.load_cert_chain(client.paths.keystore)
    for context in (server_side, client_side):
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    one = server_side.wrap_bio(up, down, server_side=True)
    two = client_side.wrap_bio(down, up, server_hostname=hostname)
    waiting = [two.do_handshake, one.do_handshake]
    waiting += [lambda: two.write(b"hello"), lambda: one.read(5)]
    waiting += [lambda: one.write(b"hello"), lambda: two.read(5)]
    for _ in range(20):
        for step in list(waiting):
            try:
                step()
            except ssl.SSLWantReadError:
                continue
            waiting.remove(step)
        if not waiting:
            return one, two
    raise AssertionError("the handshake does not end")


@cache
def java_compiles():
    if not shutil.which("java"):
        return False
    modules = subprocess.run(
        ["java", "--list-modules"], stdout=subprocess.PIPE, text=True, check=False
    )
    return "jdk.compiler" in modules.stdout
