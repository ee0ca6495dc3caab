"""Deploys on recorded hosts that run several services."""

import hashlib
import json
import tarfile
from base64 import urlsafe_b64encode

import pytest

from strongbox.engine.call_format import NEW_HOST
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.inventory.service_catalog import UNITS
from strongbox.protocol.kafka_api import ObservedQuorum, QuorumReplica
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded.batches import PATCH

SITE = "deploys/site.py"
DEPARTURES = """\
from pyinfra import host
from strongbox.runtime.deploy_startup import get_cluster_in_current_phase
from strongbox.services import lifecycle
from strongbox.engine import run_session
from strongbox.wiring import departed_services, get_host_context

lifecycle.SETTLES_S = 0
run_session.connect_and_lock_hosts()
here = get_host_context(get_cluster_in_current_phase(), host.name)
departed_services.stop_departed_services(here)
departed_services.remove_departed_services(here)
"""
PHASE = """\
from types import SimpleNamespace
from strongbox.runtime.deploy_startup import get_cluster_in_current_phase
from strongbox.wiring.phases import migration_status

FILES = {
    "server.properties": {"zookeeper.connect": "kafka1:2182"},
    "controller.properties": {
        "process.roles": "controller",
        "zookeeper.connect": "kafka1:2182",
        "zookeeper.metadata.migration.enable": "true",
    },
}
migration_status.make_properties_probe = lambda path, _: SimpleNamespace(
    run_on=lambda _: FILES[path.rpartition("/")[2]]
)
print("phase", get_cluster_in_current_phase().migration.name)
"""
BASE, OLD_DIRECTORY = "/srv/strongbox", bytes(range(16))
CONTROLLER = "kafka-controller"


def share_hosts(inventory, *groups):
    """Put each broker's host into these groups too, in place of the ZooKeeper hosts."""
    archive = {k: v for k, v in inventory.data("zk1").items() if "archive" in k}
    del inventory.groups["zookeepers"]
    entries = {
        "zookeepers": lambda number: {"zookeeper_id": number, **archive},
        "controllers": lambda number: {"controller_id": 1000 + number},
        "connect": lambda _: {"connect_beside_broker": True},
    }
    if "zookeepers" not in groups:
        with tarfile.open(inventory.archive, "w:gz") as packed:
            packed.addfile(tarfile.TarInfo("k/libs/kafka_2.13-4.4.0.jar"))
    for group in groups:
        inventory.groups[group] = [(f"@fake/kafka{n}", entries[group](n)) for n in (1, 2, 3)]


def test_conflicting_data_in_two_entries_of_one_host_is_refused(inventory, pyinfra):
    share_hosts(inventory, "zookeepers")
    inventory.groups["zookeepers"][0][1]["common_hostname"] = "zk1.fake.test"
    ended(
        pyinfra(inventory, SITE, "--dry"), 1,
        "kafka1: common_hostname differs between its entry in brokers and its entry in zookeepers",
        "set it once, in the host's entry in brokers",
    )  # fmt: skip


@pytest.mark.parametrize("is_overridden", [False, True])
def test_conflicting_group_data_for_one_host_is_refused_unless_overridden(
    inventory, pyinfra, tmp_path, is_overridden
):
    share_hosts(inventory, "zookeepers")
    (tmp_path / "group_data").mkdir()
    for group, port in (("brokers", 9100), ("zookeepers", 9200)):
        (tmp_path / f"group_data/{group}.py").write_text(f"metrics_port = {port}\n")
    if is_overridden:
        inventory.everywhere(metrics_port=9100)
    result = pyinfra(inventory, SITE, "--dry")
    message = "kafka1: metrics_port differs between the group brokers and the group zookeepers"
    assert (message in result.stdout + result.stderr) != is_overridden


def quorum(*voters, behind=(), old=()):
    """Return a quorum that its last voter leads, by default 1003.

    :param old: the voters that have the directory ID of the departing controller.
    """
    replicas = [
        QuorumReplica(it, OLD_DIRECTORY.hex() if it in old else "f" * 32, -1 if it in behind else 1)
        for it in voters or (1001, 1002, 1003)
    ]
    return ObservedQuorum(replicas[-1].id, replicas, [])


def move_out(inventory, *numbers):
    """Give these controllers hosts of their own."""
    archive = {k: v for k, v in inventory.data("kafka1").items() if "archive" in k}
    for number in numbers:
        own = {"controller_id": 1000 + number, "common_hostname": f"c{number}.fake.test"}
        inventory.groups["controllers"][number - 1] = (f"@fake/c{number}", own | archive)


