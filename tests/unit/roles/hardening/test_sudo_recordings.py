"""The search for recordings of earlier releases, as a host runs it, on a private /etc and /var."""

import gzip
import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from strongbox.engine.host_calls import host_call
from strongbox.engine.ssh_frame import FramedCommand
from strongbox.roles.hardening.host.sudo_recordings_probe import probe_sudo_recordings
from strongbox.roles.hardening.sudo_recordings import evaluate_recordings
from tests.support.hosts.call_replies import call_locally

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a mount namespace needs root")
OLD = "umask 077 && base64 -d > /srv/strongbox/kafka/tls/client.pem.strongbox-new"
DEFAULT = "/var/log/sudo-io"
_PRIVATE = (
    'mount -t overlay overlay -o "lowerdir=$0/etc:/etc" /etc && mount --bind "$0/var" /var && '
    'PATH="$0/bin:$PATH" exec "$@"'
)


class Host:
    def __init__(self, root):
        self.root = root
        (root / "var").mkdir()
        self.write("/etc/sudoers", "@includedir rules.d\n")
        self.write("/etc/nsswitch.conf", "passwd: files\n")

    def write(self, path, content):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        return file

    def record(self, folder, script=OLD, stdin=b"c2VjcmV0", pack=gzip.compress, logs=("log",)):
        words = ["sh", "-c", script] if isinstance(script, str) else script
        texts = {
            "log": f"1700000000:deploy:root::unknown:24:80\n/strongbox\n/bin/{' '.join(words)}\n",
            "log.json": json.dumps({"timestamp": {"seconds": 1700000000}, "runargv": words}),
        }
        for name in logs:
            self.write(f"{folder}/{name}", texts[name])
        self.write(f"{folder}/timing", b"")
        self.write(f"{folder}/stdin", pack(stdin))

    def check(self, limit_s=600, is_reviewed=False):
        call = host_call(probe_sudo_recordings, limit_s)
        found = call_locally(call, "unshare", "--mount", "sh", "-c", _PRIVATE, str(self.root))
        return evaluate_recordings(found, is_reviewed)


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


def passes(result):
    return result.evidence and not (result.findings or result.unknown or result.exemptions)


def test_host_without_sudo_io_logs_passes(host):
    assert passes(host.check())


@pytest.mark.parametrize(
    "how",
    [
        {},
        {"pack": bytes},
        {"logs": ("log.json",)},
        {"script": "sh -c 'cryptsetup open --key-file -'"},
        {"script": f"python3 -c '{'#' * 120_000}' strongbox-main"},
    ],
)
def test_recorded_stdin_of_an_earlier_release_is_a_finding(host, how):
    host.record(f"{DEFAULT}/00/00/0A", **how)
    (finding,) = host.check().findings
    assert "1 command of an earlier release from 2023-11-14" in finding
    assert f"{DEFAULT}/00/00/0A" in finding


def test_sudo_sessions_with_encrypted_or_empty_stdin_or_from_other_programs_pass(host):
    current = shlex.split(FramedCommand(f"sh -c '{OLD}'", reads_stdin=True).build_command_line())
    host.record(f"{DEFAULT}/1", current)
    host.record(f"{DEFAULT}/2", current, logs=("log.json",))
    host.record(f"{DEFAULT}/3", stdin=b"")
    host.record(f"{DEFAULT}/4", stdin=b"", pack=bytes)
    host.record(f"{DEFAULT}/5", "cat >/etc/motd")
    host.record(f"{DEFAULT}/6", ["tee", "/etc/strongbox/note"])
    result = host.check()
    assert passes(result)
    assert result.evidence == f"6 sessions in {DEFAULT}"


