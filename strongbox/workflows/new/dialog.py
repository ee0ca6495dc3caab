"""Gets the operator's decisions for ``strongbox new``: from its options, or else on a terminal.

Trusting a host key, formatting a disk and giving up a protection have no default.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from strongbox.engine.settings import _suggest_ip_address
from strongbox.operator_io import prompts
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_line
from strongbox.operator_io.text import count_with_noun, format_error_lines
from strongbox.roles.kafka.restart_safety import NO_REDUNDANCY
from strongbox.services.sizing import estimate_needed_memory_mib
from strongbox.workflows.new import host_names
from strongbox.workflows.new.declaration import (
    NewHost,
    _get_quorum,
    has_one_broker,
    list_weaker_settings,
)
from strongbox.workflows.new.host_names import HostNetwork, explain_invalid_name
from strongbox.workflows.new.host_survey import (
    SURVEY_SCRIPT,
    Disk,
    HostSurvey,
    is_dns_name,
    parse_address,
    parse_survey,
)
from strongbox.workflows.new.ssh_target import SshTarget, UnknownHostKeyError

_CONTROLLER_NAME = re.compile(r"controller|kraft|ctrl", re.IGNORECASE)
_ZOOKEEPER_NAME = re.compile(r"zoo|(?<![a-z])zk", re.IGNORECASE)
_NO_DISK = "none"


def split_names(text: str) -> list[str]:
    return text.replace(",", " ").split()


def parse_targets(hosts: Sequence[str]) -> list[SshTarget]:
    """Return the hosts of the command line, each of which needs a name of its own."""
    targets: dict[str, SshTarget] = {}
    for target in map(SshTarget.parse, hosts):
        if (first := targets.setdefault(target.name, target)).port != target.port:
            raise OperatorError(
                f"{target.name} is named with several ports: give each machine an alias in "
                f"~/.ssh/config, such as the lines `Host kafka1`, `HostName {first.name}` and "
                f"`Port {first.port or 22}` (`vagrant ssh-config` prints them), and name those"
            )
        if first is not target:
            raise OperatorError("a host is named twice: name each once")
    return [*targets.values()]


def find_target(targets: Sequence[SshTarget], name: str, option: str) -> SshTarget:
    """Return the host that an option names, in full or by the first part of its name."""
    found = [item for item in targets if item.name == name.rpartition("@")[2].strip("[]")] or [
        item for item in targets if item.name.partition(".")[0] == name
    ]
    if len(found) != 1:
        names = ", ".join(item.name for item in targets)
        raise OperatorError(f"{option}: {name!r} is not one of the hosts: use one of {names}")
    return found[0]


def parse_by_host(
    targets: Sequence[SshTarget], values: Sequence[str], option: str
) -> dict[str, str]:
    """Return the values of an option of the form ``HOST=VALUE``, by the host's SSH name."""
    parsed = {}
    for item in values:
        name, _, value = item.partition("=")
        if not value:
            raise OperatorError(f"{option}: {item!r} is incomplete: write HOST=VALUE")
        if (host := find_target(targets, name, option).name) in parsed:
            raise OperatorError(f"{option}: {name} is named twice: give it one value")
        parsed[host] = value
    return parsed


def list_brokers(targets: Collection[SshTarget], controllers: Collection[str]) -> list[str]:
    """Return the SSH names of the hosts that are no controllers; of all, if there are none."""
    names = [target.name for target in targets]
    return [name for name in names if name not in controllers] or names


