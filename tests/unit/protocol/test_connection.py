"""A broker's host connects to its own listener, whose keystore has a chain to a company's root."""

import ssl
import subprocess
from contextlib import suppress

import pytest

from strongbox.pki import certificate_profiles as profiles
from strongbox.pki import keystores
from strongbox.protocol.connection import make_tls_client_context, trust_own_certificate
from tests.support.key_services.vault import server_side
from tests.support.pki.company_ca import DAY, ISSUING, NOW
from tests.support.pki.tls import CLUSTER, make_authority, pem


def _write_keystore(file, days):
    ca, key = make_authority(profiles.CaName.CLIENTS, now=NOW)
    spec = profiles.broker_client_listener(CLUSTER, "kafka1")
    leaf = profiles.issue_leaf_certificate(spec, ca.certificate, key, DAY, NOW)
    chain = ISSUING.sign(ca.certificate, days=days, age=2)[:-1]
    file.write_bytes(keystores.encode_pem_keystore(leaf) + pem(*chain))


def _handshake(context, keystore):
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(down, up, server_hostname="kafka1")
    for end in (client, server_side(keystore).wrap_bio(up, down, server_side=True)):
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    client.do_handshake()


@pytest.mark.parametrize("is_pkcs12", [False, True])
def test_expired_chain_is_ignored_and_a_sibling_ca_is_refused(tmp_path, is_pkcs12):
    own, sibling, password, p12 = (tmp_path / it for it in ("own", "sibling", "password", "p12"))
    _write_keystore(own, -1)
    _write_keystore(sibling, 1)
    password.write_text("password")
    subprocess.check_call(keystores.pem_to_pkcs12_command(password, own, p12))
    context = make_tls_client_context()
    trust_own_certificate(context, *((p12, password) if is_pkcs12 else (own,)))
    _handshake(context, own)
    with pytest.raises(ssl.SSLCertVerificationError):
        _handshake(context, sibling)
