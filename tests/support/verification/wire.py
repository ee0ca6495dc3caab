"""Results of TLS port scans, for several test files."""

from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.call_codec import decode_reply
from strongbox.engine.tls_port_spec import Listener
from strongbox.pki import certificate_profiles
from strongbox.pki.certificate_profiles import CaName
from strongbox.workflows.verify import evaluate
from strongbox.workflows.verify.host.peer_tls_port_scan import scan_peer_ports
from strongbox.workflows.verify.model import HostInspection
from tests.support.hosts import call_replies
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_cluster
from tests.support.verification.checks import declared

AUTHORITIES, KEYRING = make_cluster(NOW - YEAR * 3)
REFUSED = {"let_in": False, "why": "TLSV13_ALERT_CERTIFICATE_REQUIRED"}
ANSWERED = {"let_in": True, "why": "answered"}
LISTENER = Listener(9093, "kafka", "cluster")


def certificate(spec, now=NOW):
    issuer = AUTHORITIES.get_host_cert_issuer(spec.ca_name, NOW)
    made = certificate_profiles.issue_leaf_certificate(
        spec, issuer.certificate, KEYRING.get_private_key(issuer), YEAR, now
    ).certificate
    return made.public_bytes(Encoding.DER)


RIGHT = certificate(certificate_profiles.broker_internal(CLUSTER, "kafka1.test"))


def answer():
    """Return the scan result of a correctly configured port."""
    return {
        "met": {"version": "TLSv1.3", "cipher": "TLS_AES_256_GCM_SHA384", "certificate": RIGHT}
        | REFUSED,
        "plain": {"let_in": False, "why": "closed"},
        "sent_hellos": True, "old": "", "weak": "", "other": {"ca_name": "zookeeper"} | REFUSED,
    }  # fmt: skip


def scans(*scans):
    """Return the result of a host's reply that has these scans."""
    return decode_reply(scan_peer_ports, call_replies.answer(scans)[0])


def hosts(listener=LISTENER):
    issuers = {str(name): AUTHORITIES.trusted_certificates(name, NOW) for name in CaName}
    return {
        "kafka1": declared(listeners=[listener], issuers=issuers, renew_fraction=0.3),
        "zk1": declared("zk1", listeners=[]),
        "zk2": declared("zk2", listeners=[]),
    }


def outcomes(first, second=None, listener=LISTENER):
    """Return the outcomes of the checks that do not pass, given the scans of zk1 and zk2."""
    looked = {
        name: HostInspection(wire=scans(scan))
        for name, scan in (("zk1", first), ("zk2", second or answer()))
    }
    found = {}
    for item in evaluate.evaluate_all_checks(hosts(listener), looked, NOW):
        if item.host == "kafka1" and item.check.id.startswith("wire."):
            found.setdefault(item.check.id, set()).add(item.outcome)
    return {
        check: outcomes for check, outcomes in found.items() if outcomes != {CheckOutcome.HOLDS}
    }