@dataclass(frozen=True)
class Dialog:
    """The options that replace questions. Those for single hosts are by SSH name."""

    can_ask: bool
    host_count: int | None
    controllers: str | None
    fingerprints: Mapping[str, str]
    dns_names: Mapping[str, str]
    disks: Mapping[str, str]
    weaker: Collection[str]
    addresses: Mapping[str, str] = field(default_factory=dict)
    racks: Mapping[str, str] = field(default_factory=dict)
    uses_zookeeper: bool = False

    def validate_options(self) -> None:
        """Refuse unusable names and addresses before any host is contacted."""
        for host, name in self.dns_names.items():
            if (problem := explain_invalid_name(name)) and not self.can_ask:
                raise OperatorError(f"{problem}: give another with --dns-name {host}=NAME")
        parsed = [*map(parse_address, self.addresses.values())]
        for (host, text), address in zip(self.addresses.items(), parsed, strict=True):
            if fix := _suggest_ip_address(text):
                raise OperatorError(f"--address: {text!r} is not an IP address: {fix}")
            if not address or parsed.count(address) > 1:
                raise OperatorError(
                    f"--address: {text!r} is not an IP address of {host} alone: give the one at "
                    "which the other hosts reach it"
                )

    def choose_controllers(self, targets: Sequence[SshTarget]) -> set[str]:
        """Return the SSH names of the controllers or ZooKeeper servers."""
        names = [item.name for item in targets]
        if self.host_count in (1, 3) or (len(names) == 1 and self.controllers is None):
            return {*names}
        noun = _get_quorum(self.uses_zookeeper).noun
        usual = _ZOOKEEPER_NAME if self.uses_zookeeper else _CONTROLLER_NAME
        named = [name for name in names if usual.search(name.partition(".")[0])]
        answer = self.controllers
        if answer is None:
            answer = ",".join(named or names[: 3 if len(names) == 3 or len(names) >= 6 else 1])
            if self.can_ask:
                question = (
                    f"{noun[0].upper()}{noun[1:]}s (the others are brokers; if you name all, each "
                    "runs both)"
                )
                answer = prompts.ask(question, answer)
        chosen = {find_target(targets, name, "--controllers").name for name in split_names(answer)}
        if not chosen:
            raise OperatorError(f"a cluster needs a {noun}: name at least one with --controllers")
        if self.host_count == 6 and len(chosen) != 3:
            raise OperatorError(f"--hosts 6 has 3 {noun}s: name them with --controllers")
        if self.uses_zookeeper and len(chosen) % 2 == 0:
            raise OperatorError(
                "ZooKeeper needs an odd number of servers: name them with --controllers"
            )
        return chosen

    def survey(self, target: SshTarget) -> HostSurvey:
        """Read a host's name, address and disks, once its key is trusted."""
        expected = self.fingerprints.get(target.name)
        key = target.fetch_key() if expected else None
        if key and key.fingerprint != expected:
            raise OperatorError(
                f"{target.name} presents the {key.kind} key {key.fingerprint}, not the one of "
                f"--fingerprint: compare it with `{key.console_command}` on its console"
            )
        try:
            return parse_survey(target.name, target.run_script(SURVEY_SCRIPT))
        except UnknownHostKeyError:
            key = key or target.fetch_key()
        if not expected:
            shown = f"{target.name} presents the unknown {key.kind} key {key.fingerprint}"
            compare = f"`{key.console_command}` on its console"
            if not self.can_ask:
                raise OperatorError(
                    f"{shown}: give --known-hosts FILE, or --fingerprint {target.name}=SHA256:… "
                    f"from {compare}"
                )
            print_line(f"{shown}.\nCompare it with {compare}.")
            if not prompts.confirm("Is it the same?"):
                raise OperatorError(
                    f"{target.name}: its key was not confirmed, so nothing was created"
                )
        file = target.trust(key)
        print_line(f"{target.name}: key added to {'known_hosts' if target.known_hosts else file}")
        return parse_survey(target.name, target.run_script(SURVEY_SCRIPT))

    def name_hosts(
        self, surveys: Mapping[SshTarget, HostSurvey], controllers: Collection[str]
    ) -> list[NewHost]:
        """Return the hosts with their DNS names, addresses and names in the inventory."""
        hosts: list[NewHost] = []
        hostnames, network = self._choose_dns_names(surveys)
        brokers = list_brokers(surveys, controllers)
        for target, survey in surveys.items():
            hostname = hostnames[target.name]
            address, *other_addresses = network.choose_addresses(target.name, hostname) or [""]
            name = target.name if is_dns_name(target.name.lower().replace("_", "-")) else hostname
            hosts.append(
                NewHost(
                    name=name,
                    target=target,
                    hostname=hostname,
                    address=address,
                    is_controller=target.name in controllers,
                    is_broker=target.name in brokers,
                    is_container=survey.is_container,
                    other_addresses=other_addresses,
                    resources=survey.resources,
                    uses_zookeeper=self.uses_zookeeper,
                )
            )
        _report_network(hosts, network)
        for names in (
            [host.name.partition(".")[0] for host in hosts],
            [host.name for host in hosts],
        ):
            if len({*names}) == len(hosts):
                return [replace(host, name=name) for host, name in zip(hosts, names, strict=True)]
        return [replace(host, name=host.hostname) for host in hosts]

    def _choose_dns_names(
        self, surveys: Mapping[SshTarget, HostSurvey]
    ) -> tuple[dict[str, str], HostNetwork]:
        """Return each host's DNS name by its SSH name, and what the hosts resolve them to."""
        reached = {target.name: target.resolve()["hostname"] for target in surveys}
        candidates = {
            target.name: host_names.list_candidate_names(target.name, survey.hostname, reached)
            for target, survey in surveys.items()
        } | {host: [name] for host, name in self.dns_names.items()}
        looked_up = {name for names in candidates.values() for name in names}
        network = self._look_up(surveys, looked_up)
        chosen: dict[str, str] = {}
        refusals = []
        for host, names in candidates.items():
            name = network.choose_name(host, names, [*chosen.values()])
            if names[0] not in (name, ""):
                reason = explain_invalid_name(names[0]) or network.explain_unresolved(
                    host, names[0]
                )
                print_line(
                    f"note: {reason or f'{names[0]} leads elsewhere'}, so {host} is declared as "
                    f"{name}, which clients must resolve too; --dns-name {host}=NAME sets another"
                )
            while (reason := explain_invalid_name(name)) or name in chosen.values():
                detail = f" ({reason or f'another host is {name}'})" if name else ""
                problem = f"{host} has no valid DNS name of its own{detail}"
                if not self.can_ask:
                    refusals.append(f"{problem}: give it with --dns-name {host}=NAME")
                    break
                name = prompts.ask(f"{problem}. Its name for clients and other hosts")
            chosen[host] = name
        if refusals:
            raise OperatorError("\n".join(refusals))
        if not looked_up.issuperset(chosen.values()):
            network = self._look_up(surveys, chosen.values())
        return chosen, network

    def _look_up(
        self, surveys: Mapping[SshTarget, HostSurvey], names: Collection[str]
    ) -> HostNetwork:
        script = host_names.render_lookup_script(names)
        return HostNetwork(
            {
                target.name: survey.addresses or survey.address.split()
                for target, survey in surveys.items()
            },
            {
                target.name: host_names.parse_lookups(target.run_script(script))
                for target in surveys
            },
            {host: parse_address(text) for host, text in self.addresses.items()},
        )

    def choose_disks(self, host: NewHost, disks: Sequence[Disk]) -> NewHost:
        """Return the host with the disks that the operator has named for formatting."""
        if (answer := self.disks.get(host.target.name)) is not None:
            return replace(host, disks=_find_disks(host, disks, answer))
        listing = "\n".join([f"disks of {host.name}:", *map(_format_disk, disks)])
        has_unused = any(not disk.obstacle for disk in disks)
        remedies = [
            f"for {disk.device}, on {host.name}: {disk.remedy}" for disk in disks if disk.remedy
        ]
        if not has_unused and host.is_container:  # it sees the disks of the machine around it
            listing = f"{host.name} has no unused disk."
        elif not has_unused:
            no_disk = f"{host.name} has no unused disk: attach an empty one, then run again"
            listing = "\n".join([listing, no_disk, *remedies])
        if not self.can_ask:
            if "volumes_unencrypted" in self.weaker:
                return host
            raise OperatorError(
                f"{listing if disks else f'{host.name} has no disks'}\nname those to format with "
                f"--disks {host.target.name}=DISK,…; for a test without encryption, give --weaker "
                "volumes_unencrypted"
            )
        print_line(listing if disks else f"{host.name} has no unused disk.")
        more = ", further ones hold the partitions" if host.is_broker else ""
        while has_unused:
            answer = prompts.ask(f"Disks to format (the first is main{more}), or {_NO_DISK}")
            try:
                return replace(host, disks=_find_disks(host, disks, answer))
            except OperatorError as error:
                print_line(format_error_lines(str(error)), err=True)
        return host

    def confirm_weaker_settings(self, hosts: Sequence[NewHost]) -> None:
        needed = list_weaker_settings(hosts)
        missing = {key: reason for key, reason in needed.items() if key not in self.weaker}
        if missing and not self.can_ask:
            raise OperatorError(
                "\n".join(
                    f"{reason}: for a test, give --weaker {key}" for key, reason in missing.items()
                )
            )
        for key, reason in missing.items():
            if not prompts.confirm(f"Only for tests: {reason}. Set {key}?"):
                raise OperatorError(f"{key} was declined, so nothing was created")


