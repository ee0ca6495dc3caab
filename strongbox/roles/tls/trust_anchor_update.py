"""Updates the trust anchor during a deploy.

Each host then gets a marker file, so that no clone can go back to a directory without an anchor.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import PurePosixPath

from pyinfra import host, logger, state
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.file_commands import write_file_command
from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import anchor_conversions
from strongbox.pki.ca_directory import CaDirectory
from strongbox.roles.tls import trusted_issuers
from strongbox.roles.tls.ca_directory_authentication import reject_outdated_conversion
from strongbox.roles.tls.host.keystore_probe import CA_SIGNED
from strongbox.roles.tls.keystore_planning import (
    CertificateError,
    get_keystores_at_run_start,
    get_renewal_reference_time,
)
from strongbox.roles.tls.operations import MODE, get_shared_ca_keyring
from strongbox.roles.tls.store_specs import HostCertificates


def load_ca_directory(certificates: HostCertificates) -> CaDirectory:
    settings = certificates.settings
    directory = CaDirectory.load(settings, certificates.cluster, get_renewal_reference_time())
    return replace(directory, keyring=get_shared_ca_keyring(settings))


def reject_outdated_conversion_outside_limit(
    certificates: HostCertificates, all_hosts: Callable[[], Iterable[HostCertificates]]
) -> None:
    """Stop the run if a host that ``--limit`` leaves out has seen a later CA directory.

    The hosts within the limit check this for themselves, but they may all be new.
    """
    anchor = trusted_issuers.locate_anchor(certificates)

    def find_problem() -> str:
        conversions, unreadable = anchor_conversions.read_conversions(anchor), ""
        if not conversions.lines:
            return ""
        for member in sorted(all_hosts(), key=lambda member: not is_host_in_limit(member.name)):
            try:
                stores = get_keystores_at_run_start(member).stores
            except (OperatorError, PyinfraError) as error:
                unreadable = "" if is_host_in_limit(member.name) else str(error)
                continue
            if any(store.ca_marker in conversions.markers for store in stores.values()):
                return ""  # an earlier run has compared this conversion with all hosts
            try:
                reject_outdated_conversion(anchor, member.name, stores)
            except OperatorError as error:
                return str(error)
        return unreadable

    if problem := once_per_run("outdated conversion", find_problem):
        raise CertificateError(f"{problem}. Nothing was changed on any host")


def update_trust_anchor(certificates: HostCertificates, may_add_issuers: bool = True) -> None:
    """Update the anchor. Call this on every host, after `require_ca_dir_matches_host`.

    :param may_add_issuers: False for a renewal. It runs on a schedule, where nobody would review
        what it takes on trust.
    """
    anchor = trusted_issuers.locate_anchor(certificates)
    markers = anchor_conversions.read_conversions(anchor).markers
    stores = get_keystores_at_run_start(certificates).stores.values()
    is_marked = any(store.ca_marker in markers for store in stores)
    update_anchor_and_mark_host(
        name="TLS: trust anchor",
        certificates=certificates,
        marker="" if is_marked else markers[0],
        may_add_issuers=may_add_issuers,
    )


@operation()
def update_anchor_and_mark_host(
    certificates: HostCertificates, marker: str, may_add_issuers: bool
) -> Commands:
    """Update the trust anchor once per run, then record on this host that it exists.

    + marker: the text of the marker file; empty if the host has it
    + may_add_issuers: whether the CAs of a new ``issuers`` file are listed
    """
    if state.is_executing and once_per_run("trust anchor", lambda: sync_anchor(certificates)):
        _record_issuers(certificates, may_add=may_add_issuers)
    folders = [
        PurePosixPath(base).parent for base in certificates.stores if base not in certificates.pem
    ]
    if not marker or not folders:
        host.noop("nothing to record about the CA directory")
        return
    report_change("record that the CA directory has a trust anchor")
    path = str(folders[0] / CA_SIGNED)
    yield write_file_command(ManagedFile(path, marker.encode(), "root", certificates.owner, MODE))


def _record_issuers(certificates: HostCertificates, may_add: bool) -> None:
    """List the CAs of an ``issuers`` file at its first use, and later drop those that it loses."""
    anchor = trusted_issuers.locate_anchor(certificates)
    observed, now = get_keystores_at_run_start(certificates).stores, get_renewal_reference_time()
    for base, store in certificates.stores.items():
        if not store.issuers:
            continue
        try:
            cas = trusted_issuers.read_issuers_in_use(store.issuers, now)
            trusted_issuers.require_listed(certificates, base, cas, observed[base].trusted)
            listed = trusted_issuers.read_listed(anchor, store.issuers)
            entries = trusted_issuers.describe_issuers(store.issuers, cas)
            if listed == entries.keys() or not (listed or may_add):
                continue
            trusted_issuers.write_listed(anchor, store.issuers, entries)
        except OperatorError as error:
            raise host_error(str(error)) from None
        if not listed:
            logger.warning(f"{anchor} now lists, taking on trust: {'; '.join(entries.values())}")
        add_next_step(f"commit {anchor}")


def sync_anchor(certificates: HostCertificates) -> bool:
    """Drop what is retired or gone from the anchor, and return whether that worked.

    A failure is only a warning, as the anchor stays valid.
    """
    directory = load_ca_directory(certificates)
    try:
        anchor = directory.authenticate()
        if directory.update_anchor() != anchor:
            add_next_step(f"commit {anchor.path}")
    except OperatorError as error:
        logger.warning(f"the trust anchor {directory.anchor_path} was not written: {error}")
        return False
    return True
