"""`strongbox run` and `strongbox ports` in a cluster's folder with recorded hosts."""

import csv
import json
import re
import shlex
import subprocess
import sys

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.cli import run as run_deploy
from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.workflows.new import folder_template
from tests.fake.conftest import PROJECT, ended, forked_run

SHOW = """
\"\"\"Show the settings.\"\"\"
from pyinfra.operations import server
from strongbox.runtime.deploy_startup import begin_deploy
node = begin_deploy().any_host
print((node.volumes.erase_confirm, node.rotate.cut_off, node.patch.reboot, node.volumes.restore))
server.shell(name="Change", commands=["true"])
"""


@pytest.fixture
def folder(tmp_path, inventory, monkeypatch):
    made = tmp_path / "fake"
    folder_template.write(made, "premises")
    (made / "group_data/fake.py").unlink()
    inventory.write(tmp_path).replace(made / "inventories/fake.py")
    monkeypatch.chdir(made)
    return made


def run(line):
    return CliRunner().invoke(main, shlex.split(line))


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("site", "deploys/site.py"),
        ("deploys/site.py --dry --diff -vv", "deploys/site.py --dry --diff -v -v"),
        ("rotate-certs --rotate leaf --dry", "deploys/rotate_certs.py --dry --data rotate=leaf"),
        ("site --dry-run", "deploys/site.py --dry"),
        ("heap-dump a/b -y", "deploys/heap_dump.py --yes --data hardening_heap_dump=a/b"),
        ("heap-dump --hardening-heap-dump a", "deploys/heap_dump.py --data hardening_heap_dump=a"),
        ("adopt --limit a", "deploys/adopt.py --limit a"),  # for the deploy to say why it refuses
        ("patch_hosts --no-patch-reboot", "deploys/patch_hosts.py --data patch_reboot=false"),
        ("site --limit a,b --exclude c,", "deploys/site.py --limit a --limit b --exclude c"),
        ("site -y --limit a --data x_a=b", "deploys/site.py --yes --limit a --data x_a=b"),
    ],
)
def test_run_command_passes_only_the_given_options_to_pyinfra(folder, line, command):
    assert run(f"run {line} --print-command").stdout == f"pyinfra inventories/fake.py {command}\n"


def test_deploy_missing_from_the_project_folder_is_run_from_the_package(folder):
    (folder / "deploys/unlock.py").unlink()
    assert run("run unlock --print-command").stdout.endswith(" strongbox.deploys.unlock\n")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("sight", "there is no deploy 'sight': choose one of access,"),
        ("site --rotate leaf", "No such option"),
        ("rotate-certs --rotate lief", "is not one of"),
        ("rotate-certs --rotate leaf --rotate ca", "--rotate is given twice"),
        ("rotate-certs --rotate-ca clients --data rotate_ca=cluster", "is given twice"),
        ("heap-dump a --hardening-heap-dump b", "--hardening-heap-dump is given twice"),
        ("site --data nothing", "write --data KEY=VALUE"),
        ("site --data ssh_password=hunter2", "other users can read a command's arguments"),
        ("site -i kafka1.fake.test", "inventory kafka1.fake.test does not exist"),
    ],
)
def test_unknown_deploy_or_invalid_option_is_refused(folder, line, message):
    refused = run(f"run {line} --print-command")
    assert (refused.exit_code, refused.stdout) == (1, "")
    assert message in refused.stderr and "hunter2" not in refused.stderr


def test_run_without_config_py_is_refused(folder):
    (folder / "config.py").unlink()
    assert "there is no config.py here" in run("run site --print-command").stderr


def test_option_values_reach_the_deploy_unchanged_and_confirmation_is_still_asked(
    folder, ready, tmp_path
):
    (folder / "deploys/show.py").write_text(SHOW)
    words = ["strongbox", "run", "show", "--volumes-erase-confirm", "007", "--rotate", "ca",
             "--rotate-cut-off", "a, 1e3", "--rotate-cut-off", "true", "--patch-reboot",
             "--volumes-restore", "zk1.fake.test/main"]  # fmt: skip
    ended(
        forked_run(ready, tmp_path, words, cwd=folder), 1,
        "('007', ('a', '1e3', 'true'), True, 'zk1.fake.test/main')",
        "use -y to apply without confirmation",
    )  # fmt: skip


ADVISE = """
from pyinfra import host, logger, state
from pyinfra.api import operation
from pyinfra.api.exceptions import OperationError
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.changes import show_diff
from strongbox.engine.run_state import get_run_state

@operation()
def advise():
    if not (state.is_executing or get_run_state().options.dry):
        return
    host.log("reason: run `strongbox run unlock`")
    show_diff("file", [], ["# strongbox run unlock opens INVENTORY"])
    logger.warning("topic INVENTORY: run strongbox revoke -i INVENTORY a")
    add_next_step("next: strongbox run site")
    raise OperationError("fix: strongbox run rotate-certs --rotate ca")
    yield
advise()
"""


