"""Writes keys, certificates and truststores to a host."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from functools import partial

from pyinfra import host, logger, state
from pyinfra.api.command import FunctionCommand, QuoteString, StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change, should_print_changes, show_diff
from strongbox.engine.commands import Command, Commands
from strongbox.engine.current_host import fail_operation, host_error
from strongbox.engine.facts import quote_shell_words
from strongbox.engine.file_commands import (
    merge_file_writes,
    set_owner_and_mode_command,
    write_file_command,
)
from strongbox.engine.file_plan import ManagedFile, PathKind
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.operator_io.change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import cluster_cas, external_ca, keystores
from strongbox.pki.cluster_cas import CaError, CaKeyring, ClusterCas
from strongbox.pki.external_ca import Chain
from strongbox.pki.keystores import StoreType
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls import ca_directory_authentication, trusted_issuers
from strongbox.roles.tls.csr import create_host_csr, sign_with_external_signer
from strongbox.roles.tls.facts import ObservedHostStores
from strongbox.roles.tls.host_keys import certify_new_host_keys
from strongbox.roles.tls.keystore_diff import (
    summarize_certificate,
    summarize_desired_certificate,
    summarize_truststore,
)
from strongbox.roles.tls.keystore_planning import HostStorePlan, get_renewal_reference_time
from strongbox.roles.tls.plan import StoreDecision
from strongbox.roles.tls.store_specs import HostCertificates

MODE = "640"  # readable by the service's group, which has no other member


@operation()
def write_key_and_trust_stores(
    certificates: HostCertificates,
    read: Callable[[], HostStorePlan],
    only_trust: bool = False,
    expects_change: bool | None = None,
    continues_if_unsigned: bool = False,
) -> Commands:
    """Write the host's keystores and truststores that differ from the desired state.

    Private keys are generated on the host, and stay there. A host without a usable certificate
    from an external CA stops here until that CA has signed.

    + read: returns the host's stores, with the action for each
    + only_trust: write only truststores, as in the first step of a CA rotation; a certificate that
    peers already reject is still replaced
    + expects_change: whether pyinfra's planning phase should report a change, when that depends on
    operations that have not run yet; None compares the files
    + continues_if_unsigned: continue even if the external CA failed to sign, as other hosts still
    need their certificates
    """
    description = "truststores" if only_trust else "keys, certificates and truststores"
    if expects_change is not None and not state.is_executing:
        yield from _report_forecast(description, expects_change=expects_change)
        return

    # 1. Find what differs.
    plan = read()
    due = _select_due_stores(plan, only_trust=only_trust)
    possible_blockers = {} if only_trust else dict(plan.decisions)
    wrong_permissions = find_wrong_store_permissions(plan.observed, certificates.get_owner)
    abandoned_keys = plan.observed.list_abandoned_keys()
    if not due and not wrong_permissions and not abandoned_keys:
        if blockers := _report_stores_awaiting_action(possible_blockers):
            raise host_error(blockers)
        host.noop(f"{description} are up to date")
        return

    # 2. Report the changes, and repair what needs no CA.
    _report_store_changes(plan.observed, due, wrong_permissions)
    yield from _repair_store_files(certificates, wrong_permissions, abandoned_keys)
    if not state.is_executing:
        yield StringCommand(":")  # the rest needs CA keys, so it is not run while planning
        return

    # 3. Have the host generate keys, certify them, and write the stores.
    cas = cluster_cas.load_cluster_cas(certificates.settings.ca_dir, certificates.cluster)
    for_own_cas, for_external_ca = _split_keystores_by_issuer(due, only_trust=only_trust)
    try:
        _authenticate_newly_trusted_cas(certificates, plan, cas)
        chains = yield from _certify_with_own_cas(certificates, for_own_cas, cas)
        if chains is None:
            return
        own = {base: decision for base, decision in due.items() if base not in for_external_ca}
        yield from merge_file_writes(_list_store_writes(certificates, own, plan.observed, chains))
        for base, planned in for_external_ca.items():
            decision = yield from _write_externally_signed_store(certificates, base, plan)
            is_tolerated = continues_if_unsigned and not decision.is_current_store_usable
            if planned.needs_external_signer and not is_tolerated:
                possible_blockers[base] = decision
    except OperatorError as error:
        raise host_error(str(error)) from None

    # 4. Stop if a store is still unusable. Only this host: the others must still write their CSRs.
    if blockers := _report_stores_awaiting_action(possible_blockers):
        yield FunctionCommand(fail_operation, (blockers,), {})


def _report_forecast(description: str, *, expects_change: bool) -> Commands:
    if expects_change:
        report_change(Change(f"write {description}", depends_on_run=True))
        yield StringCommand(":")
    else:
        host.noop(f"{description} will be up to date")


def _select_due_stores(plan: HostStorePlan, *, only_trust: bool) -> dict[str, StoreDecision]:
    """Return the decisions for the stores that get a truststore, a keystore or a CSR."""

    def is_due(decision: StoreDecision) -> bool:
        if decision.needs_immediate_reissue:
            return True
        if only_trust:
            return decision.is_truststore_outdated
        return decision.writes_truststore or decision.request

    return {base: decision for base, decision in plan.decisions.items() if is_due(decision)}


def _repair_store_files(
    certificates: HostCertificates, wrong_permissions: Sequence[str], abandoned_keys: Sequence[str]
) -> Commands:
    for base in abandoned_keys:
        report_change(f"{base}: remove the unused key that an interrupted run left")
    for path in wrong_permissions:
        group = certificates.get_owner(path)
        yield set_owner_and_mode_command(ManagedFile(path, b"", "root", group, MODE))
    for base in abandoned_keys:
        yield _build_next_key_remove_command([base])


def _split_keystores_by_issuer(
    due: Mapping[str, StoreDecision], *, only_trust: bool
) -> tuple[dict[str, StoreDecision], dict[str, StoreDecision]]:
    """Return the keystores that the cluster's own CAs certify now, and those of an external CA."""
    for_own_cas, for_external_ca = {}, {}
    for base, decision in due.items():
        # A host whose certificate is rejected needs both stores at once: Kafka does not load a
        # truststore that rejects its own certificate.
        if only_trust and not decision.needs_immediate_reissue:
            continue
        if decision.desired.external:
            for_external_ca[base] = decision
        elif decision.issue:
            for_own_cas[base] = decision
    return for_own_cas, for_external_ca


