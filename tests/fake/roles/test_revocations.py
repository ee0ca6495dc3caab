"""Runs and verify.py keep the revocation list and Kafka's DENY ACLs consistent."""

import json
import re

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.access import revocation_list
from strongbox.roles.access.host.acl_propagation import UnconfirmedBrokers
from strongbox.roles.access.host.super_users import SuperUsers
from strongbox.roles.access.plan import revocation_acls
from strongbox.services.broker_confirmation import describe_unconfirmed_brokers
from strongbox.services.host.own_broker import BrokerReport, BrokerState
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer, problem
from tests.support.pki.ca_directory import anchor_of
from tests.support.recorded import access
from tests.support.recorded.access import CURRENT, OUTDATED, SILENT, STOPPED, set_replies
from tests.support.recorded.recorded_certificates import Recorded
from tests.support.recorded.revocations import FAILS, JOINS, REVOKE, kafka_has

DENIED = sorted(revocation_acls("User:billing"))
KAFKA3 = "kafka3.fake.test:9093"
# Hosts can be skipped only if a broker is installed.
INSTALLED = answer({"/etc/systemd/system/kafka.service": PathState(PathKind.FILE)})
# Only this step of deploys/site.py, as recorded hosts cannot complete the whole deploy.
STEP = """\
from pyinfra import host
from strongbox.roles.access.deploy import require_complete_revocation_list
from strongbox.roles.access.deploy import restore_revocation_list_and_acls
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.access import build_broker_connections, load_cluster_revocations
cluster = begin_deploy()
revocations = load_cluster_revocations(cluster)
restore_revocation_list_and_acls(revocations, build_broker_connections(cluster))
if host.name in cluster.connect_workers:
    require_complete_revocation_list(revocations, build_broker_connections(cluster))
"""
# deploys/access.py of earlier releases, which passes no `deferred` list.
COPIED_ACCESS = """\
from strongbox.roles.access.deploy import apply_declared_access, restore_revocation_list_and_acls
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import access
cluster = begin_deploy()
brokers = access.build_broker_connections(cluster)
restore_revocation_list_and_acls(access.load_cluster_revocations(cluster), brokers, in_kafka=False)
apply_declared_access(access.desired_access_state(cluster), brokers)
"""
SCRAM_STEP = """\
from pyinfra import host
from strongbox.roles.kafka.deploy import set_scram_passwords
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context
set_scram_passwords(get_host_context(begin_deploy(), host.name).brokers)
"""
LIST = "revoked-clients/principals.list"


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "ca/fake"


@pytest.fixture
def step(tmp_path):
    (tmp_path / "step.py").write_text(STEP)
    return str(tmp_path / "step.py")


def locate(folder):
    return anchor_of(folder) / LIST


def listed(folder):
    return revocation_list.load(folder, anchor_of(folder)).principals


def confirms(inventory, reply):
    """Set the first broker's reply to the question whether all brokers have the ACLs."""
    inventory.data("kafka1")["fake_responses"][".wait_for_acls"] = reply


def add_workers(inventory, *replies):
    """Add a Connect worker for each reply to a request that blocks or unblocks an operator."""
    calls = (".revoke_operator", ".lift_operator_revocation")
    keys = ("common_cluster", "tls_ca_dir")
    shared = {key: value for key, value in inventory.data("kafka1").items() if key in keys}
    shared |= {"kafka_archive": str(inventory.archive), "kafka_archive_sha512": "0" * 128}
    inventory.groups["connect"] = [
        (f"@fake/connect{number}", {"common_hostname": f"connect{number}", **shared,
                                    "fake_responses": dict.fromkeys(calls, reply)})
        for number, reply in enumerate(replies, 1)
    ]  # fmt: skip


@pytest.fixture
def verified(inventory, pyinfra, tmp_path):
    inventory.everywhere(evidence_dir=str(tmp_path / "evidence"))

    def run():
        claims = json.loads(pyinfra(inventory, "deploys/verify.py", "--json").stdout)["claims"]
        (claim,) = (item for item in claims if item["id"] == "access.revoked")
        return "\n".join(f"{it['outcome']}: {line}" for it in claim["answers"]
                         for line in it["evidence"])  # fmt: skip

    return run


def test_deleted_deny_acls_are_reported_and_restored(inventory, pyinfra, folder, step, verified):
    revocation_list.update(folder, anchor_of(folder), add=["billing"])
    kafka_has(inventory, DENIED[1:])
    assert "finding: billing is revoked, but DENY ACLs are missing in Kafka" in verified()
    ended(pyinfra(inventory, step, "-y"), 1, "restore the DENY ACLs of billing", FAILS["stderr"])
    shown = pyinfra(inventory, before=access.LIST)
    ended(shown, 0, "revoked, but DENY ACLs are missing")
    kafka_has(inventory, DENIED)
    assert verified() == "holds: revoked: billing"
    ended(pyinfra(inventory, step, "-y"), 0)