@pytest.mark.parametrize(
    ("rule", "folder"),
    [
        ("Defaults:ann log_input, iolog_dir=/var/io/%{user}, use_pty", "/var/io/ann/00/00/01"),
        ('Defaults log_input, \\\n  iolog_dir = "/var/two words"', "/var/two words/1"),
        ("Defaults iolog_dir=/var/log/io-%Y", "/var/log/io-2026/1"),
        ("# Defaults iolog_dir=/var/former", "/var/former/1"),
        ("Defaults iolog_dir=/var/new\n@include /etc/sudoers", f"{DEFAULT}/1"),
    ],
)
def test_each_iolog_dir_in_sudoers_is_searched_once(host, rule, folder):
    host.write("/etc/rules.d/recording", rule)
    host.record(folder)
    assert "of 1 command " in host.check().findings[0]


def test_iolog_dir_is_found_in_sudo_rules_from_sssd(host):
    host.write("/etc/nsswitch.conf", "sudoers: files sss\n")
    host.write("/bin/sudo", "#!/bin/sh\necho '    log_input, iolog_dir=/var/io'").chmod(0o755)
    host.record("/var/io/1")
    assert host.check().findings
    host.write("/bin/sudo", "#!/bin/sh\nexit 1")
    assert "could be read (sudo -n -ll" in host.check().unknown[0]


def test_300_recorded_commands_are_summarized_in_one_short_finding(host):
    for number in range(300):
        host.record(f"{DEFAULT}/{number:03}")
    (finding,) = host.check().findings
    assert "300 commands" in finding and len(finding) < 500


@pytest.mark.parametrize("gap", ["log server", "could be read", "the search stopped"])
def test_unsearched_recordings_are_unknown_until_marked_reviewed(host, gap):
    host.record(f"{DEFAULT}/1", "cat", logs=() if gap == "could be read" else ("log",))
    if gap == "log server":
        host.write("/etc/rules.d/remote", "Defaults log_input, log_servers=logs.test:30344")
    limit_s = 0 if gap == "the search stopped" else 600
    (unclear,) = host.check(limit_s).unknown
    assert gap in unclear
    reviewed = host.check(limit_s, is_reviewed=True)
    assert not reviewed.unknown and gap in reviewed.exemptions[0]


def test_recorded_input_is_a_finding_even_if_recordings_are_marked_reviewed(host):
    host.record(f"{DEFAULT}/1")
    assert host.check(is_reviewed=True).findings


def test_log_server_without_input_logging_passes(host):
    host.write("/etc/rules.d/remote", "Defaults log_servers=logs.test\n#Defaults log_input")
    assert passes(host.check())


def test_recorded_stdout_is_a_finding_even_if_stdin_is_empty(host):
    """A worker printed connectors' signing keys, in a command that need not name strongbox."""
    host.record(f"{DEFAULT}/1", "timeout 60 python3 -I -c '…' held /var/lib/secrets", stdin=b"")
    assert passes(host.check())
    host.write(f"{DEFAULT}/1/stdout", gzip.compress(b"a signing key"))
    assert "input or output of 1 command" in host.check().findings[0]


def test_symlink_in_the_recordings_folder_makes_the_check_unknown(host):
    host.record("/var/moved/1")
    host.write(f"{DEFAULT}/seq", "1").with_name("00").symlink_to("/var/moved")
    assert f"{DEFAULT}/00: a link" in host.check().unknown[0]


def test_documented_cleanup_command_deletes_exactly_the_recordings_that_the_check_reports(host):
    manual = (Path(__file__).parents[4] / "docs/upgrade-strongbox.md").read_text()
    command = re.search(r"sudo grep -rlzP.*?-print", manual, re.DOTALL)[0].replace("sudo ", "")
    command = command.replace(DEFAULT, f"{host.root}{DEFAULT}")
    host.record(f"{DEFAULT}/1", f"set -eu\n{'#' * 120_000}\n{OLD}")
    host.write(f"{DEFAULT}/1/stdout", b"a header")
    host.record(f"{DEFAULT}/2", shlex.split(FramedCommand(OLD).build_command_line()))
    host.record(f"{DEFAULT}/3", ["cryptsetup", "status", "strongbox-main"])
    removed = subprocess.check_output(f"{command} -delete", shell=True, text=True).split()
    assert sorted(path[-8:].lstrip("/") for path in removed) == ["1/stdin", "1/stdout"]
    assert passes(host.check())
    assert subprocess.check_output(command, shell=True) == b""
