"""Writes keys, certificates and truststores to a host."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from pyinfra import host, logger, state
from pyinfra.api.command import FunctionCommand, QuoteString, StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.fact_cache import forget
from strongbox.engine.facts import shell_words
from strongbox.engine.operations import (
    Commands,
    attributes_command,
    changing,
    once,
    refuse,
    show_diff,
    showing_changes,
    stop_run,
    write_command,
)
from strongbox.engine.plan import Kind, ManagedFile
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls import trust_anchors
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.csr import ask, have_signed
from strongbox.roles.tls.facts import HostStores
from strongbox.roles.tls.pki import authority, external_ca, keystores
from strongbox.roles.tls.pki.authority import Authorities, AuthorityError, Keyring
from strongbox.roles.tls.pki.keystores import StoreType
from strongbox.roles.tls.plan import Decision
from strongbox.roles.tls.settings import TlsSettings
from strongbox.roles.tls.store_diff import summary, trust_summary, wanted_summary
from strongbox.roles.tls.store_state import Reading, now

MODE = "640"  # readable by the service's group, which has no other member


@operation()
def key_and_trust_stores(
    certificates: HostCertificates,
    read: Callable[[], Reading],
    only_trust: bool = False,
    foreseen: bool | None = None,
    goes_on: bool = False,
) -> Commands:
    """Write the host's keystores and truststores that differ from the desired state.

    A new private key is generated in memory and sent to the host on the command's stdin. A key for
    an external CA to certify is generated on the host; a host without a usable certificate stops
    here until the CA has signed.

    + only_trust: write only truststores, unless peers already reject the certificate; see
    `roles.tls.rotation.plan`
    + foreseen: whether to plan a change, for a run in which earlier steps decide that
    + goes_on: continue even if the external signer failed, as other hosts still need their
    certificates
    """
    description = "truststores" if only_trust else "keys, certificates and truststores"
    if foreseen is not None and not state.is_executing:
        if foreseen:
            yield StringCommand(":")
        else:
            host.noop(f"{description} will be up to date")
        return
    reading = read()
    due = {
        base: item
        for base, item in reading.decisions.items()
        if item.shut_out or (item.trust_differs if only_trust else item.writes or item.request)
    }
    waits = {} if only_trust else dict(reading.decisions)
    wrong_permissions = loose(reading.seen, certificates.owner)
    if not due and not wrong_permissions:
        if blockers := _waiting(waits):
            raise refuse(blockers)
        host.noop(f"{description} are up to date")
        return
    forget()
    if showing_changes():
        _show(reading.seen, due, wrong_permissions)
    for path in wrong_permissions:
        yield attributes_command(ManagedFile(path, b"", "root", certificates.owner, MODE))
    if not state.is_executing:
        yield StringCommand(":")  # the rest needs CA keys, so it is not run while planning
        return
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    try:
        _prove_new_trust(certificates, reading, authorities)
        for base, planned in due.items():
            # A host whose certificate is rejected needs both stores at once: Kafka does not load a
            # truststore that rejects its own certificate.
            with_key, decision = not only_trust or planned.shut_out, planned
            if with_key and planned.to_sign:
                decision = yield from have_signed(certificates, base, planned)
                if decision.usable or not goes_on:
                    waits[base] = decision
            yield from _write_trust(certificates, base, decision, reading.seen)
            if with_key:
                yield from _write_key(certificates, base, decision, authorities)
    except OperatorError as error:
        raise refuse(str(error)) from None
    if blockers := _waiting(waits):
        # Stop only this host: the others must still write their CSRs.
        yield FunctionCommand(stop_run, (blockers,), {})


def _prove_new_trust(
    certificates: HostCertificates, reading: Reading, authorities: Authorities
) -> None:
    """Authenticate the CAs that are added to truststores, as the CA directory may have changed
    during the run.
    """
    gained = [
        ca
        for base, decision in reading.decisions.items()
        for ca in decision.wanted.trusted
        if ca not in decision.seen.trusted and not certificates.stores[base].issuers
    ]
    if not gained:
        return
    # The external roots are covered by the manifest, which is authenticated below.
    known_cas = (*authorities.known(), *external_ca.roots(authorities.folder, now()))
    if any(ca not in known_cas or ca in authorities.retired() for ca in gained):
        raise AuthorityError(
            f"{authorities.folder} changed during the run: find out who changed this CA directory "
            "(git status), then run again"
        )
    keys = keyring(certificates.settings)
    trust_anchors.prove(certificates, reading.seen.stores, authorities, now(), keys)


def keyring(settings: TlsSettings) -> Keyring:
    """Return the run's shared CA keyring, so that each CA key is opened at most once."""
    return once("keyring", lambda: Keyring.of(settings))


def loose(seen: HostStores, owner: str) -> list[str]:
    """Return the paths of the store files whose owner, group or mode is wrong.

    Anything but a regular file is refused: changing a symlink's mode would change that of its
    target.
    """
    paths = []
    for path, file in seen.files.items():
        if file.kind is not Kind.FILE:
            raise refuse(
                f"{path} is a {file.kind.value}, but must be a regular file with a key or "
                "truststore: inspect it and move it away by hand, then run again"
            )
        if (file.owner, file.group, file.mode) != ("root", owner, MODE):
            paths.append(path)
    return paths


