"""Updates the trust anchor during a deploy, and converts the CA directory of an earlier release.

Each host then gets a marker file, so that no clone can go back to the earlier release's rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import PurePosixPath

from cryptography import x509
from pyinfra import host, inventory, logger, state
from pyinfra.api.operation import operation

from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import (
    Commands,
    host_error,
    is_host_in_limit,
    once_per_run,
    report_change,
    write_file_command,
)
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls import trusted_issuers
from strongbox.roles.tls.ca_directory_authentication import reject_earlier_format
from strongbox.roles.tls.host.keystore_probe import CA_ANCHORED, CA_SIGNED
from strongbox.roles.tls.keystore_planning import (
    CertificateError,
    get_keystores_at_run_start,
    get_renewal_reference_time,
)
from strongbox.roles.tls.operations import MODE, get_shared_ca_keyring
from strongbox.roles.tls.pki import ca_passphrase, trust_anchor
from strongbox.roles.tls.pki.ca_directory import HOW_TO_CONVERT, CaDirectory
from strongbox.roles.tls.store_specs import HostCertificates


def load_ca_directory(certificates: HostCertificates) -> CaDirectory:
    settings = certificates.settings
    directory = CaDirectory.load(settings, certificates.cluster, get_renewal_reference_time())
    return replace(directory, keyring=get_shared_ca_keyring(settings))


def get_cas_trusted_by_hosts() -> list[x509.Certificate]:
    """Return the list to which each host adds its CAs, once it has accepted the manifests."""
    return once_per_run("CAs that hosts trust", list)


def reject_earlier_format_outside_limit(
    certificates: HostCertificates, all_hosts: Callable[[], Iterable[HostCertificates]]
) -> None:
    """Stop the run if a host that ``--limit`` leaves out knows of a lost anchor or manifest.

    The hosts within the limit check this for themselves, but they may all be new.
    """

    def find_problem() -> str:
        try:
            if not (directory := load_ca_directory(certificates)).read_anchor():
                for item in all_hosts():
                    if not is_host_in_limit(item.name):
                        reject_earlier_format(directory, get_keystores_at_run_start(item).stores)
        except OperatorError as error:
            return str(error)
        return ""

    if problem := once_per_run("earlier format", find_problem):
        raise CertificateError(f"{problem}. Nothing was changed on any host")


def update_trust_anchor(certificates: HostCertificates, convert: bool = True) -> None:
    """Create or update the anchor. Call this on every host, after `require_ca_dir_matches_host`.

    :param convert: False for a renewal. It runs on a schedule, where nobody would review a new
        anchor, and other clones would be refused until somebody commits it.
    """
    stores = get_keystores_at_run_start(certificates).stores.values()
    update_anchor_and_mark_host(
        name="TLS: trust anchor",
        certificates=certificates,
        recorded=any(store.ca_anchored for store in stores),
        convert=convert,
    )


@operation()
def update_anchor_and_mark_host(
    certificates: HostCertificates, recorded: bool, convert: bool = True
) -> Commands:
    """Create or update the trust anchor once per run, then record on this host that it exists.

    + recorded: whether the host already has the marker file
    + convert: whether a missing anchor may be created
    """
    has_anchor = once_per_run(
        f"trust anchor, executing: {state.is_executing}", lambda: sync_anchor(certificates, convert)
    )
    if has_anchor and state.is_executing:
        _record_issuers(certificates, may_add=convert)
    folders = [
        PurePosixPath(base).parent for base in certificates.stores if base not in certificates.pem
    ]
    if recorded or not has_anchor or not folders:
        host.noop("nothing to record about the CA directory")
        return
    report_change("record that the CA directory has a trust anchor")
    path = str(folders[0] / CA_SIGNED)
    yield write_file_command(ManagedFile(path, CA_ANCHORED, "root", certificates.owner, MODE))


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


def sync_anchor(certificates: HostCertificates, convert: bool = False) -> bool:
    """Drop what is retired or gone from the anchor, or create it; return whether it then exists.

    While pyinfra is planning, this only logs. A failure is only a warning, as a run that issues no
    certificate must work without the CA passphrase.
    """
    directory = load_ca_directory(certificates)
    try:
        if not (anchor := directory.read_anchor()):
            if convert and _can_convert(directory, certificates):
                _convert(directory)
                return True
            warning = f"{directory.cas.folder} stays without a trust anchor: {HOW_TO_CONVERT}"
            once_per_run("no trust anchor", lambda: logger.warning(warning))
            return False
        if state.is_executing and directory.update_anchor() != anchor:
            add_next_step(f"commit {anchor.path}")
    except OperatorError as error:
        logger.warning(f"the trust anchor {directory.anchor_path} was not written: {error}")
        return False
    return True


def _is_signed(directory: CaDirectory) -> bool:
    return directory.count_manifests() == len(directory.cas.generations)


def _can_convert(directory: CaDirectory, certificates: HostCertificates) -> bool:
    has_passphrase = ca_passphrase.is_passphrase_available(certificates.settings.passphrase_source)
    # A host that --limit leaves out might know that the directory was converted before.
    return all(map(is_host_in_limit, inventory.hosts)) and (_is_signed(directory) or has_passphrase)


def _convert(directory: CaDirectory) -> None:
    folder, path, is_signed = directory.cas.folder, directory.anchor_path, _is_signed(directory)
    entries = trust_anchor.list_root_and_writer_entries(folder, directory.now)
    outputs = {} if is_signed else trust_anchor.list_output_entries(folder)
    if state.is_executing:
        trusted = get_cas_trusted_by_hosts() if is_signed else ()
        directory.update_anchor(outputs, directory.authenticate(trusted=trusted))
        add_next_step(f"review and commit the new trust anchor {path}, together with {folder}")
    listed = "; ".join((entries | outputs).values())
    how = "with these signed entries" if is_signed else "taking on trust"
    logger.warning(
        f"the trust anchor {path} {'was' if state.is_executing else 'will be'} created"
        + (f", {how}: {listed}" if listed else "")
    )