def test_deny_acls_missing_from_the_revocation_list_are_reported_and_recorded(
    inventory, pyinfra, folder, verified
):
    kafka_has(inventory, DENIED)
    assert f"finding: billing is revoked in Kafka, but missing from {locate(folder)}" in verified()
    ended(
        pyinfra(inventory, "deploys/access.py", "--dry"),
        0,
        f"add billing to {locate(folder)}",
    )
    assert not folder.exists()
    ended(pyinfra(inventory, "deploys/access.py", "-y"), 0)
    assert listed(folder) == {"billing"}
    assert LIST not in ended(pyinfra(inventory, "deploys/access.py", "--dry"), 0)


def test_invalid_entries_in_the_revocation_list_are_reported(
    inventory, pyinfra, folder, step, verified
):
    folder.mkdir(parents=True)
    locate(folder).parent.mkdir(parents=True)
    locate(folder).write_text("broker@cluster\nadmin@operators\n")
    kafka_has(inventory, sorted(revocation_acls("User:admin@operators")))
    found = verified()
    assert "line 1 is not a principal that can be revoked" in found
    assert "admin@operators is revoked, but is a super user" in found
    ended(pyinfra(inventory, step, "-y"), 0, "line 1", "is a super user")
    assert "broker@cluster" not in locate(folder).read_text()


def test_revocation_check_is_unknown_if_no_broker_lists_acls(inventory, pyinfra, step, verified):
    kafka_has(inventory, [])
    inventory.data("kafka1")["fake_responses"][".list_access"] = problem("away")
    assert "could not tell: @fake/kafka1: no broker listed its ACLs" in verified()
    ended(pyinfra(inventory, step, "--dry"), 0)
    ended(pyinfra(inventory, step, "-y"), 1, "revocations could not be checked")


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        (answer(UnconfirmedBrokers([KAFKA3])), f"finding: {KAFKA3} enforces other ACLs"),
        (answer(UnconfirmedBrokers([], [KAFKA3])), f"could not tell: {KAFKA3} did not list its"),
        (problem("away"), "could not tell: the brokers' ACLs could not be compared"),
    ],
    ids=["lags", "down", "call fails"],
)
def test_revocation_check_asks_every_broker(inventory, folder, verified, reply, message):
    revocation_list.update(folder, anchor_of(folder), add=["billing"])
    kafka_has(inventory, DENIED)
    confirms(inventory, reply)
    assert message in verified()


@pytest.mark.parametrize("names", ["a", "ab"])
def test_killing_an_unconfirmed_broker_is_offered_only_if_it_is_the_only_one(names):
    replies = dict.fromkeys(names, BrokerReport(BrokerState.OUTDATED))
    lines = describe_unconfirmed_brokers("the change", replies, "--skip-hosts")
    assert ["systemctl" in line for line in lines] == [len(names) == 1] * len(names)


@pytest.mark.parametrize("command", ["deploy", "revoke", "lift"])
@pytest.mark.parametrize(
    ("reply", "cause"),
    [
        pytest.param(OUTDATED, "it still has the previous state", id="outdated"),
        pytest.param(SILENT, "it runs but gave no answer", id="silent"),
        pytest.param(problem("away"), "its host could not be asked (away)", id="unreachable"),
        pytest.param(STOPPED, "", id="stopped"),
        pytest.param({"stdout": "new"}, "", id="not installed"),
    ],
)
def test_each_broker_confirms_a_revocation_or_is_stopped_or_skipped(
    inventory, pyinfra, folder, step, command, reply, cause
):
    def run(*options):
        if command == "deploy":
            return pyinfra(inventory, step, "-y", *options)
        lift = ["--lift"] * (command == "lift")
        return pyinfra(inventory, "billing", *lift, *options, before=REVOKE)

    revocation_list.update(folder, anchor_of(folder), add=["billing"])
    kafka_has(inventory, DENIED, change=answer(None))
    confirms(inventory, answer(UnconfirmedBrokers([], [KAFKA3])))
    set_replies(inventory, ".confirm_access", kafka3=reply)
    set_replies(inventory, ".probe_paths", kafka1=INSTALLED)
    skip = ()
    if cause:
        output = ended(run(), 1, "@fake/kafka3 has not confirmed", cause)
        assert listed(folder) == {"billing"}
        skip = re.search(r"add (--\S+) (\S+)", output).groups()
    assert ended(run(*skip), 0).count("skipped") == bool(cause)
    assert bool(listed(folder)) == (command != "lift")


