"""Single roles in another pyinfra project: the examples of docs/roles.md on recorded hosts."""

import os
import re
import shutil
import socket
import struct
import threading
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import paramiko
import pytest

from strongbox import entry_points
from strongbox.engine.call_format import NEW_HOST
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.entry_points.host import service_probe
from strongbox.entry_points.host.private_files import FileScan
from strongbox.entry_points.host.service_probe import ObservedFolder, ObservedService, Protection
from strongbox.entry_points.service import NO_JVM_DUMPS
from strongbox.pki import revoked_hosts
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.ebs.host.disk_probe import NvmeDisk, ObservedHostDisks
from strongbox.roles.hardening.host.kernel_probe import KernelState
from strongbox.roles.hardening.plan import UNITS, get_desired_sysctls
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.names import luks_uuid
from tests.fake.conftest import PROJECT, ended, forked_run
from tests.support.aws.simulated import REGION, SimulatedAws
from tests.support.disks.volumes import EMPTY
from tests.support.hosts.call_replies import answer
from tests.support.hosts.ssh_host import KEY, SshHost
from tests.support.manual import entry_point_project as page
from tests.support.recorded.output import Lost

HARDENED = Protection("0077", "0", NO_JVM_DUMPS, False)
KAFKA = ObservedService("kafka", "kafka", "0", HARDENED, HARDENED)
KERNEL = KernelState(
    get_desired_sysctls(HardeningSettings()), available_kib=1000, masked=frozenset(UNITS)
)
OWN_FOLDER = ObservedFolder(PathKind.DIRECTORY, "kafka")
HARDEN = "harden_service('kafka', ['/var/lib/kafka'])"
# A recorded host has one reply, but a plan asks for several lists of paths.
NO_FILES = """\
from strongbox.engine import file_plan, path_queries
from strongbox.roles.volumes import locked_notice as _notice
from strongbox.roles.volumes.boot import operations as _boot
_absent = file_plan.PathState(file_plan.PathKind.ABSENT)
path_queries.get_path_states = lambda paths, now=False: dict.fromkeys(paths, _absent)
_boot.get_path_states = _notice.get_path_states = path_queries.get_path_states
"""
KEYSTORES = "tls_keystores('kafka')"
LAYOUT = {"main": {"device": "/dev/disk/by-id/a", "min_gib": 1, "max_gib": 500}}


@dataclass
class Project:
    folder: Path
    ready: Any
    hosts: dict[str, dict[str, Any]]

    def run(self, *words, typed="", **variables):
        variables |= {"HOME": str(self.folder.parent), **page.PASSPHRASE}
        return forked_run(self.ready, self.folder.parent, [*words], variables, typed, self.folder)

    def answer(self, name, **answers):
        self.hosts[name]["fake_responses"] |= {key: answer(it) for key, it in answers.items()}

    def deploy(self, file, *options, **variables):
        hosts = [(f"@fake/{name}", data) for name, data in self.hosts.items()]
        (self.folder / "recorded.py").write_text(f"kafka = {hosts!r}")
        return self.run("pyinfra", "recorded.py", file, *options, **variables)

    def call(self, code, *options, **variables):
        imports = "from pyinfra import host\nfrom strongbox.entry_points import *\n"
        (self.folder / "own.py").write_text(imports + code)
        return self.deploy("own.py", *(options or ["-y"]), **variables)

    def refuses(self, code, *messages, options=()):
        """Check that a run with -y is refused before it executes anything."""
        output = ended(self.call(code, "-y", *options), 1, *messages)
        assert "Beginning operation run" not in output


@pytest.fixture
def project(tmp_path, ready):
    made = Project(tmp_path / "project", ready, {})
    page.write_examples(made.folder)
    page.prepare_keys(made.folder, made.run)
    for name in ("a", "b"):
        made.hosts[name] = {
            "common_hostname": f"{name}.test", "fake_delay": 0.0, "fake_delay_jitter": 0.0,
            "fake_responses": {"dpkg-query": [END]},
        }  # fmt: skip
        made.answer(
            name, has_python=True, probe_service=[KAFKA], probe_folder=OWN_FOLDER,
            probe_kernel_state=KERNEL, probe_private_files=FileScan(1), list_group_members=[],
        )  # fmt: skip
    return made


