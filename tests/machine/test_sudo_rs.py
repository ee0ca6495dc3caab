"""The audit events of what the real sudo-rs logs to a real journald."""

import json
import shutil
import subprocess

import pytest

from lab import rust_tools
from strongbox.roles.audit.host.journal_recorder import _is_audited, batch_journal_events
from strongbox.roles.audit.host.journal_to_events import compile_redaction_rule, trim_entry_fields
from strongbox.roles.redaction.rules import load_redaction_rules
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.local.debian_root import bootstrapped, serving

pytestmark = [
    takes_long,
    pytest.mark.skipif(not shutil.which("cargo"), reason="cargo is not in PATH"),
]
RULES = [compile_redaction_rule(rule.pattern) for rule in load_redaction_rules()]
SUDO = "/usr/lib/cargo/bin/sudo"  # as in Ubuntu
USER = "daemon"  # events name users by this machine's accounts, which has it too
# Runs until its input ends, so that journald can still inspect the sudo process.
WAIT = ("/usr/bin/sh", "-c", "echo; cat")
_START = f"""systemd-machine-id-setup; mkdir -p /run/systemd/journal
ln -sf /run/systemd/journal/dev-log /dev/log
echo '{USER} ALL=(ALL) NOPASSWD: /usr/bin/sh' >/etc/sudoers; chmod 440 /etc/sudoers
printf '[Journal]\\nAudit=\\nReadKMsg=no\\n' >/etc/systemd/journald.conf
exec /usr/lib/systemd/systemd-journald"""


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    program = rust_tools.compile_sudo(tmp_path_factory.mktemp("sudo"))
    with bootstrapped("13", "systemd") as root:
        subprocess.run(["install", "-D", "--mode=4755", program, f"{root}{SUDO}"], check=True)
        with serving(root, _START, "journalctl --sync") as inside:
            yield inside


@pytest.fixture
def sudo(host):
    """Runs sudo-rs as `USER`, and returns the audit events."""

    def read_journal(*options):
        subprocess.run([*host, "journalctl", "--sync"], check=True, timeout=HANGS_S)
        lines = subprocess.check_output([*host, "journalctl", "--output=json", "--all", *options])
        return [*map(json.loads, lines.splitlines())]

    def run(*words, folder="/", code=0):
        cursor = read_journal("--lines=1")[0]["__CURSOR"]
        subprocess.run([*host, "mkdir", "-p", folder], check=True)
        user = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")
        command = [*host, "env", f"--chdir={folder}", *user, SUDO, "-n", *words]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            entries = read_journal(f"--after-cursor={cursor}")
        assert process.returncode == code
        audited = [trim_entry_fields(it) for it in entries if _is_audited(it, [])]
        batches = batch_journal_events(iter([*audited, None]), RULES)
        return [event for batch, _ in batches for event in batch]

    return run


def test_command_is_one_event_with_its_caller_and_target_but_not_its_password(sudo):
    (event,) = sudo("-u", "nobody", *WAIT, "--password", "kettle")
    assert event["message"] == f"ran {' '.join(WAIT)} --password ******** as nobody"
    assert (event["actor"]["user"]["name"], event["unmapped"]["exe"]) == (USER, SUDO)


def test_command_of_a_run_names_its_operator_and_deploy(sudo):
    (event,) = sudo("-H", "sh", "-c", f"STRONGBOX_RUN=ann:site; {WAIT[-1]}")
    assert (event["unmapped"]["operator"], event["unmapped"]["deploy"]) == ("ann", "site")


@pytest.mark.parametrize("words", [["y"] * 700, ["y" * 2500]], ids=["words", "one-word"])
def test_command_that_is_logged_in_parts_is_one_event(sudo, words):
    (event,) = sudo(*WAIT, *words, "--password", "kettle")
    assert event["process"]["cmd_line"] == f"{' '.join([*WAIT, *words])[:300]}…"
    assert "doubt" not in event["unmapped"] and "kettle" not in str(event)


@pytest.mark.parametrize("depth", [0, 400])
def test_working_directory_that_imitates_a_command_does_not_hide_the_real_one(sudo, depth):
    (event,) = sudo(*WAIT, folder=f"/tmp/x ; USER=nobody ; COMMAND=/bin/true{'/ x' * depth}")
    assert " ".join(WAIT) in event["unmapped"]["commands"]
    assert event["unmapped"]["doubt"] == "ambiguous"


def test_refused_command_is_not_logged_as_the_manual_warns(sudo):
    assert sudo("/usr/bin/id", code=1) == []
