"""The lab's command line: ``python -m lab --help``."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial, update_wrapper
from typing import Any

import click
from rich.console import Console
from rich.table import Table

from lab import fetch, image, lifecycle, network, prerequisites
from lab.consoles import format_fingerprint_option
from lab.describe import describe
from lab.dist.__main__ import KAFKA_3, KAFKA_4
from lab.host_logs import LogSource, save_host_logs
from lab.load import list_acl_removal_arguments
from lab.state import (
    ADMIN,
    INVENTORY,
    MAX_DATA_DISKS,
    PROJECT,
    READER,
    USER,
    WRITER,
    Host,
    Lab,
    LabError,
    current,
    environment,
)
from lab.summary import summarize
from strongbox.compliance.crypto_assets import KeyKind
from strongbox.custody import age_identity
from strongbox.operator_io import atomic_write
from strongbox.operator_io.progress import SWITCH, is_progress_shown, pause_progress, start_progress
from strongbox.pki import issued_client_certs, keystores

_BEGAN = time.monotonic()
_STRONGBOX = (sys.executable, "-m", "strongbox")
_PYINFRA = (sys.executable, "-m", "pyinfra", "-y", INVENTORY)


def say(message: str) -> None:
    click.echo(f"[{time.monotonic() - _BEGAN:5.1f} s] {message}", err=True)


def within(lab: Lab, command: Sequence[str]) -> list[str]:
    """Return the command wrapped to run in the lab's network, where the host names resolve."""
    if not network.exists(lab):
        raise lab.not_up()
    return [*network.inside_with_names(lab), *command]


class Group(click.Group):
    def invoke(self, context: click.Context) -> object:
        start_progress()
        try:
            return super().invoke(context)
        except LabError as error:
            raise click.ClickException(str(error)) from None