@pytest.fixture
def depart(inventory, pyinfra, tmp_path):
    """Run the steps for departed services, on hosts that have the units in *had* installed."""

    def run(
        *words, had=("kafka", CONTROLLER), is_active=True, status=None, node_id="", configured=None,
        script=DEPARTURES, was_shared=True,
    ):  # fmt: skip
        folders = [BASE, *(f"{at}/{unit}" for unit in had for at in (BASE, "/etc/strongbox"))]
        if was_shared and "kafka" in had:
            folders += [f"/etc/strongbox/{unit}/beside-broker" for unit in had if unit != "kafka"]
        paths = dict.fromkeys(folders, PathState(PathKind.DIRECTORY, "root", "root"))
        for unit in UNITS:
            kind = PathKind.FILE if unit in had else PathKind.ABSENT
            paths[f"/etc/systemd/system/{unit}.service"] = PathState(kind)
        for members in inventory.groups.values():
            for name, data in members:
                is_old = "kafka" in name
                meta = {
                    "node.id": node_id or f"100{name[-1]}",
                    "directory.id": urlsafe_b64encode(OLD_DIRECTORY).decode().rstrip("="),
                }
                data["fake_responses"] = {
                    "path_probes.probe_paths": answer(paths if is_old else {}),
                    "is_stopped_and_disabled": answer(not is_active),
                    "probe_properties_file": answer(
                        meta if CONTROLLER in had else configured or {}
                    ),
                    "controller_probes.probe_controller": answer({"has_data": is_old}),
                    "controller_probes.probe_quorum": answer(status or quorum()),
                    "server_probe.probe_zookeeper": answer({}),
                }
        (tmp_path / "step.py").write_text(script)
        return pyinfra(inventory, str(tmp_path / "step.py"), *words, approve=True)

    return run


def list_changes(result):
    ended(result, 0)
    steps = json.loads(result.stdout)["results"]["operations"]
    return [(it["name"].rpartition("Host: ")[2], *it["success"]) for it in steps if it["success"]]


def test_controller_moved_to_its_own_host_is_stopped_and_removed_on_the_broker_host(
    inventory, depart
):
    share_hosts(inventory, "controllers")
    move_out(inventory, 1)
    assert list_changes(depart("-y", "--json")) == [
        (f"stop {CONTROLLER}", "@fake/kafka1"),
        (f"remove {CONTROLLER}", "@fake/kafka1"),
    ]


@pytest.mark.parametrize("unit", ["zookeeper", "kafka-connect"])
def test_undeclared_zookeeper_or_connect_service_is_stopped_but_not_removed_with_limit(
    inventory, depart, unit
):
    share_hosts(inventory, "controllers")
    result = depart("-y", "--json", "--limit", "@fake/kafka2", had=("kafka", unit))
    assert list_changes(result) == [(f"stop {unit}", "@fake/kafka2")]


@pytest.mark.parametrize(
    ("moved", "words", "state", "message"),
    [
        ((1,), (), {"status": quorum(behind=[1002])}, "kafka1: not stopped, as without it"),
        ((1,), (), {"status": quorum(1001)}, "its controller is the only voter"),
        ((1,), (), {"status": quorum(old=[1001])}, "the data of controller 1001 is kept"),
        ((1,), (), {"node_id": "one"}, "meta.properties is damaged"),
        ((1,), (), {"node_id": "7", "status": quorum(7, 1002, 1003)},
         "a KRaft voter is not in the inventory"),
        ((1, 2), (), {}, "their controllers would be down together"),
        ((1,), ("--limit", "@fake/c1"), {}, "1001 moves to @fake/c1: include both hosts"),
        ((1,), ("--limit", "@fake/kafka1"), {}, "1001 moves to @fake/c1: include both hosts"),
        ((1,), ("--data", "skip_hosts=@fake/c1"), {}, "1001 moves to @fake/c1: include both hosts"),
    ],
)  # fmt: skip
def test_controller_move_that_risks_the_quorum_or_omits_one_of_its_hosts_is_refused(
    inventory, depart, moved, words, state, message
):
    share_hosts(inventory, "controllers")
    move_out(inventory, *moved)
    ended(depart("-y", *words, **state), 1, message)


@pytest.mark.parametrize("unit", ["zookeeper", CONTROLLER, "kafka-connect"])
def test_leftovers_from_before_a_host_became_a_broker_are_left_alone(depart, unit):
    assert list_changes(depart("-y", "--json", had=("kafka", unit), was_shared=False)) == []


def test_moving_the_only_controller_to_another_host_is_refused(inventory, depart):
    share_hosts(inventory, "controllers")
    move_out(inventory, 1)
    del inventory.groups["controllers"][1:]
    ended(depart("--dry"), 1, "controller 1001 is the only one, and cannot move")