def _show(seen: HostStores, due: Mapping[str, Decision], untidy: Sequence[str]) -> None:
    for path in untidy:
        item = seen.files[path]
        host.log(f"{path}: {item.owner}:{item.group} {item.mode} -> mode {MODE}")
    for base, decision in due.items():
        how = ", to be signed by the external CA" if decision.request or decision.to_sign else ""
        host.log(f"{base}: {decision}{how}")
        if not state.config.DIFF:
            continue
        if decision.issue and not decision.to_sign:
            old = summary(decision.old) if decision.old else []
            signed = decision.signed
            new = summary(signed[0]) if signed else wanted_summary(decision.wanted, now())
            show_diff(base, old, new)
        if decision.writes:
            store = decision.seen
            damaged = store.truststore and not store.trusted
            old = ["unreadable"] if damaged else trust_summary(store.trusted)
            show_diff(f"{base}-trust", old, trust_summary(decision.wanted.trusted))


def _write_trust(
    certificates: HostCertificates, base: str, decision: Decision, seen: HostStores
) -> Commands:
    """Yield the commands that write the truststore if it is due, after any missing PKCS#12 password
    file.
    """
    paths = certificates.paths(base)
    if paths.password and paths.password not in seen.files:
        yield _write(certificates, paths.password, keystores.new_password().encode())
    if decision.writes:
        content = keystores.truststore(certificates.type_of(base), decision.wanted.trusted)
        convert = partial(keystores.trust_command, certificates.java, paths.password)
        yield _write(certificates, paths.truststore, content, convert if paths.password else None)


def _write_key(
    certificates: HostCertificates, base: str, decision: Decision, authorities: Authorities
) -> Commands:
    """Yield the commands that write the keystore, or that create a CSR for the external CA."""
    paths = certificates.paths(base)
    desired, spec = decision.wanted, decision.wanted.spec
    if desired.external and decision.request:  # the CSR is signed manually
        yield from ask(base, spec, desired.external, not decision.seen.asked)
    elif decision.signed:
        # Combine the key that the host generated with the chain that the external CA signed.
        key, content = keystores.new_key(base), keystores.pem_truststore(decision.signed)
        convert = partial(keystores.certified_command, paths.password, key)
        yield _write(certificates, paths.keystore, content, convert)
        yield StringCommand("rm -f", QuoteString(key))
    elif decision.issue:
        issuer, keys = authorities.current(spec.authority, now()), keyring(certificates.settings)
        content = keystores.pem_keystore(keys.issue(spec, issuer, desired.lifetime, now()))
        convert = partial(keystores.key_command, paths.password)
        yield _write(certificates, paths.keystore, content, convert if paths.password else None)


def _write(
    certificates: HostCertificates,
    path: str,
    content: bytes,
    convert: Callable[[str, str], Sequence[str]] | None = None,
) -> StringCommand:
    """Return the command that writes a secret store file on the host.

    :param convert: returns the command line that turns the uploaded file into the store.
    """
    file = ManagedFile(path, content, "root", certificates.owner, MODE, secret=True)
    return write_command(file, convert)


def _waiting(waits: Mapping[str, Decision]) -> str:
    """Report the actions that stores are waiting for, such as an external CA's signature.

    Those of usable stores are logged as warnings. The others block the host, and are returned as
    one message.
    """
    messages = {f"{base}: {item.waits}": item.usable for base, item in waits.items() if item.waits}
    if showing_changes():
        for text, usable in messages.items():
            if usable:
                host.log(text, logger.warning)
    return "\n".join(text for text, usable in messages.items() if not usable)


@operation()
def other_stores_absent(
    bases: Sequence[str], store_type: StoreType, unused: Sequence[str] = ()
) -> Commands:
    """Remove the files of the given stores that are not of *store_type*.

    + unused: base paths of stores to remove completely
    """
    yield from only_wanted(dict.fromkeys(bases, store_type), unused)


def only_wanted(old: Mapping[str, StoreType], unused: Sequence[str]) -> Commands:
    """Yield the commands that remove unused stores, and files of the wrong store type.

    :param old: the type to keep, by each store's base path.
    :param unused: base paths of stores to remove completely.
    """
    if not old and not unused:
        host.noop("there are no unused stores")
        return
    for base, kind in old.items():
        changing(f"{base}: remove the files that are not {kind}")
        yield _remove(base, [other for other in StoreType if other is not kind])
    for base in unused:
        changing(f"{base}: remove the key and truststore, which nothing uses")
        yield _remove(base, StoreType, keystores.new_key(base))


def _remove(base: str, kinds: Iterable[StoreType], *more: str) -> StringCommand:
    files = [path for kind in kinds for path in keystores.paths(base, kind).all()]
    return StringCommand("rm -f", *shell_words([*files, *more]))