#: The arguments of each single role, and how it ends for a revoked host; None if it is refused.
_FOR_REVOKED_HOST = {
    "ebs_volumes": ("", None),
    "encrypted_volumes": (LAYOUT, None),
    "erase_volume": (LAYOUT, "nothing is erased without"),  # it goes on, and sends no key
    "harden_service": ("'kafka'", "Hardening"),  # it has no secret, and no cluster
    "reencrypt_volume": (LAYOUT, None),
    "restore_volume_header": (LAYOUT, None),
    "rotate_volume_keys": (LAYOUT, None),
    "tls_keystores": ("'kafka'", None),
    "try_volume_keys": (LAYOUT, None),
    "unlock_volumes": (LAYOUT, None),
}


def test_each_single_role_treats_a_revoked_host(project):
    assert _FOR_REVOKED_HOST.keys() == {*entry_points.__all__}
    del project.hosts["b"]
    project.answer("a", probe_volumes=ObservedVolumes({"main": EMPTY}))
    subjects = revoked_hosts.list_own_subjects("payments", "a.test")
    entries = [
        RevocationEntry(it, "", 1_700_000_000, (revoked_hosts.NO_SERIAL,)) for it in subjects
    ]
    revoked_hosts.add_revoked_host(project.folder / "ca-trust/payments", "a.test", entries)
    refusal = "a.test was removed from the cluster payments and revoked"
    for role, (arguments, expected) in _FOR_REVOKED_HOST.items():
        result = project.call(f"{NO_FILES}{role}({arguments})", "--dry")
        assert (expected or refusal) in result.stderr, result.stderr
        assert (refusal in result.stderr) == (expected is None)


def test_config_py_is_not_blamed_for_an_inventory_without_a_cluster(inventory, pyinfra, tmp_path):
    inventory.groups = {"db": inventory.groups["brokers"]}
    deploy = tmp_path / "own.py"
    deploy.write_text("from strongbox.runtime.deploy_startup import begin_deploy\nbegin_deploy()")
    output = ended(pyinfra(inventory, str(deploy), "--dry"), 1, "has no group brokers")
    assert "config.py" not in output


def test_single_role_is_refused_if_the_inventory_declares_a_whole_cluster(
    inventory, pyinfra, tmp_path
):
    deploy = tmp_path / "own.py"
    deploy.write_text(f"from strongbox.entry_points import *\n{HARDEN}")
    ended(pyinfra(inventory, str(deploy), "-y"), 1, "declares a whole cluster")


def test_only_ca_and_custody_commands_work_without_kafka_groups(project):
    ended(project.run("strongbox", "ca", "show", "-i", "inventory.py"), 0, "payments clients CA")
    ended(project.run("strongbox", "custody", "show", "-i", "inventory.py"), 0, page.HOST)
    refused = project.run("strongbox", "clients", "issue", "-i", "inventory.py", "billing")
    ended(refused, 1, "strongbox help roles")


@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("harden_service()", "needs a systemd unit"),
        ("harden_service('kafka; reboot')", "is not a name"),
        ("harden_service('kafka', ['//etc/.'])", "is a system directory"),
        ("harden_service('kafka', ['/home'])", "is a system directory"),
        ("harden_service('kafka', swap='on')", "hardening_swap"),
        (f"{NO_FILES}{HARDEN}\nharden_service('zookeeper')", "declared twice"),
        ("tls_keystores()", "needs the service's group"),
        ("tls_keystores('kafka', stores=['zookeeper'])", "strongbox_keystores"),
        ("tls_keystores('kafka', store_type='jks')", "jks is refused"),
        (f"host.data.rotate = 'ca'\n{KEYSTORES}", "takes only rotate=leaf"),
        (f"host.data.tls_leaf_day = 30\n{KEYSTORES}", "did you mean 'tls_leaf_days'"),
        ("encrypted_volumes()", "declares no volume 'main'"),
        (f"host.data.custody_recipients = []\nencrypted_volumes({LAYOUT})", "custody_recipients"),
        ("host.data.volumes_unencrypted = True\nencrypted_volumes()", "for whole clusters"),
        ("ebs_volumes()", "needs ebs_instance"),
    ],
)
def test_invalid_arguments_to_a_role_function_are_refused_with_the_reason(project, code, message):
    project.refuses(code, message)


