"""`strongbox certs` and `strongbox revoke` on recorded hosts with real certificates."""

import datetime
import json
import re
from dataclasses import replace

import pytest

from strongbox.engine.host.probe_dispatcher import END
from strongbox.pki import keystores
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.issued_client_certs import IssuedRecordError
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.host.acl_propagation import UnconfirmedBrokers
from strongbox.roles.access.plan import revocation_acls
from strongbox.roles.tls.rotation.participants import load_cas_and_clients
from strongbox.roles.tls.rotation.settings import RotateSettings
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.pki.ca_directory import anchor_of
from tests.support.pki.tls import make_cluster
from tests.support.recorded.recorded_certificates import Recorded
from tests.support.roles.kafka.settings import staff

CERTS = ("-m", "strongbox", "certs")
KAFKA, ZK = "@fake/kafka1", "@fake/zk1"
INTERNAL = "/srv/strongbox/kafka/tls/internal"
DAYS = datetime.timedelta(days=1)


@pytest.fixture
def recorded(inventory, tmp_path):
    return Recorded(inventory, tmp_path / "ca")


def test_valid_certificates_give_exit_code_0_and_no_output_with_quiet(recorded, pyinfra):
    recorded.give("orders")
    recorded.give("admin", admin=True)
    recorded.record()
    result = pyinfra(recorded.inventory, before=CERTS)
    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stderr == ""
    for words in (f"{KAFKA} store internal", f"{KAFKA} port 9093 internal", "- identity orders",
                  "- identity admin@operators", "- authority zookeeper g1"):  # fmt: skip
        assert words in re.sub(" +", " ", result.stdout)
    quiet = pyinfra(recorded.inventory, "-q", before=CERTS)
    assert (quiet.returncode, quiet.stdout, quiet.stderr) == (0, "", "")


def test_hosts_that_trust_a_ca_missing_from_the_ca_directory_are_reported(recorded, pyinfra):
    """This happens with a CA directory from before a rotation, or with another cluster's."""
    recorded.record()
    other = make_cluster()[0].generations[CaName.CLIENTS][0].certificate
    path = recorded.authorities.folder / "clients-g1.crt"
    path.write_bytes(keystores.encode_pem_certificates([other]))
    output = ended(pyinfra(recorded.inventory, before=CERTS), 2)
    assert "not in the CA directory" in re.sub(r"\s+", " ", output)


def test_due_certificate_mismatched_port_and_unreachable_host_are_reported(
    recorded, pyinfra, tmp_path
):
    recorded.issue("@fake/kafka3", INTERNAL, lasts=30 * DAYS, age=25 * DAYS)
    recorded.shown[KAFKA, 9093] = recorded.leaf(KAFKA, INTERNAL, 9 * DAYS, 0 * DAYS).certificate
    recorded.give("orders")
    recorded.record()
    recorded.inventory.move("zk2", ssh_hostname="127.0.0.1", ssh_port=1)
    metrics = tmp_path / "strongbox.prom"
    result = pyinfra(recorded.inventory, "--json", "--prometheus", str(metrics), before=CERTS)
    assert result.returncode == 2, result.stdout + result.stderr
    found = json.loads(result.stdout)
    problems = {
        (item["host"], item["name"]): item["problem"]
        for item in found["certificates"]
        if item["problem"]
    }
    assert problems == {
        ("@fake/kafka3", "internal"): "renewal is due",
        (KAFKA, "9093 internal"): "presents a different certificate from the one on disk",
    }
    assert list(found["unknown"]) == ["zk2"]
    assert "could not check certificates: zk2: " in result.stderr
    text = metrics.read_text()
    own = f'cluster="payments",kind="port",host="{KAFKA}"'
    assert f'strongbox_certificate_port_differs{{{own},name="9093 internal"}} 1' in text
    assert f'strongbox_certificate_port_differs{{{own},name="9094 client"}} 0' in text
    assert 'strongbox_certificate_host_readable{cluster="payments",host="zk2"} 0' in text


def test_certs_fails_with_exit_code_1_when_a_host_is_down(recorded, pyinfra):
    recorded.record()
    recorded.inventory.move("zk2", ssh_hostname="127.0.0.1", ssh_port=1)
    ended(
        pyinfra(recorded.inventory, "-q", before=CERTS),
        1,
        f"{KAFKA} ",
        "could not check certificates: zk2: ",
    )