def test_leftover_controller_with_data_is_refused_if_the_inventory_has_no_controllers(
    inventory, depart
):
    ended(depart("--dry", is_active=False), 1, "has data, but no controller is in use")


def test_host_that_runs_zookeeper_but_is_not_in_the_zookeepers_group_is_refused(depart):
    ended(depart("--dry", had=("kafka", "zookeeper")), 1, "is not in the group zookeepers")


def test_undeclared_running_zookeeper_is_refused_even_on_a_host_outside_the_limit(depart):
    result = depart("--dry", "--limit", "@fake/zk1", had=("kafka", "zookeeper"))
    ended(result, 1, "kafka1: runs ZooKeeper, but is not in the group zookeepers")


@pytest.mark.parametrize("is_active", [True, False])
def test_removing_zookeeper_from_a_host_is_refused_while_its_broker_uses_zookeeper(
    inventory, depart, is_active
):
    share_hosts(inventory, "controllers")
    result = depart(
        "-y", had=("kafka", "zookeeper"), is_active=is_active,
        configured={"zookeeper.connect": "kafka1.fake.test:2182"},
    )  # fmt: skip
    ended(result, 1, "kafka1: its broker still uses ZooKeeper", "Nothing was changed")


@pytest.mark.parametrize(
    ("groups", "message"),
    [
        (("zookeepers",), f"kafka2: runs {CONTROLLER}, which the inventory does not declare"),
        (("controllers", "connect"), "kafka2: kafka-connect is declared, but not installed"),
    ],
)
def test_a_host_with_other_services_than_declared_is_not_patched(
    inventory, depart, groups, message
):
    """An undeclared voter would be rebooted without its health check, and then stay down."""
    share_hosts(inventory, *groups)
    result = depart("-y", "--limit", "@fake/kafka2", script=PATCH)
    ended(result, 1, message, "Nothing was changed")


def test_adding_a_broker_to_a_host_that_already_has_a_controller_is_refused(inventory, depart):
    share_hosts(inventory, "controllers")
    ended(depart("--dry", had=(CONTROLLER,)), 1, f"a broker cannot be added beside {CONTROLLER}")


def test_moving_the_broker_off_a_host_that_keeps_its_controller_is_refused(inventory, depart):
    share_hosts(inventory, "controllers")
    _, settings = inventory.groups["brokers"].pop()
    inventory.groups["controllers"][2][1].update(settings)
    inventory.groups["brokers"].append(
        ("@fake/b4", settings | {"common_hostname": "b4.fake.test", "common_addresses": []})
    )
    ended(depart("--dry"), 1, "kafka3: the broker, whose folder has the host's audit log, cannot")


@pytest.mark.parametrize(
    "groups", [("controllers", "connect"), ("zookeepers",), ("zookeepers", "controllers")]
)
def test_ports_lists_each_service_of_a_host(inventory, pyinfra, groups):
    share_hosts(inventory, *groups)
    output = ended(pyinfra(inventory, before=("-m", "strongbox", "ports", "-i")), 0, "INTERNAL")
    for group, purpose in (
        ("controllers", "KRaft metadata quorum"),
        ("zookeepers", "ZooKeeper quorum"),
        ("connect", "Connect REST API"),
    ):
        assert (purpose in output) == (group in groups)


def test_migration_phase_of_a_shared_host_is_read_from_broker_and_controller_configs(
    inventory, pyinfra, tmp_path
):
    """Reading the broker's file for both would show no controller, and so wipe the controllers."""
    share_hosts(inventory, "zookeepers", "controllers")
    (tmp_path / "step.py").write_text(PHASE)
    ended(pyinfra(inventory, str(tmp_path / "step.py"), "--dry"), 0, "phase CONTROLLERS")


def test_a_first_dry_run_plans_all_three_services(inventory, pyinfra):
    share_hosts(inventory, "controllers", "connect")
    new = {"python3 -I": [NEW_HOST], "dpkg-query": [END], "--print-uris": [END]}
    for _, data in inventory.groups["brokers"]:
        data.update(
            kafka_archive_sha512=hashlib.sha512(inventory.archive.read_bytes()).hexdigest(),
            metrics_port=9100,
            fake_responses=new | {"getent passwd": [END]},
        )
    passphrase = {"STRONGBOX_CA_PASSPHRASE": "correct horse battery staple"}
    init = ("-m", "strongbox", "ca", "init", "-i")
    ended(pyinfra(inventory, before=init, variables=passphrase), 0)
    starts = (f"start {it}" for it in ("Kafka controller", "Kafka Connect"))
    output = ended(pyinfra(inventory, SITE, "--dry"), 0, *starts)
    # All services share one archive, but Connect needs its own build of the redactor.
    assert (output.count("Host: software"), output.count("Logs: redactor")) == (1, 2)