@pytest.mark.parametrize("option", ["--serial", "--no-wait"])
def test_serial_and_no_wait_options_are_refused(project, option):
    project.refuses(HARDEN, f"{option} cannot be used here", options=[option])


def test_selection_that_matches_no_host_is_refused(project):
    options = ["--exclude", "@fake/a,@fake/b"]
    project.refuses(HARDEN, "write --exclude @fake/a --exclude @fake/b", options=options)


def test_skip_hosts_is_refused_and_not_ignored(project):
    project.refuses(HARDEN, "use --exclude here", options=["--data", "skip_hosts=a"])


@pytest.mark.parametrize(
    ("code", "answers", "message"),
    [
        (HARDEN, {"probe_kernel_state": replace(KERNEL, crash_kernel=True)}, "a crash kernel"),
        (HARDEN, {"probe_service": [replace(KAFKA, user="", group="")]}, "an account of its own"),
        (HARDEN, {"probe_service": [replace(KAFKA, user="nobody", group="nogroup")]}, "of its own"),
        (
            HARDEN,
            {
                "probe_service": [replace(KAFKA, group="confluent")],
                "probe_private_files": FileScan(shared=["/a belongs to connect"]),
            },
            "/a belongs to connect, which shares the service's group",
        ),
        (
            HARDEN,
            {"probe_service": [replace(KAFKA, unit=Protection("0022", "0", (), True))]},
            "sets _JAVA_OPTIONS",
        ),
        (HARDEN, {"probe_folder": replace(OWN_FOLDER, owner="root")}, "belongs to root"),
        (HARDEN, {"probe_folder": ObservedFolder(PathKind.FILE)}, "name the real folder"),
        (KEYSTORES, {"probe_folder": ObservedFolder(PathKind.LINK)}, "name the real folder"),
        (KEYSTORES, {"probe_folder": replace(OWN_FOLDER, is_foreign=True)}, "name a new folder"),
        (KEYSTORES, {"probe_folder": replace(OWN_FOLDER, unsafe_parent="/srv")}, "is below /srv"),
        (KEYSTORES, {"probe_folder": replace(OWN_FOLDER, closed_volume="/srv")}, "not mounted"),
    ],
)
def test_host_that_fails_a_roles_prerequisite_check_is_refused_before_any_change(
    project, code, answers, message
):
    del project.hosts["a"]
    project.answer("b", **answers)
    project.refuses(code, "@fake/b: ", message)


def test_keystore_role_refuses_a_host_without_python(project):
    del project.hosts["a"]
    project.hosts["b"]["fake_responses"]["has_python"] = [NEW_HOST]
    project.refuses(KEYSTORES, "python3 is needed")


@pytest.mark.parametrize(("typed", "code"), [("yes\n", 0), ("no\n", 1)])
def test_prompt_takes_the_same_answers_as_that_of_a_cluster(project, typed, code):
    role = "from strongbox.entry_points import session\n"
    role += "session.entry_point('Role')(session.begin_role)()"
    output = ended(project.call(role, "--parallel=1", typed=typed), code, "Press enter")
    assert ("Beginning operation run" in output) is (code == 0)


def test_missing_systemd_unit_stops_hardening_before_it_writes_files(project):
    del project.hosts["a"]
    project.answer("b", probe_service=[])
    output = ended(project.call(NO_FILES + HARDEN), 1, "no unit kafka.service: install it first")
    assert "Hardening: files" not in output


def test_a_ca_directory_without_its_anchor_is_refused(project):
    shutil.rmtree(project.folder / "ca-trust")
    project.refuses(KEYSTORES, "is missing, though this cluster has one")
    (project.folder / "ca/payments/format").unlink()
    project.refuses(KEYSTORES, "convert it with `strongbox ca sign")


def test_two_hosts_with_the_same_hostname_are_refused_despite_limit(project):
    for data in project.hosts.values():
        data.update(volumes_layout=LAYOUT, common_hostname="same.test")
    project.refuses("unlock_volumes()", "both have same.test", options=["--limit", "@fake/a"])