def test_certs_reports_why_a_hosts_keystores_cannot_be_read(recorded, pyinfra):
    recorded.record()
    problem = json.dumps({"problem": "OSError: the disk is failing"})
    recorded.inventory.data("kafka1")["fake_responses"]["keystore_probe.probe_stores"] = [
        problem,
        END,
    ]
    result = pyinfra(recorded.inventory, "-q", before=CERTS)
    ended(result, 1, f"could not check certificates: {KAFKA}: ", "the disk is failing")


def test_invalid_inventory_exits_with_1_and_writes_no_metrics_file(inventory, pyinfra, tmp_path):
    inventory.data("kafka1").update(kafka_clinet_port=9095)
    metrics = tmp_path / "strongbox.prom"
    result = pyinfra(inventory, "--prometheus", str(metrics), before=CERTS)
    ended(result, 1, "did you mean 'kafka_client_port'")
    assert not metrics.exists()


ALLOWED = Acl("TOPIC", "orders-", "PREFIXED", "User:orders", "*", "READ", True)


def in_force(*rights, **change):
    """Return a broker's replies, with these ACLs in effect.

    :param change: the reply to a request that changes ACLs; success by default.
    """
    return {
        ".list_access": answer({"acls": rights}),
        ".apply_access": change or answer(None),
        ".wait_for_acls": answer(UnconfirmedBrokers()),
    }


@pytest.fixture
def revoke(recorded, pyinfra):
    """Run `strongbox revoke` while kafka1 is down and kafka2 gives the given replies."""
    recorded.give("orders")
    recorded.inventory.move("kafka1", ssh_hostname="127.0.0.1", ssh_port=1)

    def run(answers, *words):
        recorded.inventory.data("kafka2")["fake_responses"] = answers
        before = ("-m", "strongbox", "revoke", "-i")
        return pyinfra(recorded.inventory, *words, before=before)

    return run


def test_revoked_client_is_removed_from_the_list_of_issued_certificates(recorded, revoke):
    answers = in_force(ALLOWED)
    path = recorded.authorities.folder / "issued" / "client-orders.pem"
    ended(revoke(answers, "orders", "--dry"), 0, "orders would be denied")
    in_part = in_force(ALLOWED, *sorted(revocation_acls("User:orders"))[1:])
    ended(revoke(in_part, "orders", "--dry"), 0, "orders would be denied")
    assert path.exists()
    for_another = "add to access_acls: 'NEW_NAME': {'may': ['Read topic orders-*']}"
    ended(revoke(answers, "orders"), 0, "orders is denied", for_another)
    assert not path.exists()
    again = revoke(in_force(ALLOWED, *revocation_acls("User:orders"), success=False), "orders")
    ended(again, 0, "orders was denied already")


@pytest.mark.parametrize("acls", [(), revocation_acls("User:orders")], ids=["first run", "rerun"])
def test_revoke_fails_while_a_broker_lacks_the_deny_acls(recorded, revoke, acls):
    lagging = UnconfirmedBrokers(outdated=["kafka3.fake.test:9093", "other.example:9093"])
    result = revoke(in_force(*acls) | {".wait_for_acls": answer(lagging)}, "orders")
    ended(result, 1, "kafka3 has not confirmed the DENY ACLs, as it still has the previous state")
    assert (
        "orders"
        in (anchor_of(recorded.authorities.folder) / "revoked-clients/principals.list").read_text()
    )


@pytest.mark.parametrize(
    "reply", [answer(UnconfirmedBrokers(silent=["kafka3.fake.test:9093"])), {"success": False}]
)
def test_revoke_fails_if_neither_its_host_nor_another_reaches_a_broker(revoke, reply):
    result = revoke(in_force() | {".wait_for_acls": reply}, "orders")
    ended(result, 1, "kafka3 has not confirmed the DENY ACLs, as its host could not be asked")


def test_operator_is_revoked_by_its_full_principal_name(recorded, revoke):
    recorded.give("monitor", admin=True)
    recorded.inventory.data("kafka3")["fake_responses"] = {".probe_super_users": answer({})}
    failed = ended(revoke(in_force(), "monitor@operators"), 1, "did not report its super users")
    skip = failed.split()[-2:]
    ended(revoke(in_force(), "monitor@operators", *skip), 0, "monitor@operators is denied")
    assert not [*recorded.authorities.folder.glob("issued/*monitor*")]


