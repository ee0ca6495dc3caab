"""Hosts that prove their identity with a software TPM, in real runs over SSH on loopback."""

import json
import os
import re
import shutil
import sys

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from tests.fake.conftest import ended, inventory
from tests.support.execution.terminal import converse
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import answer
from tests.support.local.identity import CONFIRM, DELIVER, REFUSED, operator, printed_option

__all__ = ["inventory", "operator"]
ROLE = """
from strongbox.entry_points.session import begin_role, entry_point
from pyinfra.operations import server
@entry_point("Deliver")
def deliver():
    begin_role()
    server.shell("cat >/run/secret", _stdin="secret")
deliver()
"""
# As a deploy of the operator's that begins no session.
UNLOCKED = """
from pyinfra import host
from pyinfra.operations import files, server
from strongbox.engine.ssh.connector import use_ssh_channel
use_ssh_channel(host.inventory.get_host(host.name))
"""
CHECK = """
from pyinfra import host
from strongbox.engine.run_session import begin_read_only_run
from strongbox.runtime.deploy_startup import get_cluster_in_current_phase
from strongbox.wiring import get_host_context
from strongbox.workflows.verify.role_checks import list_role_checks
begin_read_only_run()
for it in list_role_checks(get_host_context(get_cluster_in_current_phase(), host.name)):
    if it.check.id == "host.tpm":
        print(host.name, "findings:", it.evaluate().findings, it.evaluate().unknown or "")
"""
# By what the refusal says. swtpm's lockout begins with the third power cut after a use.
FAULTS = {
    "in lockout": None,
    "owner password": "tpm2_changeauth -c owner PASSWORD",
    "PCR 16": f"tpm2_pcrextend 16:sha256={'1' * 64}",
}


def test_hosts_enroll_in_one_step_and_then_need_no_further_command(operator):
    ended(operator.deploy(), 0)
    unpinned = len(operator.one.commands)
    operator.one.take_secret()
    option = ("--data", f"{CONFIRM}=kafka1,kafka2")
    ended(operator.deploy("--dry", *option), 0, "would be pinned")
    assert not operator.pin.exists() and not [*operator.one.folder.glob("etc/strongbox/*.tpm2")]
    ended(operator.deploy(*option), 0, "commit ca-trust/fake/hosts/kafka1.fake.test.pem")
    sealed = operator.one.folder / "etc/strongbox/host-identity.tpm2"
    assert sealed.stat().st_mode & 0o077 == 0 and b"PRIVATE" not in sealed.read_bytes()
    assert "PRIVATE" not in operator.pin.read_text()

    operator.one.boot()
    operator.one.commands.clear()
    ended(operator.deploy(), 0)
    assert operator.one.take_secret() and len(operator.one.commands) == unpinned
    assert (operator.one.folder / "run/strongbox-identity").stat().st_mode & 0o077 == 0


def test_other_tpms_are_refused_until_the_printed_step_is_run(operator):
    operator.enroll()
    pin = operator.pin.read_text()
    for machine in operator.machines.values():
        machine.boot(new_tpm=True)
    output = operator.refuses(f"kafka1: {REFUSED}", f"kafka2: {REFUSED}", "a stolen root disk")
    option = printed_option(output)
    operator.refuses(REFUSED, "leave out --dry", options=("--dry", *option))
    partly = operator.refuses(f"kafka2: {REFUSED}", options=("--data", option[1].split(",")[0]))
    assert printed_option(partly) == option and operator.pin.read_text() == pin
    ended(operator.deploy(*option), 0, "in place of sha256")
    assert operator.one.take_secret() and operator.pin.read_text() != pin
    ended(operator.deploy(), 0)


def test_pin_is_replaced_only_by_a_confirmation_that_names_it(operator):
    operator.enroll()
    operator.one.boot(new_tpm=True)
    before = operator.read_identities()
    first = ("--data", f"{CONFIRM}=kafka1,kafka2")
    option = printed_option(operator.refuses(f"kafka1: {REFUSED}", options=first))
    assert operator.read_identities() == before
    for message in ("in place of", "kafka1: it is pinned already"):
        ended(operator.deploy(*option), 0, message)
    assert operator.one.take_secret()
    operator.one.boot(new_tpm=True)
    operator.refuses(f"kafka1: {REFUSED}", options=option)