def test_unsuitable_disk_is_refused_even_after_another_host_was_accepted(project):
    for name, disk in (("a", EMPTY), ("b", replace(EMPTY, size=1 << 20))):
        project.answer(name, probe_volumes=ObservedVolumes({"main": disk}))
    options = ["--parallel", "1"]
    code = f"{NO_FILES}encrypted_volumes({LAYOUT})"
    project.refuses(code, "@fake/b: volume 'main'", options=options)


@pytest.mark.parametrize("argument", [None, LAYOUT], ids=["host data", "argument"])
def test_host_outside_the_limit_reveals_an_outdated_folder(project, argument):
    pins = {luks_uuid("payments", "b.test", "main"): Pin(epochs={"recovery": 2}).to_json()}
    for name, disk in (("a", EMPTY), ("b", replace(EMPTY, header=LuksHeader(pins=pins)))):
        project.answer(name, probe_volumes=ObservedVolumes({"main": disk}))
        project.hosts[name] |= {} if argument else {"volumes_layout": LAYOUT}
    code, message = f"encrypted_volumes({argument})", "b.test/main has the recovery key of epoch 2"
    project.refuses(code, "out of date", message, options=["--limit", "@fake/a"])
    project.refuses(code, "out of date", message, options=["--exclude", "@fake/b"])


def test_single_roles_ignore_a_stored_confirmation(project):
    del project.hosts["b"]
    project.answer("a", probe_volumes=ObservedVolumes({"main": EMPTY}))
    project.hosts["a"] |= {"volumes_erase_confirm": "SERIAL", "volumes_restore": "a.test/main"}
    messages = "volumes_erase_confirm is ignored", "nothing is erased without --data"
    project.refuses(f"erase_volume({LAYOUT})", *messages)
    project.refuses(f"restore_volume_header({LAYOUT})", "volumes_restore is for one run")


def test_host_outside_the_limit_is_read_over_ssh_with_sudo_and_not_locked(project, tmp_path):
    def serve():
        transport = paramiko.Transport(server.accept()[0])
        transport.add_server_key(KEY)
        transport.start_server(server=peer)

    project.answer("a", probe_volumes=ObservedVolumes({"main": EMPTY}))
    with closing(SshHost(tmp_path / "b")) as peer, socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        port = server.getsockname()[1]
        KEY.write_private_key_file(tmp_path / "key")
        (tmp_path / "known").write_text(f"[127.0.0.1]:{port} {KEY.get_name()} {KEY.get_base64()}")
        data = {
            "ssh_hostname": "127.0.0.1", "ssh_port": port, "ssh_key": str(tmp_path / "key"),
            "ssh_known_hosts_file": str(tmp_path / "known"),
        }  # fmt: skip
        hosts = [("@fake/a", project.hosts["a"]), ("b", data)]
        (project.folder / "two.py").write_text(f"kafka = {hosts!r}")
        code = f"from strongbox.entry_points import *\nunlock_volumes({LAYOUT})"
        (project.folder / "own.py").write_text(code)
        output = project.run("pyinfra", "two.py", "own.py", "-y", "--limit", "@fake/a").stderr
    assert "may have newer keys" not in output and "--> Results" in output, output
    assert b"python" in peer.read("commands") and b"flock" not in peer.read("commands")


def test_unreachable_host_stops_new_keys_but_not_an_unlock(project):
    project.answer("a", probe_volumes=ObservedVolumes({"main": EMPTY}))
    hosts = [("@fake/a", project.hosts["a"]), ("b", {"ssh_hostname": "127.0.0.1", "ssh_port": 1})]
    (project.folder / "two.py").write_text(f"kafka = {(hosts, {'volumes_layout': LAYOUT})!r}")
    for name in ("encrypted_volumes", "unlock_volumes"):
        (project.folder / "own.py").write_text(f"from strongbox.entry_points import *\n{name}()")
        output = project.run("pyinfra", "two.py", "own.py", "-y", "--limit", "@fake/a").stderr
        assert "b may have newer keys" in output
        assert ("--exclude b. Nothing was changed" in output) is (name == "encrypted_volumes")
        output = project.run("pyinfra", "two.py", "own.py", "-y", "--exclude", "b").stderr
        assert "b may have newer keys" in output and "add --exclude b" not in output


