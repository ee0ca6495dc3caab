"""Writes keys, certificates and truststores to a host."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from pyinfra import host, logger, state
from pyinfra.api.command import FunctionCommand, QuoteString, StringCommand
from pyinfra.api.operation import operation

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.facts import shell_words
from strongbox.roles.common.operations import (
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
from strongbox.roles.common.plan import Kind, ManagedFile
from strongbox.roles.common.readings import forget
from strongbox.roles.tls import anchors, authority, external, stores
from strongbox.roles.tls.authority import Authorities, AuthorityError, Keyring
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.facts import HostStores
from strongbox.roles.tls.findings import summary, trust_summary, wanted_summary
from strongbox.roles.tls.plan import Decision
from strongbox.roles.tls.reading import Reading, now
from strongbox.roles.tls.requests import ask, have_signed
from strongbox.roles.tls.settings import TlsSettings
from strongbox.roles.tls.stores import StoreType

MODE = "640"  # of the service's group, whose only member it is


@operation()
def key_and_trust_stores(
    certificates: HostCertificates,
    read: Callable[[], Reading],
    only_trust: bool = False,
    foreseen: bool | None = None,
    goes_on: bool = False,
) -> Commands:
    """
    Makes each store hold what it must, deciding from what it holds.

    A new private key is made in memory and travels to the host on the command's own stdin. One that
    an authority outside shall certify is made on the host; without a usable certificate the host
    stops here until that is done.

    + only_trust: leaves keys and certificates; see `roles.tls.rotation` for why
    + foreseen: whether this will change something, for a plan whose earlier steps decide that
    + goes_on: also without a certificate that a signer has not signed, as others need theirs
    """
    what = "truststores" if only_trust else "keys, certificates and truststores"
    if foreseen is not None and not state.is_executing:
        if foreseen:
            yield StringCommand(":")
        else:
            host.noop(f"{what} will be up to date")
        return
    reading = read()
    due = {
        base: item
        for base, item in reading.decisions.items()
        if item.shut_out or (item.trust_differs if only_trust else item.writes or item.request)
    }
    waits = {} if only_trust else dict(reading.decisions)
    untidy = loose(reading.seen, certificates.owner)
    if not due and not untidy:
        if stopped := _waiting(waits):
            raise refuse(stopped)
        host.noop(f"{what} are up to date")
        return
    forget()
    if showing_changes():
        _show(reading.seen, due, untidy)
    for path in untidy:
        yield attributes_command(ManagedFile(path, b"", "root", certificates.owner, MODE))
    if not state.is_executing:
        yield StringCommand(":")  # from here on authorities' keys are used
        return
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    try:
        _prove_new_trust(certificates, reading, authorities)
        for base, planned in due.items():
            # Who is shut out needs both at once, as Kafka uses no trust that refuses its own key.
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
    if stopped := _waiting(waits):
        # Only this host: the others have requests to write too.
        yield FunctionCommand(stop_run, (stopped,), {})


def _prove_new_trust(
    certificates: HostCertificates, reading: Reading, authorities: Authorities
) -> None:
    """Authenticate the CAs that truststores gain: the directory may have changed during the run."""
    gained = [
        item
        for base, decision in reading.decisions.items()
        for item in decision.wanted.trusted
        if item not in decision.seen.trusted and not certificates.stores[base].issuers
    ]
    if not gained:
        return
    # The manifest, which is proven below, lists the external roots.
    known = (*authorities.known(), *external.roots(authorities.folder, now()))
    if any(item not in known or item in authorities.retired() for item in gained):
        raise AuthorityError(
            f"{authorities.folder} changed during the run: find out who changed this CA directory "
            "(git status), then run again"
        )
    keys = keyring(certificates.settings)
    anchors.prove(certificates, reading.seen.stores, authorities, now(), keys)


def keyring(settings: TlsSettings) -> Keyring:
    """The authorities' keys, opened at most once in a run."""
    return once("keyring", lambda: Keyring.of(settings))