@pytest.mark.parametrize("options", [["-y"], ["-y", "-v"]])
@pytest.mark.parametrize("option", ["", " -i inventories/fake.py"])
@pytest.mark.parametrize(
    "words",
    [
        ["strongbox", "run", "advise", "-i", "inventories/fake.py"],
        ["pyinfra", "inventories/fake.py", "deploys/advise.py"],
    ],
    ids=["strongbox", "pyinfra"],
)
def test_run_suggests_commands_for_its_inventory_and_leaves_diffs_alone(
    folder, ready, tmp_path, words, option, options
):
    (folder / "deploys/advise.py").write_text(ADVISE)
    if option:
        (folder / "inventories/other.py").touch()
    result = forked_run(ready, tmp_path, [*words, *options, "--limit", "@fake/zk1"], cwd=folder)
    suggested = [
        f"reason: run `strongbox run unlock{option}`",
        f"INVENTORY: run strongbox revoke{option} a",
        f"next: strongbox run site{option}\n",
        f"fix: strongbox run rotate-certs{option} --rotate ca",
    ]
    ended(result, 1, *suggested, "+# strongbox run unlock opens INVENTORY")


def test_drift_suggests_strongbox_run_with_the_inventory_if_there_are_several(
    folder, ready, tmp_path
):
    (folder / "deploys/advise.py").write_text(ADVISE)
    (folder / "inventories/staging.py").touch()
    words = ["strongbox", "drift", "inventories/fake.py", "advise"]
    result = forked_run(ready, tmp_path, words, cwd=folder)
    ended(result, 1, "fix: strongbox run rotate-certs -i inventories/fake.py --rotate ca")


def test_every_data_key_in_the_manual_is_an_option_of_some_deploy():
    rows = [
        row for name in list_packaged_deploys() for row in run_deploy.list_deploy_settings(name)
    ]
    offered = {key for row in rows for key in (row.key, *row.former)}
    pages = "".join(path.read_text() for path in (PROJECT / "docs").glob("*.md"))
    superseded = {"rotate_without"}
    assert {*re.findall(r"--data ([a-z_]+)=", pages)} <= offered | superseded


def test_drift_is_listed_as_json_and_can_skip_a_host(folder, ready, tmp_path):
    (folder / "deploys/change.py").write_text(re.sub(r".*(begin_deploy|print).*", "", SHOW))
    words = ["strongbox", "drift", "change", "--json", "--skip-hosts", "@fake/zk1"]
    result = forked_run(ready, tmp_path, words, cwd=folder)
    assert result.returncode == 2, result.stderr
    (drift,) = json.loads(result.stdout)
    assert drift["step"] == "Change" and len(drift["hosts"]) == 5


def test_confirmation_option_accepts_the_hosts_inventory_name(folder):
    file = folder / "inventories/fake.py"
    file.write_text(file.read_text().replace("@fake/zk1", "zk1"))
    program = (
        "from strongbox.inventory.loader import read_cluster; "
        "print(read_cluster('inventories/fake.py').any_host.volumes.restore)"
    )
    (folder / "group_data/fake.py").write_text("volumes_restore = 'zk1/main'")
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout == "zk1.fake.test/main\n", done.stderr


def exported(pyinfra, inventory, *words):
    return pyinfra(inventory, *words, before=("-m", "strongbox", "ports", "-i"))


def test_ports_has_a_row_for_each_source_of_each_port(inventory, pyinfra):
    inventory.all |= {"metrics_port": 9100, "audit_siem": "relp://siem.fake.test:2514",
                      "audit_siem_ca_file": "siem.pem"}  # fmt: skip
    inventory.everywhere(kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}})
    inventory.data("kafka1")["ssh_port"] = 2222
    result = exported(pyinfra, inventory)
    assert (result.returncode, result.stderr) == (0, "")
    rows = [*csv.DictReader(result.stdout.splitlines())]

    def sources(host):
        found = {}
        for row in (row for row in rows if row["destination"] == host):
            found.setdefault(int(row["port"]), []).append(row["source"])
        return found

    assert sources("@fake/kafka1") == {
        2222: ["operators"],
        9093: ["brokers", "admin tools (optional)"],
        9094: ["applications", "brokers"],
        9095: ["applications", "brokers"],
        9100: ["Prometheus", "brokers"],
    }
    assert sources("@fake/zk1").keys() == {22, 2182, 2888, 3888, 9100}
    assert sources("@fake/zk1")[2888] == ["zookeepers"]
    assert len(sources("SIEM")[2514]) == 6
    assert {row["authentication"] for row in rows if row["port"] == "9095"} == {"SCRAM"}
    internal = next(row for row in rows if row["port"] == "9093")
    assert internal["source_addresses"] == "10.0.5.2 10.0.5.3"


def test_ports_marks_the_unauthenticated_ports_of_an_adoption(inventory, pyinfra):
    del inventory.groups["zookeepers"]
    inventory.everywhere(
        kafka_joins={"brokers": {11: "old1:9092"}, "listeners": {"PLAINTEXT": 9092},
                     "zookeeper": "zk:2181/kafka", "protocol": "3.9"}
    )  # fmt: skip
    result = exported(pyinfra, inventory, "--json")
    ended(result, 0, "these ports have no TLS: 2181, 9092")
    open_ = [row for row in json.loads(result.stdout) if row["encryption"] == "NONE"]
    inbound = [row for row in open_ if row["destination"] == "@fake/kafka1"]
    assert {(row["source"], row["port"]) for row in inbound} == {
        ("existing cluster", 9092), ("brokers", 9092), ("applications", 9092),
    }  # fmt: skip
    assert all("only a firewall" in row["authentication"] for row in open_)
