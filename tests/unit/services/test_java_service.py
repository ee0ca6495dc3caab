"""The folders, configuration files and systemd unit of each service."""

import re
import shlex
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

import strongbox
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.pki.keystores import StoreType
from strongbox.services.java_service import UnitGuard, keystores_digest_command
from tests.support.hosts.host_files import LOG, properties, written
from tests.support.services.service_files import SERVICES

MOST_EXPOSED = 2.0  # systemd-analyze's exposure score, from 0 (best) to 10
OTHER_SOFTWARE = "/opt/strongbox/dist/ffffffffffffffff"


of_each_service = pytest.mark.parametrize("name", SERVICES)


def unit(name, host=None):
    service = SERVICES[name]
    items = service.render(host or service.host())
    return written(items, f"{name}.service").content.decode()


def command(text):
    """Return the unit's ExecStart command as a list of arguments."""
    (line,) = re.findall(r"^ExecStart=(.*)$", text.replace("\\\n", " "), re.MULTILINE)
    assert "$" not in line
    assert re.fullmatch(r"([^%]|%%)*", line), "systemd would take % for a specifier"
    return [word.replace("%%", "%") for word in shlex.split(line)]


@of_each_service
def test_unit_has_the_hardened_java_command_line(name):
    service = SERVICES[name]
    text = unit(name, service.host(**{f"{service.settings}_jvm_options": ["-Xlog:gc"]}))
    words, folder = command(text), f"/srv/strongbox/{name}"
    assert words[:3] == [LOG.launch, f"{folder}/logs", "/usr/bin/java"]
    assert words[-len(service.main) :] == service.main
    assert set(words) > {
        f"-Xmx{service.heap}",
        "-XX:-HeapDumpOnOutOfMemoryError",
        "-XX:+ExitOnOutOfMemoryError",
        "-XX:-CreateCoredumpOnCrash",
        "-XX:+DisableAttachMechanism",
        "-XX:-UsePerfData",
        f"-XX:ErrorFile={folder}/logs/hs_err_%p.log",
        f"-XX:ReplayDataFile={folder}/logs/replay_%p.log",
        f"-Djava.io.tmpdir={folder}/tmp",
        "-Xlog:gc",
    }
    assert not [word for word in words if "jmxremote" in word or "agent" in word]
    # A class data sharing archive, which a JVM option may name, needs this class path prefix.
    if "-cp" in words:
        assert words[words.index("-cp") + 1].startswith(f"{service.host().software}/libs/*:")
    # Compression codecs unpack native libraries, which may be executed only from the volume.
    lines = ("LimitCORE=0", "MemorySwapMax=0", "PrivateUsers=yes", "UMask=0077")
    assert {*lines, f"ExecPaths={folder}/tmp"} < set(text.splitlines())


@of_each_service
@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd's own analysis")
def test_systemd_analyze_security_score_is_within_the_limit(name, tmp_path):
    def exposure(text):
        path = tmp_path / "tested.service"
        path.write_text(text)
        output = subprocess.run(
            ["systemd-analyze", "security", "--offline=true", "--no-pager", path],
            capture_output=True, text=True, check=False,
        ).stdout  # fmt: skip
        (found,) = re.findall(r"Overall exposure level for \S+: ([0-9.]+)", output)
        return float(found)

    text = unit(name)
    assert exposure(text) <= MOST_EXPOSED
    without = re.sub(r"^(Restrict|Protect|SystemCall|Private).*\n", "", text, flags=re.MULTILINE)
    assert exposure(without) > MOST_EXPOSED


@of_each_service
def test_logs_are_redacted_bounded_files_on_the_encrypted_volume(name):
    service = SERVICES[name]
    logging = properties(written(service.render(service.host()), "log4j.properties").content)
    assert logging["log4j.logger.a.b"] == "WARN"
    appenders = {key.split(".")[2] for key in logging if key.startswith("log4j.appender.")}
    assert appenders
    for appender in appenders:
        prefix = f"log4j.appender.{appender}"
        assert logging[prefix] == "org.apache.log4j.RollingFileAppender"
        assert logging[f"{prefix}.File"].startswith(f"/srv/strongbox/{name}/logs/")
        assert logging[f"{prefix}.MaxFileSize"] == "50MB"
        assert logging[f"{prefix}.MaxBackupIndex"] == "5"
        assert logging[f"{prefix}.layout"] == "strongbox.RedactingLayout"