def test_revoke_takes_skipped_hosts_from_the_inventory_and_refuses_wrong_ones(
    inventory, pyinfra, folder
):
    kafka_has(inventory, DENIED[1:], change=answer(None))
    set_replies(inventory, ".confirm_access", kafka3=OUTDATED)
    inventory.everywhere(skip_hosts=["@fake/kafka3"])
    for names, message in ("kafka9", "no host kafka9"), ("@fake/kafka1,@fake/kafka2", "no broker"):
        ended(pyinfra(inventory, "billing", "--skip-hosts", names, before=REVOKE), 1, message)
    assert not listed(folder)
    result = pyinfra(inventory, "billing", before=REVOKE)
    ended(result, 0, "not confirmed: @fake/kafka3", "is back: ")
    ended(result, 0, "when @fake/kafka3 is back: strongbox run unlock")


def test_revocation_result_names_a_skipped_broker_by_its_address(inventory, pyinfra):
    kafka_has(inventory, DENIED)
    inventory.everywhere(skip_hosts=["@fake/kafka3"])
    script = (
        "import sys; from strongbox.workflows.revoke.principals import revoke_principal; "
        "print(*revoke_principal(sys.argv[1], 'billing', False, False).silent_brokers)"
    )
    ended(pyinfra(inventory, before=("-c", script)), 0, KAFKA3)


def test_unconfirmed_scram_password_fails_the_run(inventory, pyinfra, tmp_path):
    (password := tmp_path / "billing").touch(0o600)
    password.write_text("a-password-of-a-test")
    inventory.everywhere(
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"billing": {"sha512_file": str(password)}},
    )
    (deploy := tmp_path / "scram.py").write_text(SCRAM_STEP)
    set_replies(inventory, ".probe_paths", kafka1=INSTALLED)
    set_replies(inventory, ".confirm_credentials", kafka1=CURRENT, kafka2=STOPPED, kafka3=OUTDATED)
    ended(pyinfra(inventory, str(deploy), "-y"), 1, "kafka3 has not confirmed the SCRAM passwords")
    ended(pyinfra(inventory, str(deploy), "-y", "--data", "skip_hosts=@fake/kafka3"), 0)


def test_revoke_uses_another_broker_if_the_first_cannot_change_acls(inventory, pyinfra, folder):
    kafka_has(inventory, DENIED[1:], change=answer(None))
    inventory.data("kafka1")["fake_responses"][".apply_access"] = FAILS
    ended(pyinfra(inventory, "billing", before=REVOKE), 0, "billing is denied: everything\n")
    assert listed(folder) == {"billing"}


def test_repeated_lift_fails_while_a_broker_still_denies_the_principal(inventory, pyinfra):
    kafka_has(inventory, [])
    set_replies(inventory, ".confirm_access", kafka3=OUTDATED)
    ended(pyinfra(inventory, "billing", "--lift", before=REVOKE), 1, "may still be denied:")


@pytest.mark.parametrize(
    ("reported", "code", "message"),
    [
        (SuperUsers(exempts_all=True), 1, "switched ACLs on: finish the takeover"),
        (SuperUsers(outdated=True), 1, "switched ACLs on: apply the pending restart"),
        (None, 1, "switched ACLs on: make every host reachable"),
        (SuperUsers(), 0, "billing is denied: everything\n"),
    ],
    ids=["open", "restart pending", "no answer", "closed"],
)
def test_revoke_during_a_takeover_fails_unless_every_server_enforces_acls(
    inventory, pyinfra, reported, code, message
):
    del inventory.groups["zookeepers"]
    inventory.everywhere(kafka_joins=JOINS)
    kafka_has(inventory, DENIED[1:], change=answer(None), kafka3=reported)
    closed = {"listener.security.protocol.map": "INTERNAL:SSL", "zookeeper.connect": "old1:2181"}
    for data in (data for _, data in inventory.groups["brokers"]):
        data["fake_responses"]["text_file_probes.probe_properties_file"] = answer(closed)
    output = ended(pyinfra(inventory, "billing", before=REVOKE), code, message)
    assert ("billing may keep its access through @fake/kafka3," in output) == (code == 1)


def test_no_deny_acl_is_added_during_an_adoption(inventory, pyinfra, folder, step):
    del inventory.groups["zookeepers"]
    inventory.everywhere(kafka_joins=JOINS)
    revocation_list.update(folder, anchor_of(folder), add=["billing"])
    kafka_has(inventory, [])
    for data in (data for _, data in inventory.groups["brokers"]):
        data["fake_responses"]["text_file_probes.probe_properties_file"] = answer({})
    ended(pyinfra(inventory, step, "-y"), 0, "billing is revoked, but ACLs stop nobody")