def test_check_fails_if_the_volume_guard_names_a_unit_that_does_not_exist(project):
    del project.hosts["b"]
    project.answer(
        "a", probe_volumes=ObservedVolumes({"main": EMPTY}), probe_service=[], probe_paths={}
    )
    code = f"encrypted_volumes({LAYOUT}, service='kafak', check_only=True)"
    ended(project.call(code), 1, "FAILED volumes.unit: there is no unit kafak.service")


def test_data_option_that_a_function_argument_would_override_is_refused(project):
    code, options = (
        f"rotate_volume_keys({LAYOUT}, keys='machine')",
        ["--data", "volumes_rotate=all"],
    )
    project.refuses(code, "--data volumes_rotate would be ignored", options=options)


def test_users_own_host_data_and_pyinfra_defaults_do_not_affect_a_role(project):
    del project.hosts["a"]
    project.hosts["b"].update(
        common_packages=["vim"], hardening_level=3, hardening_kernel_unprotected=True,
        strongbox_service="kafka.service", _ignore_errors=True, _sudo_user="app", _chdir="/app",
    )  # fmt: skip
    paths = "/etc/systemd/system/kafka.service.d", "/etc/needrestart", "/etc/needrestart/conf.d"
    paths += f"{paths[0]}/zz-strongbox-hardening.conf", f"{paths[2]}/zz-strongbox.conf"
    project.answer("b", probe_paths=dict.fromkeys(paths, PathState(PathKind.ABSENT)))
    ended(project.call("harden_service()", "--dry"), 0, f"{paths[3]}: create")
    project.hosts["b"]["fake_responses"]["daemon-reload"] = {"success": False}
    ended(project.call("harden_service()"), 1)


@pytest.mark.parametrize(
    ("unit", "folder", "group", "observed"),
    [
        ("confluent-kafka", "/var/log/kafka", "confluent", {"unsafe_parent": "/var/log"}),
        ("kafka@1", "/home/kafka", "kafka", {}),
        ("bitnami.kafka", "/tmp/kafka-logs", "root", {"owner": "root", "is_group_writable": True}),
    ],
)
def test_usual_installation_is_accepted_and_its_link_fails_the_check(
    project, unit, folder, group, observed
):
    del project.hosts["a"]
    project.hosts["b"]["hardening_kernel_unprotected"] = True
    paths = f"/etc/systemd/system/{unit}.service.d", "/etc/needrestart", "/etc/needrestart/conf.d"
    paths += f"{paths[0]}/zz-strongbox-hardening.conf", f"{paths[2]}/zz-strongbox.conf"
    project.answer(
        "b", probe_service=[replace(KAFKA, group=group)], probe_sudo_recordings=None,
        probe_folder=replace(OWN_FOLDER, **observed),
        probe_paths=dict.fromkeys(paths, PathState(PathKind.ABSENT)),
        probe_private_files=FileScan(2, ["/a"], ["/b is a link"]),
    )  # fmt: skip
    call = f"harden_service({unit!r}, [{folder!r}]"
    ended(project.call(f"{call})", "--dry"), 0, "/a: only kafka may access it", "/b is a link")
    findings = "FAILED unit.files: /b is a link", "FAILED unit.files: /a is not private"
    ended(project.call(f"{call}, check_only=True)"), 1, *findings)


def test_group_that_shares_the_private_keys_is_named(project):
    project.answer("a", list_group_members=["cp-kafka"])
    project.answer("b", list_group_members=["cp-kafka", "cp-ksql"])
    code = "from strongbox.entry_points.service import *\nprint(list_group_warnings('confluent'))"
    output = ended(project.call(code), 0, "can read the private keys (cp-kafka, cp-ksql)")
    assert output.count("can read") == 1


def test_checks_report_every_host_and_fail_the_run(project):
    project.answer("a", probe_service=[replace(KAFKA, process=replace(HARDENED, umask="0022"))])
    for name in project.hosts:
        project.answer(name, probe_paths={}, probe_systemd_config={}, probe_sudo_recordings=None)
    output = ended(project.call("harden_service('kafka', check_only=True)"), 1)
    assert re.search("@fake/a.* FAILED unit.hardening: kafka still runs with the umask", output)
    assert re.search("@fake/b.* passed unit.hardening", output)