@of_each_service
def test_service_user_owns_only_its_data_log_tmp_and_audit_paths(name):
    service = SERVICES[name]
    for item in service.render(service.host()):
        seen = (item.owner, item.group, item.mode)
        if item.path.startswith(f"/etc/strongbox/{name}/"):
            assert seen == ("root", name, "640")
        elif item.path.endswith("/myid"):
            assert seen == (name, name, "600")
        elif item.path.startswith(f"/srv/strongbox/{name}"):
            own = item.path.endswith(("/data", "/logs", "/tmp"))
            read = item.path.endswith("/audit")  # read by the audit forwarder
            mode = "700" if own else "750"
            assert seen == (name if own or read else "root", name, mode), item.path
        else:
            assert item.owner == "root"


@of_each_service
def test_folders_are_created_before_their_contents_and_the_unit_file_last(name):
    service = SERVICES[name]
    items = service.render(service.host())
    there = {"/", "/srv", "/etc", "/etc/systemd/system", "/usr/local/bin"}
    for item in items:
        assert str(Path(item.path).parent) in there
        there.add(item.path)
    assert items[-1].path == f"/etc/systemd/system/{name}.service"


@of_each_service
def test_unit_requires_its_volume_mounts_and_runs_the_mount_guard_first(name):
    guard = UnitGuard(("/srv/strongbox", "/srv/strongbox-data1"), "/opt/guard /srv/strongbox")
    lines = unit(name, replace(SERVICES[name].host(), guard=guard)).splitlines()
    assert "ConditionPathIsMountPoint=/srv/strongbox" in lines
    assert "ConditionPathIsMountPoint=/srv/strongbox-data1" in lines
    assert "RequiresMountsFor=/srv/strongbox /srv/strongbox-data1" in lines
    # The guard runs first, and as root ("+"), because it inspects block devices.
    first = next(line for line in lines if line.startswith("ExecStartPre="))
    assert first == "ExecStartPre=+/opt/guard /srv/strongbox"


def run_below(root, script):
    """Run a script that hashes files and writes to /run, with `root` as the host's root folder."""
    tools = root / "tools"
    tools.mkdir(exist_ok=True)
    fake = tools / "sha256sum"
    # The fake sha256sum reads below `root`, but prints the absolute paths that a host would.
    fake.write_text(
        "#!/bin/sh\n[ $# -gt 0 ] || exec /usr/bin/sha256sum\n"
        f'for path; do printf "%s  %s\\n" "$(/usr/bin/sha256sum <{root}$path | cut -c1-64)" $path; '
        "done\n"
    )
    fake.chmod(0o755)
    (tools / "grep").write_text(f'#!/bin/sh\nexec /usr/bin/grep "$1" "$2" "{root}$3"\n')
    (tools / "grep").chmod(0o755)
    return subprocess.run(
        ["sh", "-c", script.replace("/run/", f"{root}/run/")],
        env={"PATH": f"{tools}:/usr/bin:/bin"}, check=True, capture_output=True, text=True,
    ).stdout  # fmt: skip


def install(name, host, root):
    for item in SERVICES[name].render(host):
        target = root / item.path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(item, ManagedDirectory):
            target.mkdir(exist_ok=True)
        else:
            target.write_bytes(item.content)
    for path in host.keystore_and_truststore_files:
        (root / path.lstrip("/")).write_text(f"content of {path}")