def test_revoke_adds_the_principal_to_the_revocation_list_without_a_passphrase(
    inventory, pyinfra, folder
):
    kafka_has(inventory, DENIED[1:], change=answer(None))
    ended(pyinfra(inventory, "billing", "--dry", before=REVOKE), 0)
    assert not listed(folder)
    ended(pyinfra(inventory, "billing", before=REVOKE), 0, "billing is denied: everything\n")
    assert listed(folder) == {"billing"}
    # With its ACLs gone, the principal is known only from the revocation list.
    kafka_has(inventory, [], change=answer(None))
    ended(pyinfra(inventory, "billing", before=REVOKE), 0, "billing is denied")


def test_revoke_suspends_each_delivery_in_the_trust_anchor(inventory, pyinfra, folder):
    names = ("billing", "billing/EDGE", "billing@operators", "orders")
    entry = {"command": "true", "location": "/etc/app"}
    inventory.everywhere(tls_client_delivery=dict.fromkeys(names, entry))
    records = TrustedRecords.locate(folder, None)
    kafka_has(inventory, DENIED[1:], change=answer(None))
    ended(pyinfra(inventory, "billing", "--dry", before=REVOKE), 0)
    assert not records.anchor.exists()
    ended(pyinfra(inventory, "billing", before=REVOKE), 0, "and ca-trust/")
    assert [*filter(records.is_suspended, names)] == ["billing", "billing/EDGE"]


def test_unwritable_revocation_list_does_not_prevent_the_deny_acls(inventory, pyinfra, folder):
    locate(folder).mkdir(parents=True)
    kafka_has(inventory, DENIED[1:], change=answer(None))
    ended(pyinfra(inventory, "billing", before=REVOKE), 1, "billing has its DENY ACLs, but")


def test_revocation_is_removed_only_by_the_lift_option(inventory, pyinfra, folder):
    lift = ("billing", "--lift")
    kafka_has(inventory, DENIED)
    ended(pyinfra(inventory, *lift, "--dry", before=REVOKE), 0, "would no longer be revoked")
    assert not listed(folder)
    ended(pyinfra(inventory, *lift, before=REVOKE), 1, FAILS["stderr"])
    assert listed(folder) == {"billing"}, "so that the same command finishes it"
    kafka_has(inventory, DENIED[2:], change=answer(None))
    ended(pyinfra(inventory, *lift, before=REVOKE), 0, "billing is no longer revoked")
    assert not listed(folder)
    kafka_has(inventory, [])
    ended(pyinfra(inventory, *lift, before=REVOKE), 0, "billing is not revoked")
    everything = ["All topic *", "All group *", "All transactional-id *", "All cluster"]
    inventory.everywhere(access_acls={"billing": {"may_not": everything}})
    ended(pyinfra(inventory, *lift, before=REVOKE), 1, "remove its may_not entries first")


@pytest.mark.parametrize(
    ("reported", "code", "message"),
    [
        (SuperUsers(["User:anna@operators"]), 1, "is still a super user on @fake/kafka3"),
        (SuperUsers(outdated=True), 1, "may still be a super user on @fake/kafka3"),
        (None, 1, "@fake/kafka3 did not report its super users"),
        (SuperUsers(["User:admin@operators"]), 0, "anna@operators is denied: everything\n"),
    ],
)
def test_revoke_checks_super_users_against_the_running_brokers(
    inventory, pyinfra, tmp_path, reported, code, message
):
    recorded = Recorded(inventory, tmp_path / "ca")
    recorded.give("anna", admin=True)
    kafka_has(inventory, [], change=answer(None), kafka3=reported)
    output = ended(pyinfra(inventory, "anna@operators", before=REVOKE), code, message)
    assert ("is denied" in output) == (code == 0)
    assert listed(recorded.authorities.folder) == {"anna@operators"}