def test_keystores_on_a_locked_volume_are_unknown_and_no_finding(project):
    del project.hosts["b"]
    project.answer("a", probe_folder=replace(OWN_FOLDER, closed_volume="/srv"))
    output = ended(project.call("tls_keystores('kafka', '/srv/tls', check_only=True)"), 1)
    assert re.search("UNKNOWN stores.certificates: .*not mounted", output)
    assert "FAILED" not in output


@pytest.mark.parametrize("where", ["unit", "process"])
def test_options_that_can_turn_heap_dumps_on_again_fail_the_check(project, where):
    del project.hosts["b"]
    appended = replace(HARDENED, has_other_java_options=True)
    project.answer(
        "a", probe_service=[replace(KAFKA, **{where: appended})], probe_paths={},
        probe_systemd_config={}, probe_sudo_recordings=None,
    )  # fmt: skip
    output = ended(project.call("harden_service('kafka', check_only=True)"), 1)
    assert re.search("FAILED unit.hardening: .* other options in _JAVA_OPTIONS", output)


@pytest.mark.parametrize("revoking", ["first", "second"])
def test_host_key_revoked_in_any_known_hosts_file_is_refused(project, revoking):
    key, folder = paramiko.ECDSAKey.generate(), project.folder
    public = f"{key.get_name()} {key.get_base64()}\n"
    (folder / "ssh_config").write_text(f"UserKnownHostsFile {folder}/first {folder}/second\n")
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        (folder / "first").write_text(f"[127.0.0.1]:{port} {public}")
        with (folder / revoking).open("a") as file:
            file.write(f"@revoked * {public}")
        data = {
            "ssh_hostname": "127.0.0.1", "ssh_port": port, "ssh_user": "x", "ssh_password": "x",
            "ssh_config_file": str(folder / "ssh_config"),
        }  # fmt: skip
        (folder / "one.py").write_text(f"kafka = [('a.test', {data!r})]")
        threading.Thread(target=Lost().serve, args=(server, key), daemon=True).start()
        result = project.run("pyinfra", "one.py", "deploys/rotate_certs.py", "-y")
    ended(result, 1, f"{folder / revoking}", "revokes the key that the host presents")


@pytest.fixture
def cloud(project):
    with SimulatedAws().serve(speed=500) as made:
        for name, data in project.hosts.items():
            instance = made.launch()["InstanceId"]
            data.update(ebs_instance=instance, ebs_region=REGION)
            data.update(ebs_key_users=[made.provisioner.arn])
            project.answer(name, probe_host_disks=ObservedHostDisks([], {}, False, {}))
        made.calls.clear()
        yield made


def test_ebs_volumes_get_one_key_and_a_second_run_changes_nothing(project, cloud):
    def run(*options):
        cloud.calls.clear()
        return project.deploy("deploys/ebs.py", *options, **cloud.environment())

    def check_ebs():
        code = "encrypted_volumes(check_only=True)"
        return project.call(code, "-y", "--limit", "@fake/a", **cloud.environment())

    ended(run("--dry"), 0, "create the KMS key", "create the volume")
    assert cloud.changes == []
    ended(run("-y"), 1, "has no NVMe disk")  # a recorded host cannot see a new disk
    assert (cloud.changes.count("CreateKey"), cloud.changes.count("CreateVolume")) == (1, 2)
    for volume in cloud.admin("ec2").describe_volumes()["Volumes"]:
        tags = {tag["Key"]: tag["Value"] for tag in volume.get("Tags", ())}
        if name := tags.get("strongbox:host", "").removesuffix(".test"):
            assert volume["Encrypted"] and volume["Size"] == 100
            serial = volume["VolumeId"].replace("-", "")
            disks = [NvmeDisk("nvme1n1", serial, "Amazon Elastic Block Store")]
            paths = "/etc/strongbox", "/etc/strongbox/ebs-verified"
            main = LAYOUT["main"] | {"encryption": "ebs", "ebs_volume": volume["VolumeId"]}
            main["device"] = f"/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{serial}"
            project.hosts[name].update(
                volumes_layout={"main": main}, ebs_volumes={"main": {"size_gib": 100}}
            )
            project.answer(
                name, probe_host_disks=ObservedHostDisks(disks, {}, False, {}),
                read_file_lines=[f"{volume['VolumeId']} {volume['KmsKeyId']}"],
                probe_volumes=ObservedVolumes({"main": EMPTY}),
                probe_paths=dict.fromkeys(paths, PathState(PathKind.ABSENT)),
            )  # fmt: skip
    ended(run("-y"), 0)
    assert cloud.changes == []

    ended(check_ebs(), 1, "passed volumes.ebs")

    project.hosts["b"].update(common_hostname="new.test", ebs_instance=cloud.launch()["InstanceId"])
    ended(run("-y"), 1, "of b.test may hold its data")