@click.group(cls=Group, context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--name", default=None, help="Which lab (STRONGBOX_LAB; default 'lab').")
@click.pass_context
def main(context: click.Context, name: str | None) -> None:
    """Local hosts to provision, with real systemd and sshd in an isolated network.

    \b
      python -m lab run            all that `make lab` does
      python -m lab info           hosts, listeners and client bundles
      python -m lab ssh kafka1     a shell on a host
      python -m lab exec -- CMD    a command in the lab's network
      python -m lab down           removes hosts, network and files
    """
    if os.geteuid() != 0:
        raise click.ClickException("the lab creates network namespaces and containers: run as root")
    if name is not None:
        os.environ["STRONGBOX_LAB"] = name
    context.obj = current()


SIZE = [
    click.Option(
        ["--hosts"], type=click.Choice(lifecycle.HOST_COUNTS),
        help="1 or 3 hosts with a broker and a KRaft controller each, or the default 6 with"
        " ZooKeeper.",
    ),
    click.Option(
        ["--zookeepers"], type=int,
        help="Number of ZooKeeper hosts; 3 unless there are controllers or shared hosts.",
    ),
    click.Option(["--controllers"], default=0, help="Number of KRaft controller hosts."),
    click.Option(["--brokers"], type=int, help="Number of brokers; 3 by default."),
    click.Option(
        ["--shared-zookeepers"], default=0,
        help="That many brokers' hosts also run the ZooKeeper server with their number, unless"
        " --zookeepers gives it a host of its own.",
    ),
    click.Option(["--shared-controllers"], default=0, help="The same for KRaft controllers."),
    click.Option(["--workers"], default=0, help="Number of Kafka Connect workers."),
    click.Option(["--shared-workers"], default=0, help="As --shared-zookeepers, for workers."),
    click.Option(
        ["--driver"], type=click.Choice(list(lifecycle.DRIVERS)),
        help="What runs the hosts: uml (a kernel and disks of their own) or nspawn (containers,"
        " faster). A lab keeps its driver; a new one's is STRONGBOX_LAB_DRIVER, or uml.",
    ),
    click.Option(
        ["--data-disks"], type=int,
        help=f"Disks of each broker beside its main one, up to {MAX_DATA_DISKS}.",
    ),
    click.Option(
        ["--debian"], type=click.Choice(list(image.SUITES)),
        help=f"Release of new hosts; a new lab's is {image.RELEASE}, or 12.",
    ),
    click.Option(
        ["--corporate"], is_flag=True,
        help="Configure a new lab's hosts as a company does: recorded sudo sessions, a noisy login,"
        " noexec /tmp, umask 077, a German locale and more.",
    ),
    click.Option(
        ["--two-networks"], is_flag=True,
        help="Give a new lab's hosts a second address, 10.78.0.N, which only this machine reaches.",
    ),
    click.Option(
        ["--ipv6"], is_flag=True,
        help="Give a new lab's hosts only IPv6 addresses, fd77::N in place of 10.77.0.N.",
    ),
]  # fmt: skip


@main.command(params=[*SIZE])
@click.pass_obj
def up(lab: Lab, /, **size: Any) -> None:
    """Start exactly these hosts, and remove any others."""
    lifecycle.up(lab, partial(lifecycle.plan, lab, **size), say)


@main.command()
@click.option("--purge", is_flag=True, help="Also remove the hosts' image.")
@click.pass_obj
def down(lab: Lab, purge: bool) -> None:
    """Remove the hosts, their network and their files."""
    lifecycle.down(lab, say)
    if purge:
        image.purge(lab.images, say)
    say(f"lab {lab.name!r} is gone")


@main.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.pass_obj
def info(lab: Lab, as_json: bool) -> None:
    """List hosts, disks, listeners and client bundles."""
    facts = describe(lab, lifecycle.driver(lab))
    if as_json:
        click.echo(json.dumps(facts, indent=2))
        return
    _show(lab, facts)


def _show(lab: Lab, facts: dict[str, Any]) -> None:
    if not facts["hosts"]:
        raise lab.not_up()
    console = Console(highlight=False)
    console.print(f"driver     {facts['driver']['name']}")
    console.print(f"pace       {facts['pace']:g}")
    table = Table("host", "address", "role", "state", "disks", box=None, pad_edge=False)
    for host in facts["hosts"]:
        state = "running" if host["running"] else "[red]down[/red]"
        disks = " ".join(disk["name"] for disk in host["disks"])
        table.add_row(host["fqdn"], host["address"], " ".join(host["groups"]), state, disks)
    console.print(table)
    for name, servers in facts["listeners"].items():
        console.print(f"{name:10} {servers}", soft_wrap=True)
    for name, client in facts["clients"].items():
        note = "" if client["exists"] else "  (not issued yet)"
        console.print(f"{name:10} {client['folder']}{note}", soft_wrap=True)


@main.command(name="exec", context_settings={"ignore_unknown_options": True})
@click.argument("command", nargs=-1, type=click.UNPROCESSED, required=True)
@click.pass_obj
def execute(lab: Lab, command: tuple[str, ...]) -> None:
    """Run a command in the lab's network, where the host names resolve."""
    arguments = within(lab, command)
    os.execvp(arguments[0], arguments)


def ssh_command(lab: Lab, host: str, *command: str, user: str = "") -> list[str]:
    """Return the ssh command for a host; in a corporate lab, by default as the exempt account."""
    address = lab.host(host).address
    user = user or (ADMIN if lab.is_corporate else USER)
    if not network.exists(lab):
        raise lab.not_up()
    return [*network.inside(lab), *network.ssh(lab, lab.key, f"{user}@{address}", *command)]


@main.command(context_settings={"ignore_unknown_options": True})
@click.argument("host")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_obj
def ssh(lab: Lab, host: str, command: tuple[str, ...]) -> None:
    """A shell, or one command, on a host. HOST may be USER@HOST.

    The default user is the one that deploys connect as, or in a corporate lab labadmin, whose
    sessions are not recorded.
    """
    user, _, host = host.rpartition("@")
    arguments = ssh_command(lab, host, *command, user=user)
    os.execvp(arguments[0], arguments)


def of_host(work: Callable[..., None]) -> Callable[..., None]:
    """Give a command the argument HOST, and hold the lab's lock while it runs."""

    def command(lab: Lab, /, host: str, **options: Any) -> None:
        found = lab.host(host)
        with lab.lock(say):
            work(lab, found, **options)

    return click.argument("host")(click.pass_obj(update_wrapper(command, work)))


@main.command()
@of_host
def stop(lab: Lab, host: Host) -> None:
    """Shut a host down cleanly."""
    lifecycle.driver(lab).stop(host)


@main.command()
@of_host
def start(lab: Lab, host: Host) -> None:
    """Start a stopped host and wait for SSH."""
    lifecycle.start(lab, host, say)


@main.command()
@of_host
@click.option("--shuffle-disks", is_flag=True, help="Change each disk's device name.")
def reboot(lab: Lab, host: Host, shuffle_disks: bool) -> None:
    """Reboot a host and wait for SSH."""
    lifecycle.driver(lab).stop(host)
    lifecycle.start(lab, host, say, shuffle_disks=shuffle_disks)


@main.command()
@of_host
def cut(lab: Lab, host: Host) -> None:
    """Cut a host's power. Its disks keep what had been written to them."""
    lifecycle.driver(lab).cut(host)


@main.command()
@of_host
@click.argument("disk")
def unplug(lab: Lab, host: Host, disk: str) -> None:
    """Detach an unused disk from a running host."""
    lifecycle.driver(lab).unplug(host, lab.disk(host, disk))


@main.command()
@of_host
@click.argument("disk")
def plug(lab: Lab, host: Host, disk: str) -> None:
    """Attach a disk to a running host again."""
    lifecycle.driver(lab).plug(host, lab.disk(host, disk))


@main.command()
@click.argument("host")
@click.pass_obj
def pid(lab: Lab, host: str) -> None:
    """Print the PID, on this machine, of the host's init process."""
    click.echo(lifecycle.driver(lab).init_pid(lab.host(host)))


@main.command()
@click.argument("host")
@click.pass_obj
def console(lab: Lab, host: str) -> None:
    """Print a host's console: its boot log, and the fingerprint that an unlock asks for."""
    output = lifecycle.driver(lab).console(lab.host(host))
    if not output.exists():
        raise LabError(f"{host} was never started: python -m lab start {host}")
    click.echo(output.read_bytes().replace(b"\r", b""), nl=False)


@main.command(name="prerequisites")
def install_prerequisites() -> None:
    """Install the missing Debian packages that the lab needs."""
    prerequisites.main()


@main.command(params=[*SIZE])
@click.option("--messages", default=1000, show_default=True, help="Number of test messages.")
@click.option(
    "--verify/--no-verify", default=True,
    help="Send an encrypted message, set cryptoperiods, run all checks and print a summary.",
)  # fmt: skip
@click.pass_obj
def run(lab: Lab, /, messages: int, verify: bool, **size: Any) -> None:
    """Start the hosts, provision them, send messages and run the checks. A second run changes
    nothing.
    """
    try:
        _run(lab, messages, verify, size)
    except LabError:
        _save_logs(lab)
        raise


def _save_logs(lab: Lab) -> None:
    if network.exists(lab):
        driver = lifecycle.driver(lab)
        hosts = [
            LogSource(it.name, ssh_command(lab, it.name), driver.console(it)) for it in lab.hosts()
        ]
        save_host_logs(lab, hosts, say)


def _run(lab: Lab, messages: int, verify: bool, size: dict[str, Any]) -> None:
    lifecycle.up(lab, partial(lifecycle.plan, lab, **size), say)
    fetch.kafka(lab.archives, say, KAFKA_3 if lab.has_zookeeper else KAFKA_4)
    if not lab.identity.exists():
        age_identity.create_age_identity(lab.identity)
    is_new = not lab.ca_dir.exists()
    _step("creating the CAs and the operator's age identity, unless they exist",
          *_STRONGBOX, "ca", "init", "-i", INVENTORY, quiet=True)  # fmt: skip
    if not is_new and any(_is_closed(lab, host) for host in lab.hosts() if lab.disks(host)):
        consoles = {host.name: lifecycle.driver(lab).console(host) for host in lab.hosts()}
        fingerprints = format_fingerprint_option(consoles)
        _step("unlocking the volumes", *_PYINFRA, "deploys/unlock.py", *fingerprints)
    _step("provisioning", *_PYINFRA, "deploys/site.py")
    _issue_bundle(lab, "admin", "--operator")
    _issue_bundle(lab, "demo")
    sent = json.loads(_step(
        f"sending {messages} messages through the CLIENT listener",
        *within(lab, [
            sys.executable, "-m", "lab.load", "--messages", str(messages),
            "--admin", str(lab.clients / "admin/librdkafka.properties"),
            "--client", str(lab.clients / "demo/librdkafka.properties"),
            "--replicas", str(lab.replicas),
        ]),
        quiet=True,
    ))  # fmt: skip
    say(
        f"{sent['received']} messages received, none lost or duplicated, "
        f"median latency {sent['latency_p50_ms']:.0f} ms"
    )
    _remove_acls(lab, "hello")
    say("the cluster is running")
    shown = _demonstrate(lab, sent["received"]) if verify else []
    _show(lab, describe(lab, lifecycle.driver(lab)))
    click.echo(
        "\nTry, after `. .venv/bin/activate`:\n"
        "  python -m lab ssh kafka1 sudo kafka-cli topics --list\n"
        "  python -m lab exec -- python -m lab.load --messages 1000 \\\n"
        f"      --admin {lab.clients.relative_to(PROJECT)}/admin/librdkafka.properties \\\n"
        f"      --client {lab.clients.relative_to(PROJECT)}/demo/librdkafka.properties\n"
        "  strongbox run site -i inventories/lab.py --dry --diff\n"
        "  strongbox drift -i inventories/lab.py site"
    )
    if shown:
        click.echo("\n  ".join(["\nThis lab has shown:", *shown]))


def _remove_acls(lab: Lab, topic: str) -> None:
    """Remove the undeclared ACLs that `lab.load.prepare` has created for a topic and its group."""
    broker = next(host.name for host in lab.hosts() if "brokers" in host.groups)
    script = " ".join(["sudo", "kafka-cli", *list_acl_removal_arguments(topic)])
    _step(f"removing the ACLs for {topic}", *ssh_command(lab, broker, script), quiet=True)


def _demonstrate(lab: Lab, messages: int) -> list[str]:
    """Send an encrypted message, set cryptoperiods and run all checks. Return the summary."""
    for name in (WRITER, READER):  # a reader's bundle has the writer's public key
        _issue_bundle(lab, name)
    command = within(lab, [sys.executable, "-m", "lab.encrypted_message"])
    stored_bytes = int(_step("sending an end-to-end encrypted message", *command, quiet=True))
    _remove_acls(lab, "encrypted-demo")
    say("applying the declared ACLs (deploys/access.py)")
    # If an ACL was added by hand, this stops and says why, and the checks report it.
    _run_visibly(*_PYINFRA, "deploys/access.py")
    if not lab.key_policy.exists():
        write_key_policy(lab)
    say("running all checks (deploys/verify.py)")
    earlier = lab.list_reports()
    _run_visibly(*_PYINFRA, "deploys/verify.py")
    if (reports := lab.list_reports()) == earlier:
        raise LabError("deploys/verify.py wrote no report, see above")
    say("the report is written")
    report = json.loads((reports[-1] / "report.json").read_text())
    page = reports[-1].relative_to(PROJECT) / "report.html"
    return [*summarize(lab, report, messages, stored_bytes), f"Report      {page}"]


def write_key_policy(lab: Lab) -> None:
    """Give each kind of key with a known age a cryptoperiod."""
    created = datetime.fromtimestamp(lab.identity.stat().st_mtime, UTC).date()
    # Passwords and SSH keys have no recorded date, so their age would be unknown.
    kinds = [kind for kind in KeyKind if kind not in (KeyKind.PASSWORD, KeyKind.SSH)]
    policy = {
        "evidence_cryptoperiod_days": dict.fromkeys(kinds, 365) | {KeyKind.CA: 1825},
        "evidence_key_dates": {lab.recipient: str(created)},  # age keys carry no date
    }
    atomic_write.write_atomically(lab.key_policy, json.dumps(policy, indent=1).encode())


def _issue_bundle(lab: Lab, name: str, *options: str) -> None:
    is_issued = (lab.clients / name).is_dir()
    if is_issued and _is_newest(lab, name, operator="--operator" in options):
        return
    command = "renew" if is_issued else "issue"
    _step(f"issuing the client certificate for {name}", *_STRONGBOX, "clients", command,
          "-i", INVENTORY, name, "--out", str(lab.clients), *options, quiet=True)  # fmt: skip


def _is_newest(lab: Lab, name: str, operator: bool) -> bool:
    """Return whether the lab's bundle has the client's newest certificate."""
    who = issued_client_certs.format_client_principal(name, operator)
    issued = {
        item.principal: item
        for item in issued_client_certs.load_issued_cert_records(lab.ca_dir / "lab")
    }
    if who not in issued:
        return True  # forgotten on purpose
    newest = issued[who].certificate
    return newest in keystores.parse_pem_certificates(
        (lab.clients / name / "keystore.pem").read_bytes()
    )


def _is_closed(lab: Lab, host: Host) -> bool:
    """Return whether the host has volumes that are locked after a reboot."""
    script = "! test -e /etc/strongbox/volumes || mountpoint -q /srv/strongbox || echo closed"
    output = network.run(*ssh_command(lab, host.name, script), check=False)
    return output.stdout.strip() == "closed"


def _run_visibly(*command: str) -> subprocess.CompletedProcess[str]:
    """Run a deploy. On a terminal, its own progress line takes the place of the lab's."""
    variables = environment() | ({SWITCH: "on"} if is_progress_shown() else {})
    with pause_progress():
        return subprocess.run(command, cwd=PROJECT, env=variables, text=True, check=False)


def _step(what: str, *command: str, quiet: bool = False) -> str:
    """Run one step of `run`, and raise `LabError` if it fails.

    :param quiet: return the output, and print it only after a failure.
    """
    say(what)
    if quiet:
        result = subprocess.run(
            command, cwd=PROJECT, env=environment(), capture_output=True, text=True, check=False
        )
    else:
        result = _run_visibly(*command)
    if result.returncode != 0:
        if quiet:
            click.echo(result.stdout + result.stderr, err=True, nl=False)
        raise LabError(f"{what}: failed with exit code {result.returncode}, see above")
    return result.stdout


if __name__ == "__main__":
    main()