@pytest.mark.parametrize(
    ("response", "code", "message"),
    [
        (answer(True), 0, "it is denied at the Connect REST API of @fake/connect1"),
        (answer(False), 1, "installed by an earlier release, which accepts every operator"),
        ({"success": False, "stderr": "disk full"}, 1, "@fake/connect1: disk full: stop that"),
    ],
)
def test_revoked_operator_is_denied_at_the_connect_rest_api(
    inventory, pyinfra, tmp_path, response, code, message
):
    recorded = Recorded(inventory, tmp_path / "ca")
    recorded.give("anna", admin=True)
    add_workers(inventory, response)
    if code:
        kafka_has(inventory, [])  # the worker is asked even if Kafka refuses the ACLs
        ended(pyinfra(inventory, "anna@operators", before=REVOKE), 1, FAILS["stderr"], message)
    kafka_has(inventory, [], change=answer(None))
    if code:  # and it is named even if the revocation list cannot be written
        (unwritable := anchor_of(recorded.authorities.folder) / LIST).mkdir(parents=True)
        ended(pyinfra(inventory, "anna@operators", before=REVOKE), 1, "has its DENY ACLs", message)
        unwritable.rmdir()
    ended(pyinfra(inventory, "anna@operators", before=REVOKE), code, message)
    assert listed(recorded.authorities.folder) == {"anna@operators"}
    fails = isinstance(response, dict)
    lifted = pyinfra(inventory, "anna@operators", "--lift", before=REVOKE)
    ended(lifted, int(fails), "stays revoked" if fails else "is no longer revoked")
    assert bool(listed(recorded.authorities.folder)) == fails
    if fails:
        skip = ("anna@operators", "--skip-hosts", "@fake/connect1")
        assert "REST API" not in ended(pyinfra(inventory, *skip, before=REVOKE), 0)
        ended(pyinfra(inventory, *skip, "--lift", before=REVOKE), 0, "is no longer revoked")


@pytest.mark.parametrize(
    ("lost", "limit"), [("line", ()), ("line", ("--limit", "@fake/kafka1")), ("ACLs", ())]
)
def test_operator_whose_revocation_is_restored_is_blocked_on_the_workers(
    inventory, pyinfra, folder, step, lost, limit
):
    add_workers(inventory, answer(True), problem("disk full"), answer(False))
    if lost == "ACLs":
        revocation_list.update(folder, anchor_of(folder), add=["anna@operators"])
    acls = sorted(revocation_acls("User:anna@operators")) if lost == "line" else []
    kafka_has(inventory, acls, change=answer(None))
    yes, no = answer([True]), answer([False])
    set_replies(
        inventory, ".are_operators_blocked", connect1=yes, connect2=problem("x"), connect3=no
    )
    output = ended(pyinfra(inventory, step, "-y", *limit), 1, "block anna@operators on all Connect")
    assert {*re.findall(r"(connect\d) may still accept anna@", output)} == {"connect2", "connect3"}
    assert "connect2: disk full" in output
    kafka_has(inventory, sorted(revocation_acls("User:anna@operators")))
    ended(pyinfra(inventory, "deploys/access.py", "-y"), 1, "connect3 may still accept")
    assert listed(folder) == {"anna@operators"}


def test_copied_access_deploy_fails_while_a_worker_accepts_a_revoked_operator(
    inventory, pyinfra, tmp_path
):
    (deploy := tmp_path / "copied.py").write_text(COPIED_ACCESS)
    add_workers(inventory, answer(False))
    kafka_has(inventory, sorted(revocation_acls("User:anna@operators")))
    set_replies(inventory, ".are_operators_blocked", connect1=answer([False]))
    ended(pyinfra(inventory, str(deploy), "-y"), 1, "connect1 may still accept anna@")
    set_replies(inventory, ".are_operators_blocked", connect1=answer([True]))
    ended(pyinfra(inventory, str(deploy), "-y"), 0)


def test_run_on_workers_alone_is_refused_if_the_revocation_list_lacks_an_operator(
    inventory, pyinfra, folder, step
):
    add_workers(inventory, answer(True))
    kafka_has(inventory, [*DENIED, *sorted(revocation_acls("User:anna@operators"))])
    words = (step, "-y", "--limit", "@fake/connect1")
    ended(pyinfra(inventory, *words), 1, "anna@operators is revoked in Kafka, but missing")
    revocation_list.update(folder, anchor_of(folder), add=["anna@operators"])
    ended(pyinfra(inventory, *words), 0)


def test_restore_blocks_a_name_that_only_the_trust_anchor_has(inventory, pyinfra, folder, step):
    revocation_list.update(folder, anchor_of(folder), add=["billing"])
    kafka_has(inventory, DENIED)
    ended(pyinfra(inventory, "billing", before=REVOKE), 0)
    assert not [*folder.glob("revoked*")]
    kafka_has(inventory, [], change=answer(None))
    ended(pyinfra(inventory, step, "--dry"), 0, "restore the DENY ACLs of billing")
    ended(pyinfra(inventory, "billing", "--lift", before=REVOKE), 0, "no longer revoked")
    assert "billing" not in ended(pyinfra(inventory, step, "--dry"), 0)