def test_revoke_advises_redeclaring_declared_acls_for_the_new_principal(recorded, revoke):
    recorded.inventory.everywhere(access_acls={"orders": {"produces": ["orders"]}})
    done = revoke(in_force(ALLOWED), "orders", "--dry")
    output = ended(done, 0, "declare NEW_NAME in access_acls in place of orders")
    assert "kafka-cli" not in output


def test_failed_revocation_keeps_the_issued_certificate_record(recorded, revoke):
    why = "ACL of User:orders: no"
    answers = in_force(success=False, stderr=why)
    ended(revoke(answers, "ordres"), 1, "did you mean orders?")
    ended(revoke(answers, "orders"), 1, why)
    assert (recorded.authorities.folder / "issued" / "client-orders.pem").exists()


@pytest.mark.parametrize(
    ("words", "remedy"),
    [
        (("admin", "--operator"), "--rotate-ca cluster --rotate-cut-off admin@operators"),
        (("admin@operators",), "--rotate-ca cluster --rotate-cut-off admin@operators"),
        (("prometheus@metrics",), "--rotate-cut-off prometheus@metrics"),
        (("kafka1.fake.test",), "cluster.py --rotate ca\n"),
    ],
)
def test_revoking_a_super_user_is_refused_with_the_alternative(revoke, words, remedy):
    ended(revoke(in_force(), *words), 1, "so ACLs cannot block it", remedy)


@pytest.mark.parametrize("listeners", [{}, {"PARTNERS": {"port": 9095, "auth": "scram"}}])
def test_scram_user_is_revoked_on_a_cluster_without_client_certificates(
    recorded, revoke, listeners
):
    users = {"billing": {"sha512_file": "secrets/billing"}} if listeners else {}
    recorded.inventory.everywhere(
        kafka_client_auth="none", kafka_listeners=listeners, kafka_users=users
    )
    result = revoke(in_force(), "billing", "--dry")
    if not listeners:
        assert "denying a principal blocks nobody" in result.stderr
        return
    declare = "declare NEW_NAME in kafka_users in place of billing"
    output = ended(result, 0, "billing would be denied", declare, "NEW_NAME --listener PARTNERS")
    assert "INVENTORY" not in output


def test_principal_with_a_certificate_from_an_external_ca_can_be_revoked(recorded, revoke):
    """Such a principal is not in the list of issued certificates."""
    file = recorded.folder / "company.pem"
    file.write_bytes(keystores.encode_pem_certificates([make_cluster()[0].all_certificates()[0]]))
    applications = {"payroll": "CN=payroll,O=Example Bank"}
    listener = {"port": 9095, "issuers": str(file), "applications": applications}
    recorded.inventory.everywhere(kafka_listeners={"COMPANY": listener})
    result = revoke(in_force(), "payroll", "--dry")
    another = "have a certificate with another subject signed"
    assert "--out FOLDER" not in ended(result, 0, "payroll would be denied", another)


@pytest.mark.parametrize(
    ("name", "code", "message"),
    [
        ("anna@example.com", 0, "disable the account of anna@example.com"),
        ("Anna@Example.com", 0, "anna@example.com would be denied"),
        ("mail", 0, "get a new client secret from the identity provider"),
        (
            "example.com",
            1,
            "example.com is the login bundle of all users in that domain: revoke one user by",
        ),
        ("anna@example.org", 1, "anna@example.org is not in the list of issued certificates"),
    ],
)
def test_oidc_principal_can_be_revoked(recorded, revoke, name, code, message):
    listener = staff(applications={"mail": "9c1e"})
    recorded.inventory.everywhere(kafka_client_auth="none", kafka_listeners={"STAFF": listener})
    ended(revoke(in_force(), name, "--dry"), code, message)


def test_ca_rotation_does_not_wait_for_clients_in_rotate_cut_off(recorded):
    recorded.give("orders")
    recorded.give("billing")
    recorded.give("admin", admin=True)

    def waits_for(cut_off):
        settings = RotateSettings.load({"rotate_cut_off": cut_off})
        return [
            item.principal
            for item in load_cas_and_clients(replace(recorded.rotation, settings=settings))[1]
        ]

    assert waits_for("") == ["billing", "orders", "admin@operators"]
    assert waits_for("orders,admin@operators") == ["billing"]
    with pytest.raises(IssuedRecordError, match="did you mean orders"):
        waits_for("ordres")