@pytest.mark.parametrize("code", [DELIVER, ROLE], ids=["cluster", "single role"])
@takes_long
def test_declined_run_neither_writes_nor_replaces_a_pin(operator, code):
    if code == ROLE:
        operator.use_single_roles()
    option = ("--data", f"{CONFIRM}=kafka1")
    declined = operator.deploy(*option, code=code, answer="no\n")
    assert not operator.read_identities()
    ended(declined, 1, "Pin the confirmed hosts")
    ended(operator.deploy(*option, code=code, answer="\n"), 0, "is now pinned")
    assert operator.one.take_secret()

    before = operator.read_identities()
    operator.one.boot(new_tpm=True)
    option = printed_option(operator.refuses(REFUSED, code=code))
    operator.one.commands.clear()
    operator.refuses("nothing was changed", options=option, code=code, answer="no\n")
    assert not operator.one.commands
    ended(operator.deploy(*option, code=code, answer="\nno\n"), 1, "Pin the confirmed hosts")
    assert operator.read_identities() == before and not operator.one.take_secret()
    ended(operator.deploy(*option, code=code, answer="\n\n"), 0, "in place of")
    assert operator.one.take_secret()


@takes_long
def test_only_yes_on_a_terminal_trusts_another_tpm(operator):
    operator.enroll()
    operator.one.boot(new_tpm=True)
    option = printed_option(operator.refuses(REFUSED))
    operator.one.commands.clear()
    code, shown = converse(
        [sys.executable, "-m", "pyinfra", "cluster.py", "own.py", *option],
        [("Type yes to trust whichever machine", "")], typed_ahead="yes\n",
        cwd=operator.folder, env=os.environ | {"HOME": str(operator.folder)},
    )  # fmt: skip
    assert code == 1 and "only y or yes confirms" in shown, shown
    assert not operator.one.commands
    ended(operator.deploy(*option, "--data", "common_approve=none"), 0, "in place of")


def test_approved_run_stops_if_a_host_outside_its_limit_cannot_be_enrolled(operator):
    operator.two.tpm.close()
    options = ("--limit", "kafka1", "--data", f"{CONFIRM}=kafka2")
    operator.refuses("kafka2: it could not be pinned", options=options, answer="\n")
    operator.two.boot()
    ended(operator.deploy(*options, answer="\n"), 0, "kafka2 is now pinned")


@takes_long
def test_refusal_begins_with_the_console(operator):
    operator.enroll()
    operator.one.boot(new_tpm=True)
    operator.refuses(f"kafka1: {REFUSED}\n    Check on the real machine's console")


@takes_long
@pytest.mark.parametrize("fault", FAULTS)
def test_tpm_fault_is_named_and_its_fix_needs_no_new_pin(operator, fault):
    operator.enroll("kafka1")
    before, machine = operator.read_identities(), operator.one
    for _ in range(0 if FAULTS[fault] else 2):
        machine.boot()
        ended(operator.deploy("--dry"), 0)
    machine.boot()
    if FAULTS[fault]:
        machine.run_on_console(FAULTS[fault])
    output = operator.refuses(fault)
    assert "stolen" not in output and CONFIRM not in output
    machine.run_on_console(re.search("`(sudo .*?)`", output)[1])
    ended(operator.deploy(), 0)
    assert machine.take_secret() and operator.read_identities() == before


@takes_long
@pytest.mark.parametrize("fault", ["owner password", "PCR 16"])
def test_tpm_fault_stops_an_enrollment(operator, fault):
    operator.one.run_on_console(FAULTS[fault])
    output = operator.refuses(fault, "`sudo tpm2_", options=("--data", f"{CONFIRM}=kafka1"))
    assert "firmware" not in output and not operator.read_identities()


