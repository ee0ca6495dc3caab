"""Decides whether a run would lock a host out of a listener that requires hybrid key exchange.

Pure. Only the server side requires it, so a connection fails exactly when its server is hybrid-only
and its client offers no hybrid group. A rolling restart mixes old and new processes, so both count:

1. The Java of a host that has or uses a hybrid listener must offer a hybrid group.
2. So must Python and openssl on every host: health checks use them, and in a verification every
   host connects to every port.
3. A listener becomes hybrid-only only when the running processes that use it offer a hybrid group,
   and the stopped ones are in the run, which gives them the declared Java.
4. A host changes to a Java without one only when no running listener that it uses requires one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Literal

from strongbox.services.host.hybrid_support_probe import ClientHybridSupport, ProcessKeyExchange
from strongbox.system.distros import HYBRID_JAVA

KeyExchange = Literal["any", "hybrid"]
_HELP = "see `strongbox help key-exchange`"


@dataclass(frozen=True)
class KeyExchangePeer:
    """A host's declared and observed key exchange, as a TLS server and as a client.

    Listeners are identified by the names of their keystores, as in `ProcessKeyExchange`.

    :param java: the path of its Java launcher.
    :param serves: its listeners, each with the setting for its key exchange.
    :param hybrid: those of them that are declared hybrid.
    :param uses: the listeners that its service connects to.
    :param clients: whether each of its TLS clients offers a hybrid group; None if they were not
        tested.
    :param installs: this run installs packages on it, which may add a TLS client or replace its
        Java.
    :param in_run: the run may start or restart its service.
    """

    java: str
    serves: Mapping[str, str] = field(default_factory=dict)
    hybrid: Collection[str] = ()
    uses: Collection[str] = ()
    process: ProcessKeyExchange = field(default_factory=ProcessKeyExchange)
    clients: ClientHybridSupport | None = None
    installs: bool = False
    in_run: bool = True


@dataclass(frozen=True)
class HybridListeners:
    """The listeners with hybrid (post-quantum) key exchange, grouped by how far they enforce it.

    The first three fields map a listener to the name of the setting that controls its key exchange.

    :param declared: those that the settings make hybrid-only.
    :param enforced: those that are hybrid-only in at least one running process.
    :param tightened: declared ones that still accept classical key exchange in a process that this
        run may restart.
    :param complete: enforced ones that accept classical key exchange only in processes that cannot
        offer a hybrid group themselves.
    """

    declared: Mapping[str, str]
    enforced: Mapping[str, str]
    tightened: Mapping[str, str]
    complete: Collection[str]

    @classmethod
    def from_peers(cls, peers: Collection[KeyExchangePeer]) -> HybridListeners:
        settings = {name: key for peer in peers for name, key in peer.serves.items()}
        declared = {name for peer in peers for name in peer.hybrid}
        enforced = {name for peer in peers for name in peer.process.requires}

        def open_in(selected: Iterable[KeyExchangePeer]) -> set[str]:
            return {name for peer in selected for name in {*peer.serves} - {*peer.process.requires}}

        def with_settings(names: Collection[str]) -> dict[str, str]:
            return {name: key for name, key in settings.items() if name in names}

        tightened = declared & open_in(
            candidate for candidate in peers if candidate.process.running and candidate.in_run
        )
        complete = enforced - open_in(peer for peer in peers if peer.process.offers)
        return cls(
            with_settings(declared), with_settings(enforced), with_settings(tightened), complete
        )


def find_hybrid_lockouts(peers: Mapping[str, KeyExchangePeer]) -> list[str]:
    """Return a line for each reason to refuse the run, with all hosts that it applies to."""
    listeners = HybridListeners.from_peers(peers.values())
    hosts: dict[str, list[str]] = {}
    for name, peer in sorted(peers.items()):
        for problem in find_host_lockout_reasons(peer, listeners):
            hosts.setdefault(problem, []).append(name)
    return [f"{', '.join(names)}: {problem}" for problem, names in hosts.items()]


def find_host_lockout_reasons(peer: KeyExchangePeer, listeners: HybridListeners) -> Iterator[str]:
    """Yield the reasons why hybrid-only listeners would lock this host out."""
    if lacking := _describe_tools_without_hybrid(peer) if listeners.declared else "":
        yield (
            f"{lacking} no hybrid key exchange, so health checks and verify.py could not connect "
            f"from there with {_format_setting_keys(listeners.declared)} = 'hybrid': use Debian "
            f"13, which has OpenSSL 3.5 and, for common_java, {HYBRID_JAVA} (Debian 12 has "
            f"neither), or set 'any'; {_HELP}"
        )
        return  # no other Java would help on this system
    java = _describe_java_without_hybrid(peer)
    needed = _format_setting_keys(listeners.declared, [*peer.hybrid, *peer.uses])
    # A process that a listener already locks out can only gain from a restart. One that the run
    # leaves alone would lose the peers that are still open.
    exempt = {*listeners.complete} - {*(() if peer.in_run else listeners.tightened)}
    declared_keys = _format_setting_keys(listeners.declared, {*peer.uses} - exempt)
    tightened = _format_setting_keys(listeners.tightened, peer.uses)
    enforced_keys = _format_setting_keys(listeners.enforced, peer.uses)
    is_classical = peer.process.running and not peer.process.offers
    if java and needed:
        yield (
            f"{java}, but {needed} = 'hybrid' needs it: install a Java with X25519MLKEM768, such "
            f"as Debian 13's {HYBRID_JAVA}, and set common_java to it; {_HELP}"
        )
    elif is_classical and declared_keys:
        yield (
            "the running service offers no hybrid key exchange, so the first server to restart "
            f"with {declared_keys} = 'hybrid' would lock it out: first restart it on the new "
            f"Java, in a run that changes common_java and keeps 'any'; {_HELP}"
        )
    elif tightened and not (peer.process.running or peer.in_run):
        yield (
            "the service is stopped and outside --limit, so it may start on an older Java, which "
            f"{tightened} = 'hybrid' would lock out: include the host in the run; {_HELP}"
        )
    elif java and enforced_keys and peer.in_run and not is_classical:
        yield (
            f"{java}, and running servers still require it, so they would lock this host out: "
            f"first apply {enforced_keys} = 'any' on the current Java, then change Java in "
            f"another run; {_HELP}"
        )


def _format_setting_keys(listeners: Mapping[str, str], names: Collection[str] | None = None) -> str:
    return " and ".join(key for name, key in listeners.items() if names is None or name in names)


def _describe_tools_without_hybrid(peer: KeyExchangePeer) -> str:
    if peer.clients is None:
        return ""
    tools = {"python3": peer.clients.python, "openssl": peer.clients.openssl}
    names = [name for name, has in tools.items() if not has and not (has is None and peer.installs)]
    return f"{' and '.join(names)} {'has' if len(names) == 1 else 'have'}" if names else ""


def _describe_java_without_hybrid(peer: KeyExchangePeer) -> str:
    if peer.clients is None or peer.clients.java or peer.installs:
        return ""
    if peer.clients.java is None:
        return f"{peer.java} (common_java) does not run, so it has no hybrid key exchange"
    return f"{peer.java} (common_java) has no hybrid key exchange"