def _certify_with_own_cas(
    certificates: HostCertificates, due: Mapping[str, StoreDecision], cas: ClusterCas
) -> Generator[Command, None, dict[str, Chain] | None]:
    """Return the chain for a new key of each keystore; None if the host could not generate them.

    Commands are yielded only after a failure, to stop the host or to remove the unused keys.
    """
    keyring = get_shared_ca_keyring(certificates.settings)
    now = get_renewal_reference_time()
    try:
        return certify_new_host_keys(due, cas, keyring, now)
    except HostCallError as error:  # stops this host, as a failed write does
        yield FunctionCommand(fail_operation, (error.reason,), {})
        return None
    except OperatorError:
        yield _build_next_key_remove_command(due)
        raise


def _write_externally_signed_store(
    certificates: HostCertificates, base: str, plan: HostStorePlan
) -> Generator[Command, None, StoreDecision]:
    """Call the external signer if there is one, and write the store or its CSR.

    Returns the decision, updated with the signer's response.
    """
    decision = plan.decisions[base]
    if decision.needs_external_signer:
        decision = yield from sign_with_external_signer(certificates, base, decision)
    yield from merge_file_writes(
        _list_store_writes(certificates, {base: decision}, plan.observed, {})
    )
    yield from _write_external_keystore_or_csr(certificates, base, decision)
    return decision