@takes_long
def test_copied_tpm_is_not_enrolled(operator):
    operator.two.copy_tpm_of(operator.one)
    message = "kafka1, kafka2 have copies of one TPM"
    operator.refuses(message, options=("--data", f"{CONFIRM}=kafka1,kafka2"))
    assert not operator.read_identities()
    operator.enroll("kafka1")
    operator.refuses(message, options=("--data", f"{CONFIRM}=kafka2"))
    operator.two.boot(new_tpm=True)
    operator.enroll("kafka2")


@takes_long
def test_copied_tpm_and_tpm_fault_of_enrolled_hosts_are_findings_that_stop_no_run(operator):
    operator.enroll()
    output = ended(operator.deploy(code=CHECK), 0, "kafka1 findings: [] \n")
    assert output.count("findings:") == 2
    operator.two.copy_tpm_of(operator.one)
    shutil.copy(
        operator.one.folder / "etc/strongbox/host-identity.tpm2",
        operator.two.folder / "etc/strongbox",
    )
    shutil.copy(operator.pin, operator.pin.with_name("kafka2.fake.test.pem"))
    operator.one.run_on_console(FAULTS["PCR 16"])
    ended(operator.deploy(), 0)
    output = ended(operator.deploy(code=CHECK), 0, "PCR 16")
    assert output.count("kafka1, kafka2 have copies of one TPM") == 2


@takes_long
def test_enrolling_again_keeps_a_key_that_the_tpm_releases(operator):
    """As after a run that was killed before it wrote the pin, or in a colleague's clone."""
    operator.enroll()
    pin = operator.pin.read_text()
    operator.pin.unlink()
    assert "kafka2: it is pinned already" in operator.enroll()
    assert operator.pin.read_text() == pin


@takes_long
def test_other_hosts_are_served_while_one_is_refused(operator):
    operator.enroll()
    operator.one.boot(new_tpm=True)
    operator.refuses("--data skip_hosts=kafka1")
    unit = {"/etc/systemd/system/kafka.service": PathState(PathKind.FILE)}  # it is installed
    operator.inventory.all["fake_responses"] = {"probe_paths": answer(unit)}
    ended(operator.deploy("--data", "skip_hosts=kafka1"), 0)
    assert operator.two.take_secret() and not operator.one.take_secret()
    both = ("--data", "skip_hosts=kafka1", "--data", f"{CONFIRM}=kafka1")
    operator.refuses("kafka1 is skipped, so it cannot be pinned", options=both)


@takes_long
def test_verification_and_queries_report_a_refused_host(operator):
    operator.enroll()
    operator.one.boot(new_tpm=True)
    operator.two.boot(new_tpm=True)
    verify = ("pyinfra", "cluster.py", "strongbox.deploys.verify.verify", "--limit", "kafka1")
    result = operator.run(*verify, "--json")
    ended(result, 1, REFUSED, "strongbox run unlock", f" --data {CONFIRM}=kafka1")
    assert json.loads(result.stdout)["host_identities"] == {"not proved": ["kafka1"]}
    (page,) = operator.folder.glob("evidence/fake/2*/report.html")
    assert '"bad">kafka1 did not prove its identity, 1 finding' in page.read_text()
    ended(operator.run(*verify, "--data", f"{CONFIRM}=kafka1"), 1, "a verification pins no host")


@takes_long
def test_impostor_is_critical_in_the_status(operator):
    operator.enroll("kafka1")
    operator.one.boot(new_tpm=True)
    operator.two.install("python3", "#!/bin/sh\nexit 127\n")  # it has no service to inspect
    (operator.folder / "passphrase").touch(0o600)
    (operator.folder / "passphrase").write_text("correct horse battery staple")
    operator.inventory.all["tls_passphrase_file"] = "passphrase"
    ended(operator.run("strongbox", "ca", "init", "-i", "cluster.py"), 0)
    message = f"critical: kafka1: {REFUSED}\n    fix: Check on the real machine's console"
    ended(operator.run("strongbox", "status", "cluster.py"), 2, message)


