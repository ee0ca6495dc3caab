"""``strongbox schedule``: sets up the timer that renews the hosts' certificates."""

from __future__ import annotations

import os
import pwd
import shutil
from pathlib import Path

import click

from strongbox.cli.command_group import CliError
from strongbox.cli.common import inventory_option, load_cluster_for_cli
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import WRONG_FOLDER_HINT
from strongbox.operator_io.git import find_work_tree
from strongbox.operator_io.secret_source import Secret
from strongbox.operator_io.text import escape_unprintable
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import (
    CaKeyring,
    CertificateAuthority,
    RotationStage,
    load_cluster_cas,
)
from strongbox.workflows.renewal_timer import RenewalJob, RenewalTimer

_SYSTEMD = Path("/run/systemd/system")
# They select programs and accounts, and are no secrets.
_KEPT_VARIABLES = ("PATH", "AWS_PROFILE", "AWS_REGION", "AWS_DEFAULT_REGION")


@click.command()
@inventory_option
@click.option(
    "--pull",
    is_flag=True,
    help="Run `git pull` before each renewal. Whoever can push to the branch can then use the CAs.",
)
@click.option(
    "--prometheus",
    metavar="FILE",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Also write the metrics of `strongbox certs` to FILE.",
)
@click.option("--remove", is_flag=True, help="Remove the timer.")
@click.option("--check", is_flag=True, help="Only test that the CA keys open, as the timer does.")
def schedule(
    inventory: str, pull: bool, prometheus: Path | None, remove: bool, check: bool
) -> None:
    """Renew the hosts' certificates daily, with a systemd timer.

    Installs the timer on this machine with sudo, and runs it once as a test. It works in this
    folder, as you: it renews what is due, tests the CA keys, and checks all expiry dates. A failure
    is mailed to you, and shown on terminals and by `strongbox status`. Run the command again after
    the folder has moved or the CA passphrase has changed. See `strongbox help certificates`.

    \b
    Example:
      strongbox schedule
    """
    if remove + check + bool(pull or prometheus) > 1:
        raise click.UsageError("--remove and --check take no other option than -i")
    cluster = load_cluster_for_cli(inventory)
    timer = RenewalTimer(cluster.name)
    if check:
        _open_ca_keys(cluster)
        click.echo("the CA keys can sign")
    elif remove:
        if not timer.is_installed:
            raise CliError(f"this machine has no {timer.name}.timer: run this where it was set up")
        timer.remove()
        click.echo(f"removed {timer.name}.timer")
    else:
        _set_up(cluster, timer, _describe_job(inventory, pull, prometheus))


def _describe_job(inventory: str, pull: bool, prometheus: Path | None) -> RenewalJob:
    folder = Path.cwd()
    if not (folder / "config.py").is_file():
        raise CliError(WRONG_FOLDER_HINT)
    if not _SYSTEMD.is_dir():
        raise CliError(
            "this machine does not run systemd: use one that does and stays on, or a CI pipeline "
            "(`strongbox help ci`)"
        )
    if os.geteuid() == 0 and folder.stat().st_uid != 0:
        raise CliError(
            "the timer would run another account's folder as root: run this as the folder's "
            "owner, without sudo"
        )
    if pull and not find_work_tree(folder):
        raise CliError("this folder is not in Git: leave out --pull")
    return RenewalJob(
        folder=folder,
        inventory=inventory,
        user=pwd.getpwuid(os.geteuid()).pw_name,
        variables={name: os.environ[name] for name in _KEPT_VARIABLES if name in os.environ},
        pulls=pull,
        metrics_file=str(prometheus or ""),
    )


def _set_up(cluster: Cluster, timer: RenewalTimer, job: RenewalJob) -> None:
    cas = load_cluster_cas(cluster.any_host.tls.ca_dir, cluster.name)
    if any(map(cas.is_rotating, cas.generations)):
        raise CliError(
            "a CA rotation is unfinished, and the timer would switch to the new CA: finish it "
            "first (`strongbox help certificate-rotation`)"
        )
    timer.install(job, _read_passphrase_to_seal(cluster))
    click.echo(f"installed {timer.name}.timer for {job.folder}, as {job.user}; testing it")
    if output := timer.run_now():
        click.echo("\n".join(map(escape_unprintable, output.splitlines())), err=True)
        raise CliError(
            "the timer is installed, but its test has failed: fix the cause above, and run this "
            "again. The timer has no terminal, SSH agent or variables of your session"
        )
    click.echo("the test has passed: due certificates are now renewed daily")
    if not shutil.which("mail"):
        click.echo(
            "warning: this machine has no `mail` command, so only its terminals, its journal and "
            "`strongbox status` show a failure",
            err=True,
        )


def _read_passphrase_to_seal(cluster: Cluster) -> Secret | None:
    """Return the tested passphrase, unless the timer needs none or can read its file."""
    keyring = _open_ca_keys(cluster)
    has_key_file = any(not ca.reference for ca in _list_issuing_cas(cluster))
    if not has_key_file or cluster.any_host.tls.passphrase_source.file:
        return None
    return keyring.get_passphrase()


def _open_ca_keys(cluster: Cluster) -> CaKeyring:
    """A renewal opens them only if a certificate is due, which would show a fault months late."""
    keyring = CaKeyring.from_settings(cluster.any_host.tls)
    for ca in _list_issuing_cas(cluster):
        keyring.get_private_key(ca)
    return keyring


def _list_issuing_cas(cluster: Cluster) -> list[CertificateAuthority]:
    tls = cluster.any_host.tls
    names = [CaName.CLUSTER]
    if tls.client_issuer == "own":
        names.append(CaName.CLIENTS)
    if cluster.zookeepers:
        names.append(CaName.ZOOKEEPER)
    cas = load_cluster_cas(tls.ca_dir, cluster.name)
    return [cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING) for name in names]
