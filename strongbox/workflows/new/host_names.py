"""Chooses the DNS names and addresses of new hosts, from what the hosts themselves resolve.

Hosts are identified by their SSH names.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

from strongbox.operator_io.errors import OperatorError
from strongbox.pki.certificate_profiles import COMMON_NAME_LIMIT
from strongbox.workflows.new.host_survey import is_dns_name, parse_address

# These contain a public address, which an instance loses when it is stopped.
_TEMPORARY_NAME = re.compile(
    r"ec2-[\d-]+\..*\.amazonaws\.com(\.cn)?|.*\.bc\.googleusercontent\.com"
)
# The defaults of VirtualBox's and QEMU's NAT, and of Docker's and libvirt's bridges.
_USUALLY_LOCAL = ("10.0.2.15", "172.17.0.1", "192.168.122.1")
_PRIVATE = [*map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"))]


def explain_invalid_name(name: str) -> str:
    """Return why a name cannot be a ``common_hostname``; empty if it can."""
    if not is_dns_name(name):
        return f"{name!r} is not a lower-case DNS name by which others can reach a host"
    if len(name) > COMMON_NAME_LIMIT:
        return f"{name} is longer than the {COMMON_NAME_LIMIT} characters that a certificate allows"
    return ""


def list_candidate_names(host: str, hostname: str, reached: Mapping[str, str]) -> list[str]:
    """Return a host's default name, which may be invalid, and then its alternatives.

    :param hostname: what the host calls itself. It never replaces the operator's full name.
    :param reached: the name or address that ssh connects to, for each host.
    """
    used = reached[host]
    is_own = [*reached.values()].count(used) == 1 and not _TEMPORARY_NAME.fullmatch(used)
    if is_own and "." in used and is_dns_name(used):
        return [used, used.partition(".")[0]] if explain_invalid_name(used) else [used]
    return [*dict.fromkeys((hostname, hostname.partition(".")[0], host.lower()))]


def render_lookup_script(names: Iterable[str]) -> str:
    """Return a script that resolves the names, all at once as each may wait for a DNS server."""
    return (
        f"for name in {shlex.join(sorted({*filter(is_dns_name, names)}))}; do\n"
        '  timeout 30 getent ahosts "$name" |\n'
        '    while read -r address rest; do echo "resolves $name $address"; done &\n'
        "done; wait"
    )


def parse_lookups(output: str) -> dict[str, set[str]]:
    """Return the addresses of each name that resolved, without those that only this host has."""
    found: dict[str, set[str]] = {}
    for name, address in re.findall(r"^resolves (\S+) (\S+)$", output, re.MULTILINE):
        found.setdefault(name, set()).update(filter(None, [parse_address(address)]))
    return found


@dataclass(frozen=True)
class HostNetwork:
    """What the hosts know of each other.

    :param addresses: each host's own, first the one at which SSH arrives.
    :param lookups: each host's result of `parse_lookups`.
    :param chosen: the addresses that the operator has given.
    """

    addresses: Mapping[str, Sequence[str]]
    lookups: Mapping[str, Mapping[str, set[str]]]
    chosen: Mapping[str, str]

    def choose_name(self, host: str, candidates: Sequence[str], taken: Sequence[str]) -> str:
        """Return the first candidate, unless it does not work and another is proven to."""
        for name in candidates:
            if name in taken or explain_invalid_name(name) or self.explain_unresolved(host, name):
                continue
            is_default = name == candidates[0] and host not in self.chosen
            if is_default or self._resolve(host, name) & {*self._list_usable(host)}:
                return name
        return candidates[0]

    def choose_addresses(self, host: str, name: str) -> list[str]:
        """Return the host's addresses that its name resolves to, or else the likeliest one."""
        if owner := self._find_other_owner(host, self.chosen.get(host, "")):
            raise OperatorError(
                f"--address: {owner} has {self.chosen[host]}: give an address of {host} alone"
            )
        usable = self._list_usable(host)
        if self.addresses[host] and not usable:
            address = self.addresses[host][0]
            raise OperatorError(
                f"{host} has no address of its own, as {self._find_other_owner(host, address)} has "
                f"{address} too: name each machine once, and connect them to a common network (in "
                f"Vagrant, a private_network); behind NAT, give --address {host}=ADDRESS"
            )
        resolved = [address for address in usable if address in self._resolve(host, name)]
        options = (
            [address for address in resolved or usable if address not in _USUALLY_LOCAL]
            or resolved
            or usable
        )
        if resolved:
            return options
        private = [*filter(self._is_common_and_private, options)]
        return private if len(private) == 1 else options[:1]

    def explain_unresolved(self, host: str, name: str) -> str:
        """Return why a name does not lead every host to `host`; empty if it may."""
        if missing := [resolver for resolver, found in self.lookups.items() if name not in found]:
            return f"{name} does not resolve on {', '.join(missing)}"
        # Services listen on all addresses, so a host's own name may be a loopback address there.
        for other in (resolver for resolver in self.lookups if resolver != host):
            if not (found := self.lookups[other][name]):
                return f"{name} resolves to a local address on {other}"
            for address in sorted(found):
                if owner := self._find_other_owner(host, address):
                    return f"{name} resolves to {owner}'s address {address} on {other}"
        return ""

    def list_foreign_addresses(self, host: str, name: str) -> list[str]:
        """Return what a name resolves to besides the host's addresses, as with NAT or stale DNS."""
        return sorted(self._resolve(host, name) - {*self._list_usable(host)})

    def _resolve(self, host: str, name: str) -> set[str]:
        resolvers = [other for other in self.lookups if other != host] or [host]
        return {address for other in resolvers for address in self.lookups[other].get(name, ())}

    def _list_usable(self, host: str) -> list[str]:
        if host in self.chosen:
            return [self.chosen[host]]
        return [
            address for address in self.addresses[host] if not self._find_other_owner(host, address)
        ]

    def _find_other_owner(self, host: str, address: str) -> str:
        return next(
            (other for other, own in self.addresses.items() if other != host and address in own), ""
        )

    def _is_common_and_private(self, address: str) -> bool:
        """Return whether the address is private, and each of several hosts has one in its /16."""
        if len(self.addresses) == 1 or not any(
            ip_address(address) in private for private in _PRIVATE
        ):
            return False
        network = ip_network(f"{address}/16", strict=False)
        return all(
            any(ip_address(usable) in network for usable in self._list_usable(host))
            for host in self.addresses
        )