def test_ebs_volumes_call_that_differs_between_hosts_is_refused(project, cloud):
    def run(code):
        return project.call(code, **cloud.environment())

    ended(run("ebs_volumes({'main': {'size_gib': ord(host.name[-1])}})"), 1, "another argument")
    only_b = "if host.name == '@fake/b': ebs_volumes({'main': {'size_gib': 8}})"
    ended(run(only_b), 1, "ebs_volumes was not called for it")
    assert cloud.changes == []


def test_folder_probe_detects_locked_volumes_and_foreign_ownership(tmp_path):
    volumes = tmp_path / "volumes"
    volumes.write_text(f"# head\nluks {tmp_path}/mount strongbox-main\npinned strongbox-main\n")
    (tmp_path / "link").symlink_to(tmp_path)

    def probe(path):
        return service_probe.probe_folder(str(path), "kafka", str(volumes), "marker")

    assert probe(tmp_path / "mount/tls").closed_volume == f"{tmp_path}/mount"
    assert not probe(tmp_path / "mount-2").closed_volume
    assert not probe("/usr/absent/tls").unsafe_parent
    assert probe("/tmp/tls").unsafe_parent == "/tmp"
    assert service_probe._is_unsafe(str(tmp_path / "link"), "kafka")
    assert probe(tmp_path).is_foreign
    (tmp_path / "marker").touch()
    assert not probe(tmp_path).is_foreign


@pytest.mark.skipif(os.geteuid() != 0, reason="the folder has to be root's")
@pytest.mark.parametrize("through", ["group", "ACL"])
def test_parent_that_another_group_or_user_can_write_to_is_unsafe(tmp_path, through):
    tmp_path.chmod(0o775)
    assert not service_probe._is_unsafe(str(tmp_path), "kafka")
    if through == "group":
        os.chown(tmp_path, 0, 1)
    else:  # as setfacl -m u:1:rwx
        entries = [(1, 7, -1), (2, 7, 1), (4, 5, -1), (16, 7, -1), (32, 5, -1)]
        acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *it) for it in entries)
        os.setxattr(tmp_path, "system.posix_acl_access", acl)
    assert service_probe._is_unsafe(str(tmp_path), "kafka")
    tmp_path.chmod(0o755)
    assert not service_probe._is_unsafe(str(tmp_path), "kafka")


def test_roles_readme_lists_every_role():
    listed = re.findall(
        r"\(\.\./strongbox/roles/(\w+)/README.md\)", (PROJECT / "roles/README.md").read_text()
    )
    packages = PROJECT.glob("strongbox/roles/*/__init__.py")
    assert sorted(listed) == sorted(file.parent.name for file in packages)


def test_jump_host_that_pyinfra_does_not_check_is_refused(project):
    config = project.folder / "ssh_config"
    config.write_text(
        "Host a\n ProxyJump inner\nHost inner\n ProxyJump me@outer:22\n"
        "Host outer a\n StrictHostKeyChecking accept-new\n"
    )
    code = """
from types import SimpleNamespace as Of
from pyinfra.connectors.ssh import SSHConnector
from strongbox.entry_points import session
connector = object.__new__(SSHConnector)
connector.data = {"ssh_config_file": "ssh_config", "ssh_hostname": "a"}
session._require_known_host_key = lambda _: None
session._secure_connection(Of(connector=connector))
"""
    project.refuses(code, "unknown key of the jump host outer", "may just have added it")
    config.write_text(config.read_text().replace("accept-new", "yes"))
    ended(project.call(code), 0)