@pytest.mark.parametrize("pose", ["own identity", "no identity", "no Python", "anonymous"])
def test_impostor_gets_nothing(operator, pose):
    operator.enroll()
    impostor, sealed = operator.one, "etc/strongbox/host-identity.tpm2"
    if pose == "own identity":
        operator.inventory.groups["brokers"][0][1]["ssh_port"] = operator.two.port
        impostor = operator.two
    elif pose == "no identity":
        (impostor.folder / sealed).unlink()
    elif pose == "no Python":
        impostor.install("python3", "#!/bin/sh\nexit 127\n")
    else:  # it runs the program, but presents no certificate
        forget = "import ssl; ssl.SSLContext.load_cert_chain = lambda *_: None"
        impostor.install("python3", f'#!/bin/sh\nexec /usr/bin/python3 -I -c "{forget}; $3"\n')
    only = ("--limit", "kafka1")
    operator.refuses(f"kafka1: {REFUSED}", options=("--dry", *only))
    call = 'server.shell("cat >/run/secret", _stdin="secret")'
    operator.refuses(f"kafka1: {REFUSED}", options=only, code=UNLOCKED + call)
    assert not impostor.take_secret()


@pytest.mark.parametrize(
    "operation",
    [
        'server.shell("echo secret >run/secret")',
        'server.shell("echo secret >run/secret", _get_pty=True)',
        'server.shell("cat >run/secret", _stdin="secret", _sudo=False)',
        'from io import StringIO; host.put_file(StringIO("secret"), "run/secret")',
    ],
)
@takes_long
def test_commands_outside_the_tunnel_wait_for_the_proof(operator, operation):
    operator.enroll()
    only = ("--limit", "kafka1")
    operator.one.check_channel_pty_request = lambda *_: True
    ended(operator.deploy(*only, code=UNLOCKED + operation), 0)
    assert operator.one.take_secret()
    operator.one.boot(new_tpm=True)
    operator.one.commands.clear()
    operator.refuses(REFUSED, options=only, code=UNLOCKED + operation)
    assert not any("secret" in command for command in operator.one.commands)


@pytest.mark.parametrize("damage", ["empty", "two certificates", "link"])
@takes_long
def test_damaged_pin_is_refused_and_can_be_replaced(operator, damage):
    operator.enroll()
    pin, other = operator.pin.read_text(), operator.pin.with_name("kafka2.fake.test.pem")
    second = other.read_text()
    operator.pin.unlink()
    if damage == "link":
        operator.pin.symlink_to(other)
    else:
        operator.pin.write_text("" if damage == "empty" else pin + second)
    ended(operator.deploy(*printed_option(operator.refuses("is damaged, unreadable or a link"))), 0)
    assert (operator.pin.read_text(), other.read_text()) == (pin, second)


@takes_long
def test_machine_without_a_tpm_keeps_the_pin_and_is_told_the_way_out(operator):
    operator.enroll()
    pin, sealed = operator.pin.read_text(), operator.one.read("etc/strongbox/host-identity.tpm2")
    operator.one.boot()
    operator.one.tpm.close()
    way_out = "delete any pin"
    operator.refuses("could not be pinned", way_out, options=printed_option(operator.refuses()))
    assert operator.pin.read_text() == pin
    assert operator.one.read("etc/strongbox/host-identity.tpm2") == sealed
    operator.pin.unlink()
    ended(operator.deploy(), 0)


def test_agent_is_never_forwarded_to_a_pinned_host(operator):
    operator.enroll("kafka1")
    (operator.folder / "ssh_config").write_text("ForwardAgent yes\nIdentityAgent none\n")
    ended(operator.deploy(), 0)
    assert operator.one.take_secret()
    operator.inventory.all["ssh_forward_agent"] = True
    operator.refuses("no host was contacted", "kafka1: ssh_forward_agent")
    assert not operator.one.is_agent_forwarded


@takes_long
def test_single_role_enforces_and_replaces_a_pin(operator):
    operator.use_single_roles()
    operator.enroll(code=ROLE)
    operator.one.boot(new_tpm=True)
    option = printed_option(operator.refuses(f"kafka1: {REFUSED}", code=ROLE))
    ended(operator.deploy(*option, code=ROLE), 0)
    assert operator.one.take_secret()
    operator.inventory.all["ssh_forward_agent"] = True
    operator.refuses("ssh_forward_agent lends out your keys", code=ROLE)