def _authenticate_newly_trusted_cas(
    certificates: HostCertificates, plan: HostStorePlan, cas: ClusterCas
) -> None:
    """Authenticate the CAs that are added to truststores and chains, as the CA directory may have
    changed during the run.
    """
    for base, decision in plan.decisions.items():
        if certificates.stores[base].issuers and decision.is_truststore_outdated:
            trusted_issuers.require_listed(
                certificates, base, decision.desired.trusted, decision.observed.trusted
            )
    gained = [
        ca
        for base, decision in plan.decisions.items()
        for ca in decision.desired.trusted
        if ca not in decision.observed.trusted and not certificates.stores[base].issuers
    ]
    chains = {
        chain
        for item in plan.decisions.values()
        if item.issue
        for chain in item.desired.chains.values()
    }
    if not gained and not chains:
        return
    # The external roots are covered by the trust anchor, which is checked below.
    known_cas = (
        *cas.all_certificates(),
        *external_ca.read_external_roots(cas.folder, get_renewal_reference_time()),
    )
    if chains - {ca.chain for ca in cas.all_generations()} or any(
        ca not in known_cas or ca in cas.retired_certificates() for ca in gained
    ):
        raise CaError(
            f"{cas.folder} changed during the run: find out who changed this CA directory "
            "(git status), then run again"
        )
    ca_directory_authentication.authenticate_host_cas(
        certificates, plan.observed.stores, cas, get_renewal_reference_time()
    )


def get_shared_ca_keyring(settings: TlsSettings) -> CaKeyring:
    """Return the run's shared CA keyring, so that each CA key is opened at most once."""
    return once_per_run("keyring", lambda: CaKeyring.from_settings(settings))


def find_wrong_store_permissions(
    observed: ObservedHostStores, owner: str | Callable[[str], str]
) -> list[str]:
    """Return the paths of the store files whose owner, group or mode is wrong.

    Anything but a regular file is refused: changing a symlink's mode would change that of its
    target.

    :param owner: the files' group, or a function that returns it for a path.
    """
    paths = []
    for path, file in observed.files.items():
        if file.kind is not PathKind.FILE:
            raise host_error(
                f"{path} is a {file.kind.value}, but must be a regular file with a key or "
                "truststore: inspect it and move it away by hand, then run again"
            )
        group = owner if isinstance(owner, str) else owner(path)
        if (file.owner, file.group, file.mode) != ("root", group, MODE):
            paths.append(path)
    return paths


def _report_store_changes(
    observed: ObservedHostStores, due: Mapping[str, StoreDecision], wrong_permissions: Sequence[str]
) -> None:
    for path in wrong_permissions:
        item = observed.files[path]
        report_change(f"{path}: {item.owner}:{item.group} {item.mode} -> mode {MODE}")
    for base, decision in due.items():
        how = (
            ", to be signed by the external CA"
            if decision.request or decision.needs_external_signer
            else ""
        )
        report_change(f"{base}: {decision}{how}")
        if not (state.config.DIFF and should_print_changes()):
            continue
        if decision.issue and not decision.needs_external_signer:
            old = (
                summarize_certificate(decision.current_certificate)
                if decision.current_certificate
                else []
            )
            signed = decision.signed
            new = (
                summarize_certificate(signed[0])
                if signed
                else summarize_desired_certificate(decision.desired, get_renewal_reference_time())
            )
            show_diff(base, old, new)
        if decision.is_truststore_outdated:
            store = decision.observed
            damaged = store.truststore and not store.trusted
            old = ["unreadable"] if damaged else summarize_truststore(store.trusted)
            show_diff(f"{base}-trust", old, summarize_truststore(decision.desired.trusted))


def _list_store_writes(
    certificates: HostCertificates,
    due: Mapping[str, StoreDecision],
    observed: ObservedHostStores,
    chains: Mapping[str, Chain],
) -> Iterator[tuple[str, StringCommand]]:
    """Yield the path and command for each store's missing PKCS#12 password file, its truststore if
    that is outdated, and its keystore if it has a new chain.
    """
    write = partial(_build_store_write_command, certificates)
    for base, decision in due.items():
        paths, convert = certificates.get_store_paths(base), None
        is_password_new = bool(paths.password) and paths.password not in observed.files
        if paths.password:
            convert = partial(
                keystores.truststore_import_command, certificates.java, paths.password
            )
            if is_password_new:
                password = keystores.generate_store_password().encode()
                yield paths.password, write(paths.password, password)
        if decision.is_truststore_outdated or is_password_new:
            content = keystores.encode_truststore_for_upload(
                certificates.get_store_type(base), decision.desired.trusted
            )
            yield paths.truststore, write(paths.truststore, content, convert)
        if base in chains:
            yield paths.keystore, _install_next_key_command(certificates, base, chains[base])