def _report_network(hosts: Sequence[NewHost], network: HostNetwork) -> None:
    """Print what stands between the hosts. It is no refusal, as DNS records may follow later."""
    entries = []
    for host in hosts:
        key, name = host.target.name, host.hostname
        if problem := network.explain_unresolved(key, name):
            print_line(f"warning: {problem} (--dns-name {key}=NAME sets another)", err=True)
            entries.append(f"  {host.address or 'ADDRESS'} {name}")
        elif host.address and (foreign := network.list_foreign_addresses(key, name)):
            print_line(
                f"warning: {name} resolves to {', '.join(foreign)}, but {key} is declared with "
                f"{host.address}: unless both lead to it, correct the DNS record or /etc/hosts, or "
                f"give --dns-name {key}=NAME",
                err=True,
            )
        if unused := [
            address for address in network.addresses[key] if address not in host.addresses
        ]:
            print_line(
                f"note: {key} is declared with {host.address}, not {', '.join(unused[:5])}; "
                "--dns-name and --address choose another network"
            )
    if entries:
        advice = (
            "`strongbox run site` refuses hosts that cannot resolve each other. Before it, create "
            "DNS records, or put these lines in /etc/hosts on every host and client (see "
            "`strongbox help install`):"
        )
        print_line("\n".join([advice, *entries]), err=True)