def record(root, name):
    """Run the unit's ExecStartPre below `root`, and return the digests that it records."""
    text = (root / f"etc/systemd/system/{name}.service").read_text()
    (line,) = re.findall(r"^ExecStartPre=(.*/started-with.*)$", text, re.MULTILINE)
    assert re.fullmatch(r"([^$%]|\$\$)*", line), "systemd would put variables and specifiers in"
    shell, option, script = (word.replace("$$", "$") for word in shlex.split(line))
    assert (shell, option) == ("/bin/sh", "-c")
    folder = root / f"run/strongbox-{name}"
    folder.mkdir(parents=True, exist_ok=True)
    run_below(root, script)
    lines = (folder / "started-with").read_text().splitlines()
    return dict(text.split(" ", 1) for text in lines)


@of_each_service
@pytest.mark.parametrize("kind", StoreType)
def test_digests_recorded_at_start_match_those_that_the_next_run_expects(name, kind, tmp_path):
    service = SERVICES[name]
    host = service.host(kind)
    install(name, host, tmp_path)
    seen = record(tmp_path, name)
    stores = seen.pop("stores")
    # The process itself adds the remaining digests once log redaction is active.
    assert seen | LOG.startup_digests == service.expected_digests(host)
    assert run_below(tmp_path, keystores_digest_command(host)).strip() == stores
    (tmp_path / host.keystore_and_truststore_files[0].lstrip("/")).write_text("renewed")
    assert run_below(tmp_path, keystores_digest_command(host)).strip() != stores


@of_each_service
def test_config_edited_by_hand_before_a_start_changes_the_recorded_digest(name, tmp_path):
    """The process keeps the edited configuration even after the next run restores the file."""
    service = SERVICES[name]
    install(name, service.host(), tmp_path)
    with (tmp_path / service.main[-1].lstrip("/")).open("a") as config:
        config.write("more=true\n")
    assert record(tmp_path, name)["config"] != service.expected_digests(service.host())["config"]


@of_each_service
@pytest.mark.parametrize(("declared", "in_unit"), [(10, 150), (900, 900)])
def test_the_start_timeout_is_in_the_unit_and_needs_no_restart(name, declared, in_unit, tmp_path):
    service = SERVICES[name]
    usual = service.host()
    other = replace(usual, settings=usual.settings.model_copy(update={"start_timeout_s": declared}))
    install(name, other, tmp_path)
    unit = tmp_path / f"etc/systemd/system/{name}.service"
    assert f"\nTimeoutStartSec={in_unit}\n" in unit.read_text()
    expected = service.expected_digests(usual)["config"]
    assert record(tmp_path, name)["config"] == service.expected_digests(other)["config"] == expected
    # Any other change of the unit is still noticed.
    unit.write_text(unit.read_text().replace("LimitCORE=0", "LimitCORE=infinity"))
    assert record(tmp_path, name)["config"] != expected


@of_each_service
def test_every_setting_that_needs_a_restart_changes_the_recorded_digests(name):
    expected_digests, _, host, *_, restarts = SERVICES[name]
    same, usual = host(), host()
    others = [*restarts, host(StoreType.PKCS12), replace(usual, software=OTHER_SOFTWARE)]
    assert expected_digests(same) == expected_digests(usual)
    records = {expected_digests(other)["config"] for other in [usual, *others]}
    assert len(records) == 1 + len(others)


@of_each_service
def test_unit_disables_the_jvm_base64_intrinsic(name):
    """This mitigates CVE-2026-114938 on hosts whose Java is not patched."""
    assert "-XX:-UseBASE64Intrinsics" in command(unit(name))


def test_helper_jvms_also_disable_the_base64_intrinsic():
    """Each source file that sets JVM options must also set this one."""
    package = Path(strongbox.__file__).parent
    sources = (path for kind in ("py", "j2", "sh") for path in package.rglob(f"*.{kind}"))
    texts = {path.name: path.read_text() for path in sources}
    starting = [name for name, text in texts.items() if re.search(r"-Xmx\d+m|StopAtLevel", text)]
    assert len(starting) > 5
    lacking = [name for name in starting if "-XX:-UseBASE64Intrinsics" not in texts[name]]
    assert lacking == ["crash_steps.py"]  # it reuses the options of the broker's unit