def _write_external_keystore_or_csr(
    certificates: HostCertificates, base: str, decision: StoreDecision
) -> Commands:
    """Yield the commands that install an external CA's certificate, or create a CSR for it."""
    desired, spec = decision.desired, decision.desired.spec
    if desired.external and decision.request:  # the CSR is signed manually
        make_key = not decision.observed.key_awaiting_cert_sha256
        trust_dir = certificates.settings.trust_dir
        yield from create_host_csr(base, spec, desired.external, make_key, trust_dir)
    elif decision.signed:
        key = keystores.key_awaiting_cert_path(base)
        yield _build_keystore_write_command(certificates, base, key, decision.signed)
        yield StringCommand("rm -f", QuoteString(key))


def _install_next_key_command(
    certificates: HostCertificates, base: str, chain: Chain
) -> StringCommand:
    """Return the command that writes a keystore for `keystores.next_key_path`, and removes that
    file even if it fails.
    """
    write = _build_keystore_write_command(certificates, base, keystores.next_key_path(base), chain)
    remove = QuoteString(_build_next_key_remove_command([base]))
    return StringCommand("trap", remove, "EXIT &&", write, **write.connector_arguments)


def _build_next_key_remove_command(bases: Iterable[str]) -> StringCommand:
    return StringCommand("rm -f", *quote_shell_words([*map(keystores.next_key_path, bases)]))


def _build_keystore_write_command(
    certificates: HostCertificates, base: str, key: str, chain: Chain
) -> StringCommand:
    """Return the command that joins a key that the host generated with its chain."""
    paths = certificates.get_store_paths(base)
    convert = partial(keystores.assemble_keystore_command, paths.password, key)
    content = keystores.encode_pem_certificates(chain)
    return _build_store_write_command(certificates, paths.keystore, content, convert)


def _build_store_write_command(
    certificates: HostCertificates,
    path: str,
    content: bytes,
    convert: Callable[[str, str], Sequence[str]] | None = None,
) -> StringCommand:
    """Return the command that writes a secret store file on the host.

    :param convert: returns the command line that turns the uploaded file into the store.
    """
    file = ManagedFile(path, content, "root", certificates.get_owner(path), MODE, secret=True)
    return write_file_command(file, convert)


def _report_stores_awaiting_action(waits: Mapping[str, StoreDecision]) -> str:
    """Return one error message for the unusable keystores that wait for the operator, such as for
    an external CA's signature.

    Keystores that wait but still work only get a warning, and become one of the run's next steps.
    """
    messages = {
        f"{base}: {item.waits}": item.is_current_store_usable
        for base, item in waits.items()
        if item.waits
    }
    for text, usable in messages.items():
        if usable and state.is_executing:
            add_next_step(f"{host.name}: {text}")
        elif usable:
            host.log(text, logger.warning)
    return "\n".join(text for text, usable in messages.items() if not usable)


def remove_obsolete_store_files(old: Mapping[str, StoreType], unused: Sequence[str]) -> Commands:
    """Yield the commands that remove unused keystores and truststores, and those in the wrong
    format.

    :param old: the format to keep (PEM or PKCS#12), by keystore path without suffix.
    :param unused: the paths, without suffix, to remove in every format.
    """
    if not old and not unused:
        host.noop("there are no unused stores")
        return
    for base, kind in old.items():
        report_change(f"{base}: remove the files that are not {kind}")
    for base in unused:
        report_change(f"{base}: remove the key and truststore, which nothing uses")
    for base, kind in old.items():
        yield _build_store_remove_command(base, [other for other in StoreType if other is not kind])
    for base in unused:
        new_keys = keystores.key_awaiting_cert_path(base), keystores.next_key_path(base)
        yield _build_store_remove_command(base, StoreType, *new_keys)


def _build_store_remove_command(base: str, kinds: Iterable[StoreType], *more: str) -> StringCommand:
    files = [path for kind in kinds for path in keystores.build_store_paths(base, kind).all_paths()]
    return StringCommand("rm -f", *quote_shell_words([*files, *more]))