def _format_disk(disk: Disk) -> str:
    detail = disk.obstacle or f"{disk.links[0]} {disk.model}".rstrip()
    detail += " (temporary storage)" if disk.is_temporary else ""
    return f"  {disk.device.removeprefix('/dev/'):10} {disk.gib:8.1f} GiB  {detail}"


def _find_disks(host: NewHost, disks: Sequence[Disk], answer: str) -> list[Disk]:
    if answer.strip() == _NO_DISK:
        return []
    chosen: list[Disk] = []
    unused = ", ".join(disk.device for disk in disks if not disk.obstacle)
    fix = f"choose from {unused}" if unused else "attach an empty disk"
    for name in split_names(answer) or [answer]:
        found = [disk for disk in disks if disk.has_name(name)]
        if len(found) != 1:
            raise OperatorError(f"{host.name} has no single disk {name!r}: {fix}")
        (disk,) = found
        if disk.obstacle:
            advice = f"{fix}, or, on {host.name}, {disk.remedy}" if disk.remedy else fix
            raise OperatorError(
                f"{host.name}: {name} {disk.obstacle}: {advice} (see `strongbox help volumes`)"
            )
        if disk in chosen:
            raise OperatorError(f"{host.name}: {name} is named twice: name each disk once")
        chosen.append(disk)
    if not host.is_broker and len(chosen) > 1:
        raise OperatorError(
            f"{host.name} is a {host._quorum.noun}, which uses one disk: name only that"
        )
    return chosen


def _list_disk_warnings(hosts: Sequence[NewHost]) -> Iterator[str]:
    by_wwn: dict[str, str] = {}
    for host in hosts:
        for disk in host.disks:
            name = f"{disk.device} of {host.name}"
            if disk.is_temporary:
                yield (
                    f"warning: {name} is temporary storage, which is erased when the machine is "
                    "stopped: prefer a persistent disk"
                )
            # Clones of a virtual disk may keep its WWN, so this is no proof.
            if disk.wwn and by_wwn.setdefault(disk.wwn, name) != name:
                yield (
                    f"warning: {name} has the WWN of {by_wwn[disk.wwn]}: make sure that they are "
                    "not one disk that is attached twice"
                )


def _list_memory_warnings(hosts: Sequence[NewHost]) -> Iterator[str]:
    for host in hosts:
        needed_mib = estimate_needed_memory_mib(host.heaps.values())
        if host.resources and host.resources.memory_mib < needed_mib:
            yield (
                f"warning: {host.name} has {host.resources.memory_mib} MiB of memory, but with its "
                f"heaps it needs about {needed_mib} MiB: add memory, or the kernel may kill Kafka"
            )


def _describe_size(host: NewHost) -> str:
    if not host.resources:
        reason = (
            "the container shows no memory limit" if host.is_container else "its size is unknown"
        )
        return f"default heap and threads, as {reason}"
    heaps = ", ".join(f"{key} {size}" for key, size in host.heaps.items())
    cores = count_with_noun(host.resources.cores, "core")
    return f"{host.resources.memory_mib / 1024:.1f} GiB of memory, {cores}: {heaps}"


def format_proposal(hosts: Sequence[NewHost]) -> str:
    lines = []
    for host in hosts:
        role = " and ".join(
            ([host._quorum.noun] if host.is_controller else [])
            + (["broker"] if host.is_broker else [])
        )
        if host.rack:
            role += f" in the rack {host.rack}"
        lines.append(f"{host.name}: {role}, {' '.join([host.hostname, *host.addresses])}")
        lines += [
            f"  {volume}: {disk.links[0]} ({disk.gib:.1f} GiB), which the first run FORMATS"
            for volume, disk in host.volumes.items()
        ] or ["  no encrypted volume"]
        lines.append(f"  {_describe_size(host)}")
    lines += _list_disk_warnings(hosts)
    lines += _list_memory_warnings(hosts)
    if has_one_broker(hosts):
        lines.append(f"note: {NO_REDUNDANCY}")
    elif sum(host.is_controller for host in hosts) < 3:
        noun = _get_quorum(any(host.uses_zookeeper for host in hosts)).noun
        lines.append(f"note: with fewer than 3 {noun}s, the cluster depends on each of them")
    return "\n".join(lines)