def loose(seen: HostStores, owner: str) -> list[str]:
    """Files whose owner or mode is not the one they must have.

    Only regular files: to change the mode of a link is to change that of what it leads to.
    """
    found = []
    for path, item in seen.files.items():
        if item.kind is not Kind.FILE:
            raise refuse(
                f"{path} is a {item.kind.value}, but must be a regular file with a key or "
                "truststore: inspect it and move it away by hand, then run again"
            )
        if (item.owner, item.group, item.mode) != ("root", owner, MODE):
            found.append(path)
    return found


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
    """The truststore, after the password that both stores have."""
    paths = certificates.paths(base)
    if paths.password and paths.password not in seen.files:
        yield _write(certificates, paths.password, stores.new_password().encode())
    if decision.writes:
        content = stores.truststore(certificates.type_of(base), decision.wanted.trusted)
        convert = partial(stores.trust_command, certificates.java, paths.password)
        yield _write(certificates, paths.truststore, content, convert if paths.password else None)


def _write_key(
    certificates: HostCertificates, base: str, decision: Decision, authorities: Authorities
) -> Commands:
    """The key store, or the request for one that an authority outside shall certify."""
    paths = certificates.paths(base)
    wanted, spec = decision.wanted, decision.wanted.spec
    if wanted.external and decision.request:  # by hand
        yield from ask(base, spec, wanted.external, not decision.seen.asked)
    elif decision.signed:
        # Of the host's new key and what an authority outside has signed for it.
        key, content = stores.new_key(base), stores.pem_truststore(decision.signed)
        convert = partial(stores.certified_command, paths.password, key)
        yield _write(certificates, paths.keystore, content, convert)
        yield StringCommand("rm -f", QuoteString(key))
    elif decision.issue:
        issuer, keys = authorities.current(spec.authority, now()), keyring(certificates.settings)
        content = stores.pem_keystore(keys.issue(spec, issuer, wanted.lifetime, now()))
        convert = partial(stores.key_command, paths.password)
        yield _write(certificates, paths.keystore, content, convert if paths.password else None)


def _write(
    certificates: HostCertificates,
    path: str,
    content: bytes,
    convert: Callable[[str, str], Sequence[str]] | None = None,
) -> StringCommand:
    """:param convert: makes the store of what has come."""
    file = ManagedFile(path, content, "root", certificates.owner, MODE, secret=True)
    return write_command(file, convert)


def _waiting(waits: Mapping[str, Decision]) -> str:
    """Tells what has to be done outside; returns what the host cannot go on without."""
    said = {f"{base}: {item.waits}": item.usable for base, item in waits.items() if item.waits}
    if showing_changes():
        for text, usable in said.items():
            if usable:
                host.log(text, logger.warning)
    return "\n".join(text for text, usable in said.items() if not usable)


@operation()
def other_stores_absent(
    bases: Sequence[str], store_type: StoreType, unused: Sequence[str] = ()
) -> Commands:
    """
    Removes the files of these stores that are not of the wanted *store_type*.

    + unused: stores of which nothing is to be left
    """
    yield from only_wanted(dict.fromkeys(bases, store_type), unused)


def only_wanted(old: Mapping[str, StoreType], unused: Sequence[str]) -> Commands:
    """The same, of stores with the kind that is wanted of each."""
    if not old and not unused:
        host.noop("there are no unused stores")
        return
    for base, kind in old.items():
        changing(f"{base}: remove the files that are not {kind}")
        yield _remove(base, [other for other in StoreType if other is not kind])
    for base in unused:
        changing(f"{base}: remove the key and truststore, which nothing uses")
        yield _remove(base, StoreType, stores.new_key(base))


def _remove(base: str, kinds: Iterable[StoreType], *more: str) -> StringCommand:
    files = [path for kind in kinds for path in stores.paths(base, kind).all()]
    return StringCommand("rm -f", *shell_words([*files, *more]))
