"""On a real cluster: old CA and host keys are rotated as `keys.age` says, and the CBOM is valid."""

import datetime
import json
import re
import shlex
from contextlib import suppress

import pyrage
import pytest

from strongbox.pki import ca_lifecycle, certificate_profiles, cluster_cas, keystores
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaKeyring
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.run_results import failure_output
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.thorough import takes_long
from tests.support.leaks.secret_search import assert_none, secrets
from tests.support.pki.certificate_rotation import _write
from tests.support.pki.tls import YEAR, FastAge
from tests.support.verification.cbom import validated
from tests.support.verification.verify_runs import answers, read_newest, verify

pytestmark = takes_long
THEN = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=100)
HOSTS = ("--driver", "nspawn", "--zookeepers", "3", "--brokers", "1")


def passphrase(cluster):
    return Passphrase(cluster.lab.passphrase.read_text().strip())


@pytest.fixture(scope="module")
def aged(ready):
    """A cluster whose `clients` CA is 100 days old."""
    made = Cluster(lab_beside("l"), ready=ready)
    made.resize(*HOSTS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pyrage, "passphrase", FastAge)
        folder = made.lab.ca_dir
        with suppress(cluster_cas.CaMissingError):  # the other CAs, which the next call adds
            ca_lifecycle.create_initial_cas(
                folder, "lab", passphrase(made), THEN, names=[CaName.CLIENTS]
            )
        ca_lifecycle.create_initial_cas(
            folder, "lab", passphrase(made), datetime.datetime.now(datetime.UTC)
        )
    yield from provisioned(made.lab, ready, *HOSTS)


def run(cluster, command):
    words = shlex.split(command.replace("INVENTORY", INVENTORY))
    return cluster.python("-m", *words, *(["-i", INVENTORY, "-y"] if words[1] == "run" else []))


def succeeds(cluster, command):
    result = run(cluster, command)
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]


def cbom(cluster, *options):
    """Verify, and return the CBOM's components by their references."""
    report, _ = verify(cluster, *options)
    assert report["inventory"]["gaps"] == []
    text = read_newest(cluster, "cbom.json")
    assert_none(text, secrets(cluster), "cbom.json")
    return {item["bom-ref"]: item for item in validated(text)["components"]}


def test_cbom_changes_only_when_a_listeners_cipher_suites_change(aged):
    pids, before = aged.pids(), cbom(aged)
    assert aged.pids() == pids
    names = {item["name"] for item in before.values()}
    assert names >= {"CA clients g1", "certificate internal", "SSH", "SSH host key", "x25519"}
    ports = {ref.partition("/tls-")[2]: it for ref, it in before.items() if "/tls-" in ref}
    assert ports.keys() >= {"1.3-zk1:2182", "1.3-zk1:3888", "1.3-kafka1:9093", "1.3-kafka1:9100"}
    for port in ports.values():
        assert port["properties"] == [{"name": "strongbox:key-exchange", "value": "classical"}]
        assert port["cryptoProperties"]["protocolProperties"]["cipherSuites"]

    only_13 = ("--data", 'kafka_client_tls_protocols=["TLSv1.3"]')
    aged.site(*only_13)
    after = cbom(aged, *only_13)
    changed = {ref for ref in {*before, *after} if before.get(ref) != after.get(ref)}
    assert changed == {"protocol/tls-1.2-kafka1:9094"}


def old_keys(cluster):
    """Return the findings of `keys.age`."""
    periods = json.dumps({"certificate": 90, "ca": 90})
    report, _ = verify(cluster, "--data", f"evidence_cryptoperiod_days={periods}")
    assert "keys.age" not in {check for check, _ in answers(report, "could not tell")}
    found = answers(report, "finding")
    return sorted(line for host in cluster.hosts for line in found.get(("keys.age", host), ()))


def command_in(finding):
    return re.search(r"strongbox run [a-z-]+(?: --[a-z-]+ \w+)*", finding)[0]


def test_a_ca_and_a_host_certificate_are_rotated_by_the_printed_commands(aged):
    ca = cluster_cas.load_cluster_cas(aged.lab.ca_dir, "lab").generations[CaName.CLIENTS][-1]
    spec = certificate_profiles.broker_client_listener(
        "lab", "kafka1.lab.test", [aged.address("kafka1")]
    )
    old = certificate_profiles.issue_leaf_certificate(
        spec, ca.certificate, CaKeyring(lambda: passphrase(aged)).get_private_key(ca), YEAR, THEN
    )
    _write(
        aged, "kafka1", "/srv/strongbox/kafka/tls/client.pem", keystores.encode_pem_keystore(old)
    )
    pids = aged.pids()

    of_ca, of_host = old_keys(aged)
    assert of_ca.startswith("CA clients g1 was created on ")
    assert of_host.startswith("certificate client was created on ")
    succeeds(aged, command_in(of_host))
    waiting = failure_output(run(aged, command_in(of_ca)))
    (of_ca,) = old_keys(aged)  # the old CA is trusted until its clients are renewed
    for command in {*re.findall(r"strongbox clients renew -i \S+ (?:--operator )?\w+", waiting)}:
        succeeds(aged, command)
    succeeds(aged, command_in(of_ca))
    assert old_keys(aged) == []
    assert aged.pids() == pids
