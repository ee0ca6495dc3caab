"""Finds what a cluster folder lacks for production, without contacting a host or a service.

The items come from the settings' `Recommended` fields, the weaker settings in use, and the known
gaps that an operator can close. Only what no single setting decides is added here.
"""

from __future__ import annotations

import datetime
import difflib
import itertools
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import Any

from strongbox.compliance.acceptance import find_acceptance_problem
from strongbox.compliance.crypto_assets import KeyKind
from strongbox.compliance.cryptoperiods import DATES_SETTING, is_in_future, today_utc
from strongbox.compliance.gap_types import GapKind, Risk, Severity
from strongbox.custody import recovery_drill_log
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import CustodyError, KeyContext
from strongbox.engine.recommendations import Recommended, judge_server
from strongbox.engine.settings import RoleSettings, SettingsError
from strongbox.inventory.cluster import ROLES, Cluster
from strongbox.operator_io import git
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.pki.cluster_cas import ClusterCas, load_cluster_cas
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.roles.kafka.supported_releases import find_release_by_file_name
from strongbox.roles.messages.evidence import topics_allowing_plaintext
from strongbox.services.release_lines import LINES, ZOOKEEPER_LINE
from strongbox.wiring.cluster_origin import FIRST_RELEASE, NO_TAKEOVER
from strongbox.wiring.former_hosts import _find_exposures
from strongbox.workflows.readiness import report_signers
from strongbox.workflows.readiness.gap_conditions import (
    list_cas_outside_key_service,
    list_own_receivers,
)
from strongbox.workflows.readiness.known_gaps import find_risks, list_known_gaps
from strongbox.workflows.readiness.setting_places import Paste, SettingPlaces
from strongbox.workflows.verify.weaker_settings import WeakerSetting, find_weaker_settings

_REPLICAS = 3
_RANKS = {Severity.HIGH: 10, Severity.MEDIUM: 50, Severity.LOW: 80}
_WEAKER_RANK = 5
_RENEWAL = "scheduled-renewal"
_FORMER_HOSTS = "former-hosts"
#: The ID of the one question that stands for all known gaps that earlier releases leave.
EARLIER_RELEASES = "skipped-upgrade-steps"
#: The ID of the question that a folder outside Git gets.
FOLDER_IN_GIT = "folder-in-git"
#: Up to this rank, an open item risks the data or an outage.
_KAFKA_RELEASE = "maintained-kafka"
_LAST_REQUIRED_RANK = 20
#: The known gaps that stand for a required step of an upgrade.
_UPGRADE_STEPS = ("unconverted-ca-directory", "unlisted-client-records")
_WEAKER = "any other weaker setting"
#: The order of docs/production.md, in which no step undoes another. The others follow by rank.
_ORDER = (
    FOLDER_IN_GIT, *_UPGRADE_STEPS, EARLIER_RELEASES, _FORMER_HOSTS,
    "kafka_default_replication_factor", _WEAKER,
    "custody_kind", "custody_recipients", DATES_SETTING,
    "tls_ca_key_service",
    "audit_siem", "audit_found", "metrics_port",
)  # fmt: skip


class State(StrEnum):
    OPEN = "open"
    ACCEPTED = "accepted"
    #: Only a person can know.
    QUESTION = "question"
    #: The folder shows that it is in place.
    DONE = "done"


@dataclass(frozen=True)
class Command:
    """A step that is a line of shell. ``-i INVENTORY`` stands for the cluster's inventory."""

    line: str


#: A step in words, a command to run, or lines to paste.
Step = str | Command | Paste


@dataclass(frozen=True)
class Item:
    """Something that production needs.

    :param id: its name in ``evidence_accepted``: a setting's, or else a hyphenated one.
    :param problems: what the folder lacks.
    :param gaps: the IDs of the known gaps that it closes. Accepting all of them accepts it too.
    :param condition: for a question about a known gap, the statement under which it applies.
    :param is_nested: it is about a weaker setting inside the setting that ``id`` names.
    """

    id: str
    rank: int
    title: str
    why: str
    page: str
    state: State = State.OPEN
    problems: Sequence[str] = ()
    steps: Sequence[Step] = ()
    gaps: Sequence[str] = ()
    reason: str = ""
    until: str = ""
    condition: str = ""
    is_nested: bool = False

    @property
    def is_required(self) -> bool:
        is_urgent = self.rank <= _LAST_REQUIRED_RANK or self.id in _UPGRADE_STEPS
        return self.state is State.OPEN and is_urgent


@dataclass(frozen=True)
class RecommendedSetting:
    key: str
    role: type[RoleSettings]
    attribute: str
    advice: Recommended


def list_recommended_settings() -> list[RecommendedSetting]:
    """Return the settings whose fields have a recommendation, the most important first."""
    found = [
        RecommendedSetting(role.full_key(name), role, name, item)
        for role in ROLES
        for name, info in role.model_fields.items()
        for item in info.metadata
        if isinstance(item, Recommended)
    ]
    return sorted(found, key=lambda setting: setting.advice.rank)


def assess_readiness(
    cluster: Cluster, places: SettingPlaces, pipeline_problems: Sequence[str] | None
) -> list[Item]:
    """Return all items that apply to a cluster, the most important first.

    :param pipeline_problems: those of the folder's CI pipeline; None if it has none.
    :raises SettingsError: if ``evidence_accepted`` has a misspelt ID.
    """
    _validate_accepted_ids(cluster)
    risks = [risk for risk in find_risks(cluster) if risk.gap.kind is GapKind.CLOSABLE]
    if not _has_cas(cluster):  # `ca init` is going to record these
        origin = {FIRST_RELEASE} if cluster.joins else {FIRST_RELEASE, NO_TAKEOVER}
        risks = [risk for risk in risks if risk.gap.ruled_out_by not in origin]
    items = [
        _assess_redundancy(cluster, places),
        *_assess_key_holders(cluster, places),
        _assess_renewal(pipeline_problems),
        *_assess_kafka_release(cluster),
        *_assess_key_dates(cluster, places),
        *_assess_former_hosts(cluster),
        *_ask_about_version_control(),
        *_list_questions(cluster),
        *_ask_about_earlier_releases(risks),
    ]
    for setting in list_recommended_settings():
        items += _assess_setting(cluster, places, setting)
    items += _list_weaker_items(cluster, places)
    for risk in risks:
        if EARLIER_RELEASES not in risk.gap.accepted_as:
            _add_risk(items, risk)
    return sorted((_apply_acceptance(cluster, item) for item in items), key=lambda item: item.rank)


def sort_for_applying(items: Sequence[Item]) -> list[Item]:
    """Return the items in the order in which to apply them."""

    def locate(item: Item) -> tuple[int, int]:
        is_weaker = item.rank == _WEAKER_RANK and item.state is not State.QUESTION
        name = _WEAKER if is_weaker and item.id not in _ORDER else item.id
        return _ORDER.index(name) if name in _ORDER else len(_ORDER), item.rank

    return sorted(items, key=locate)


def _conclude(item: Item, problems: Sequence[str], steps: Sequence[Step]) -> Item:
    if problems:
        return replace(item, state=State.OPEN, problems=problems, steps=steps)
    return replace(item, state=State.DONE)


def _run(deploy: str, options: str = "") -> Command:
    return Command(f"strongbox run {deploy} {options}".rstrip())


def _with_inventory(line: str) -> Command:
    command, dashes, options = line.partition(" --")
    return Command(" ".join([command, "-i", "INVENTORY"]) + dashes + options)


def _has_cas(cluster: Cluster) -> bool:
    return any(cluster.ca_folder.glob("*.crt"))


def _locate_anchor(cluster: Cluster) -> Path:
    return locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)


def _list_luks_volumes(cluster: Cluster) -> list[KeyContext]:
    return [
        KeyContext(cluster.name, node.volumes_host, name, "")
        for node in cluster.nodes.values()
        for name, volume in node.volumes.layout.items()
        if volume.encryption == "luks"
    ]


# Settings with a recommendation


@dataclass
class _Assessment:
    """A recommended setting in one cluster. A function in `_REFINEMENTS` may change it.

    :param value: the value to paste.
    :param hosts: those to which the setting applies; none if the cluster does not need it.
    :param shortfalls: for each host whose value falls short, why.
    :param problems: what the folder lacks besides the setting.
    :param before: the steps before the setting is pasted.
    :param note: what the operator must adapt or provide.
    :param question: what is left that this machine cannot know.
    """

    cluster: Cluster
    places: SettingPlaces
    value: Any
    hosts: list[str]
    shortfalls: dict[str, str]
    after: list[Step]
    note: str
    problems: list[str] = field(default_factory=list)
    before: list[Step] = field(default_factory=list)
    question: str = ""


def _assess_setting(
    cluster: Cluster, places: SettingPlaces, setting: RecommendedSetting
) -> Iterator[Item]:
    advice = setting.advice
    by_host = {
        node.name: settings
        for node in cluster.service_nodes
        for settings in vars(node).values()
        if isinstance(settings, setting.role)
    }
    hosts = [name for name, settings in by_host.items() if advice.applies(settings)]
    shortfalls = {
        name: shortfall
        for name in hosts
        if (shortfall := advice.find_problem(getattr(by_host[name], setting.attribute)))
    }
    after: list[Step] = [*map(_with_inventory, advice.then)]
    found = _Assessment(cluster, places, advice.value, hosts, shortfalls, after, advice.note)
    if refine := _REFINEMENTS.get(setting.key):
        refine(found)
    if not found.hosts:
        return
    problems = []
    for shortfall in dict.fromkeys(found.shortfalls.values()):
        names = [name for name, text in found.shortfalls.items() if text == shortfall]
        where = "" if len(names) == len(by_host) else f" on {abbreviate(names)}"
        problems.append(f"{setting.key} {shortfall}{where}")
    steps = [*found.before]
    if found.shortfalls:
        # The other hosts may refuse the setting.
        only_these = len(hosts) < len(by_host)
        steps += filter(None, [found.note])
        steps += places.plan(setting.key, found.value, [*found.shortfalls], only_these)
    item = Item(setting.key, advice.rank, advice.title, advice.why, advice.page)
    item = _conclude(item, problems + found.problems, steps + found.after)
    if item.state is State.DONE and found.question:
        item = replace(item, state=State.QUESTION, title=found.question)
    yield item


def _refine_cryptoperiods(found: _Assessment) -> None:
    cluster, usual_days = found.cluster, found.value
    kinds = _list_key_kinds(cluster)
    has_key_service = KeyKind.WRAPPING in kinds and cluster.any_host.custody.kind != "local"
    if not (has_key_service or kinds & {KeyKind.EBS, KeyKind.MESSAGE}):
        found.note = ""
    days = cluster.any_host.evidence.cryptoperiod_days
    needed = [kind for kind in usual_days if kind in kinds]
    missing = [kind for kind in needed if kind not in days]
    # Policies differ, but a period of many times the usual one is none.
    too_long = [kind for kind in needed if days.get(kind, 0) > max(2 * usual_days[kind], 1825)]
    shortfalls = [f"has no {', '.join(missing)}"] if missing else []
    shortfalls += [f"allows {days[kind]} days for {kind}" for kind in too_long]
    if days and shortfalls:
        found.shortfalls = dict.fromkeys(found.hosts, " and ".join(shortfalls))
    found.value = days | {kind: usual_days[kind] for kind in missing + too_long}


def _list_key_kinds(cluster: Cluster) -> set[KeyKind]:
    """Return the kinds of key that the cluster has."""
    kinds = {KeyKind.CERTIFICATE, KeyKind.CA}
    if _list_luks_volumes(cluster):
        kinds |= {KeyKind.MACHINE, KeyKind.RECOVERY, KeyKind.VOLUME, KeyKind.WRAPPING}
    volumes = [volume for node in cluster.nodes.values() for volume in node.volumes.layout.values()]
    if any(volume.ebs_volume for volume in volumes) or cluster.any_host.ebs.instance:
        kinds.add(KeyKind.EBS)
    if cluster.any_host.messages.topics:
        kinds |= {KeyKind.MESSAGE, KeyKind.SIGNING}
    return kinds


def _refine_siem(found: _Assessment) -> None:
    for name in list_own_receivers(found.cluster):
        found.problems.append(f"audit_siem names {name}, which is one of the cluster's hosts")
        found.before.append("Name a receiver that the cluster's operators do not control.")
    for path in sorted({node.audit.siem_ca_file for node in found.cluster.nodes.values()}):
        if path and not Path(path).expanduser().is_file():
            found.problems.append(f"audit_siem_ca_file names {path}, which does not exist")
            found.before.append(f"Save the CA of the receiver's certificate as {path}.")


def _refine_signing(found: _Assessment) -> None:
    signing = found.cluster.any_host.evidence.signing
    key = signing.key.strip() or found.value
    found.value = key
    exists = Path(key).expanduser().is_file()
    if not exists and not found.shortfalls and report_signers.list_fingerprints(signing):
        # As in a CI job without secrets.
        found.question = f"This machine lacks {key}. Has everyone who verifies a listed key there?"
        return
    commands = []
    if not exists or not report_signers.is_listed(signing, key):
        found.problems.append(
            f"{signing.signers} does not list {key}" if exists else f"{key} does not exist"
        )
        commands += report_signers.list_setup_commands(signing, key)
    if signing.read_start_date() is None:
        if not commands:
            found.problems.append(f"{signing.signers} does not say since when reports are signed")
        commands.append(report_signers.format_start_command(signing))
    found.before += map(Command, commands)


def _refine_key_tests(found: _Assessment) -> None:
    custody, volumes = found.cluster.any_host.custody, _list_luks_volumes(found.cluster)
    if not volumes:
        found.hosts = []
        return
    today, limit = today_utc(), custody.try_days or found.value
    anchor, wrapper = _locate_anchor(found.cluster), custody.create_key_wrapper()
    backups = KeyBackupStore(custody.records_dir, wrapper, anchor)
    is_installed = any(map(backups.list_recovery_keys, volumes))
    for holder in wrapper.holders():
        dates = recovery_drill_log.read_drill_dates(anchor, holder)
        keys = recovery_drill_log.read_tested_keys(anchor, holder)
        who = holder if custody.kind == "local" else "the key service"
        untested, changed = [], []
        for volume in volumes:
            name = f"{volume.host}/{volume.volume}"
            if name not in dates or not 0 <= (today - dates[name]).days <= limit:
                untested.append(name)
                continue
            has_changed = _have_keys_changed(backups, volume, dates[name], keys.get(name, ""))
            if has_changed:
                changed.append(name)
            elif has_changed is None:
                found.question = (
                    f"The keys of {name} changed on the day of their test, {dates[name]}. Did "
                    "every key holder run `strongbox run try-keys` after the change?"
                )
        if untested and not is_installed:
            found.problems = ["no volume is set up yet"]
            found.after.insert(0, "Once the cluster is installed:")
            break
        if untested:
            count = count_with_noun(len(untested), "volume")
            found.problems.append(f"{who} has no recent key test of {count}")
        if changed:
            found.problems.append(
                f"the keys of {abbreviate(changed)} have changed since their test with {who}"
            )
    if custody.kind == "local" and len(custody.recipients) > 1:
        found.after.append("For an identity from a safe, add `--data custody_identity_file=FILE`.")


def _have_keys_changed(
    backups: KeyBackupStore, volume: KeyContext, day: datetime.date, tested: str
) -> bool | None:
    """Return whether a volume got a new key after a key test; None if only its host can tell.

    :param tested: the test's digest of the volume key and of the other two keys' epochs.
    """
    listed = backups.get_header_list(volume)
    created = listed.read_key_dates()
    newest = max(created.values(), default="")
    if newest != str(day) or not tested:
        return newest > str(day)
    # The folder does not record the machine key's epoch. It is at most that of the header backup.
    header_epoch = max(listed.list_epochs(), default=0)
    recovery_epoch = max((backup.epoch for backup in backups.list_recovery_keys(volume)), default=0)
    digests = [key for key in created if not key.startswith("recovery-")]
    for volume_key, epoch in itertools.product(digests, range(1, min(header_epoch, 10_000) + 1)):
        if recovery_drill_log.compute_keys_digest(volume_key, epoch, recovery_epoch) == tested:
            # A rotation backs up the header twice, so a later machine key would show here.
            return False if header_epoch < epoch + 2 else None
    return True if len(digests) > 1 else None  # the volume key of an earlier release has no date


def _refine_ca_keys(found: _Assessment) -> None:
    cluster = found.cluster
    if not _has_cas(cluster):
        if not found.shortfalls:
            found.problems.append("the cluster has no CAs yet")
        found.after += map(_with_inventory, ("strongbox ca policy", "strongbox ca init"))
        return
    cas = load_cluster_cas(cluster.any_host.tls.ca_dir, cluster.name)
    outside = list_cas_outside_key_service(cluster)
    unlisted = [ca.key_path.name for ca in outside if ca.reference]
    if unlisted:
        found.problems.append(f"the trust anchor does not list {abbreviate(unlisted)}")
        found.after.append(
            f"Find out who changed {cas.folder}, and restore it and the anchor from one commit."
        )
    elif outside:
        found.problems.append(f"the keys of {abbreviate([ca.id for ca in outside])} are files")
        _add_steps_to_move_ca_keys(found, cas)
    else:
        _add_cleanup_of_ca_key_files(found, cas)


def _add_steps_to_move_ca_keys(found: _Assessment, cas: ClusterCas) -> None:
    if not found.cluster.any_host.tls.ca_old_key_files:
        found.after += found.places.plan("tls_ca_old_key_files", True, found.hosts)
    has_begun = any(
        cas.is_rotating(name) and generations[-1].reference
        for name, generations in cas.generations.items()
    )
    if has_begun:
        found.after += ["A rotation to the key service has begun:", _run("rotate-certs")]
    else:
        found.after += [
            Command("strongbox ca policy -i INVENTORY"),
            "Have the service's administrator apply that output. Once the cluster is installed:",
            _run("rotate-certs", "--rotate ca"),
        ]
    found.after.append(
        "Finish the rotation and delete the old keys as it says. Then remove tls_ca_old_key_files."
    )


def _add_cleanup_of_ca_key_files(found: _Assessment, cas: ClusterCas) -> None:
    """Add what is left to do once the keys of all CAs in use are in the key service."""
    retired = [ca for ca in cas.all_generations() if not ca.reference and ca.key_path.exists()]
    if retired:
        names = abbreviate([ca.id for ca in retired])
        found.problems.append(f"the key files of the retired CAs {names} still exist")
        found.after.append(Command(shlex.join(["rm", *(str(ca.key_path) for ca in retired)])))
    if found.cluster.any_host.tls.ca_old_key_files:
        place = found.places.describe("tls_ca_old_key_files", found.hosts)
        found.problems.append("tls_ca_old_key_files is still set")
        found.after.append(f"Remove tls_ca_old_key_files from {place}.")


#: For a setting whose value alone does not show that the protection is in place.
_REFINEMENTS: Mapping[str, Callable[[_Assessment], None]] = {
    "evidence_cryptoperiod_days": _refine_cryptoperiods,
    "audit_siem": _refine_siem,
    "evidence_signing_key": _refine_signing,
    "custody_try_days": _refine_key_tests,
    "tls_ca_key_service": _refine_ca_keys,
}


# What no single setting decides


#: A problem, and the steps that solve it.
_Shortfall = tuple[str, list[Step]]


def _assess_redundancy(cluster: Cluster, places: SettingPlaces) -> Item:
    item = Item(
        # Reports list a single replica under this name, so one acceptance serves both.
        id="kafka_default_replication_factor",
        rank=8,
        title="Survive the loss of a host",
        why="With fewer than three replicas and voters, one failure stops writes or loses records.",
        page="requirements" if len(cluster.nodes) == 1 else "scaling",
    )
    problems: list[str] = []
    steps: list[Step] = []
    for problem, remedy in (
        *_find_too_few_servers(cluster),
        *_find_low_replication_defaults(cluster, places),
        *_find_unsafe_topics(cluster),
    ):
        problems.append(problem)
        steps += remedy
    return _conclude(item, problems, steps)


def _find_too_few_servers(cluster: Cluster) -> Iterator[_Shortfall]:
    sizes = {"broker": len(cluster.brokers)}
    if cluster.zookeepers:
        sizes["ZooKeeper server"] = len(cluster.zookeepers)
    if cluster.controllers:
        sizes["controller"] = len(cluster.controllers)
    too_few = [count_with_noun(size, noun) for noun, size in sizes.items() if size < _REPLICAS]
    if too_few:
        step = "Add hosts until there are three of each. They can share three hosts."
        yield f"the inventory has only {' and '.join(too_few)}", [step]


def _find_low_replication_defaults(cluster: Cluster, places: SettingPlaces) -> Iterator[_Shortfall]:
    brokers = {name: node.kafka for name, node in cluster.brokers.items() if node.kafka}
    for attribute, least in (("default_replication_factor", _REPLICAS), ("min_insync_replicas", 2)):
        values = {name: getattr(settings, attribute) for name, settings in brokers.items()}
        too_low = [name for name, value in values.items() if value < least]
        if not too_low:
            continue
        steps: list[Step] = []
        if len(brokers) >= _REPLICAS:  # otherwise, the lines would be refused
            steps += [*places.plan(f"kafka_{attribute}", least, too_low), _run("site")]
            if least == _REPLICAS:
                steps.append(_run("move-partitions", f"--move-min-replicas {_REPLICAS}"))
        yield f"kafka_{attribute} is {values[too_low[0]]}", steps


def _find_unsafe_topics(cluster: Cluster) -> Iterator[_Shortfall]:
    topics = cluster.any_host.access.topics
    weak = [
        name
        for name, topic in topics.items()
        if (topic.replicas or _REPLICAS) < _REPLICAS
        or topic.settings.get("min.insync.replicas") == "1"
    ]
    if weak:
        steps: list[Step] = [
            "Remove `replicas` and `min.insync.replicas` from those topics.",
            _run("move-partitions", f"--move-min-replicas {_REPLICAS}"),
            _run("access"),
        ]
        yield f"access_topics asks for fewer replicas of {abbreviate(weak)}", steps
    unclean = [
        name
        for name, topic in topics.items()
        if topic.settings.get("unclean.leader.election.enable") == "true"
    ]
    if unclean:
        # Removing the property would leave it on the topic.
        steps = ["Set `unclean.leader.election.enable` to False for those topics.", _run("access")]
        yield f"access_topics allows unclean leader elections for {abbreviate(unclean)}", steps


def _assess_key_holders(cluster: Cluster, places: SettingPlaces) -> Iterator[Item]:
    custody, volumes = cluster.any_host.custody, _list_luks_volumes(cluster)
    if not volumes:
        return
    item = Item(
        id="custody_recipients",
        rank=12,
        title="Have a second key holder",
        why="If the only key that unlocks the volumes is lost, so is their data after a reboot.",
        page="custody",
    )
    wrapper = custody.create_key_wrapper()
    problems: list[str] = []
    steps: list[Step] = []
    if custody.kind != "local":
        item = replace(item, id="custody_kind", title="Wrap the disk keys with the key service")
        for endpoint in custody.list_boot_endpoints():
            if shortfall := judge_server(endpoint.url):
                problems.append(f"the address of the key service {shortfall}")
                steps.append("Name your key service in the `custody_` settings.")
    elif len(custody.recipients) < 2:
        problems.append("custody_recipients has only one recipient")
        file = f"~/.config/strongbox/{cluster.name}-second.age"
        steps += [
            "Have a colleague run this, or run it yourself and move the file to a safe:",
            # Not the placeholder, which may be dropped: this command has no default inventory.
            Command(f"strongbox custody init -i {shlex.quote(places.path)} --identity {file}"),
            f"Paste only the printed lines custody_recipients and {DATES_SETTING} into "
            f"{places.describe('custody_recipients', [*cluster.nodes])}, in place of any earlier "
            "values.",
            "Or change to a key service. If the cluster is installed, then run:",
        ]
    else:
        try:
            wrapper.wrap(bytes(32), replace(volumes[0], purpose="recovery"))
        except CustodyError as error:  # a recipient has a typo
            problems.append(str(error))
    backups = KeyBackupStore(custody.records_dir, wrapper)
    if stale := [
        f"{volume.host}/{volume.volume}" for volume in volumes if not backups.is_current(volume)
    ]:
        problems.append(f"the keys of {abbreviate(stale)} are still wrapped for former holders")
    steps += [Command("strongbox custody rewrap -i INVENTORY"), _run("rotate-volume-keys")]
    yield _conclude(item, problems, steps)


def _assess_kafka_release(cluster: Cluster) -> Iterator[Item]:
    """Yield an open item if a broker's declared Kafka is past its end of life, and strongbox
    supports a later one.
    """
    archives = {node.kafka.archive for node in cluster.brokers.values() if node.kafka}
    releases = filter(None, map(find_release_by_file_name, archives))
    lines = [ZOOKEEPER_LINE] if cluster.zookeepers else [LINES[it.name] for it in releases]
    last_end = max(line.end_of_life for line in LINES.values())
    problems = {
        f"Kafka {line.name} {problem}"
        for line in lines
        if line.end_of_life < last_end and (problem := line.describe_end_of_life(today_utc()))
    }
    if not problems:
        return
    item = Item(
        id=_KAFKA_RELEASE,
        rank=21,
        title="Run a maintained Kafka release",
        why="A vulnerability in an unmaintained release may never be fixed.",
        page="upgrade-kafka",
    )
    steps: list[Step] = ["Install the newest supported release, or upgrade to it."]
    if cluster.zookeepers:
        steps.insert(0, "Kafka 4 has no ZooKeeper: use KRaft, or migrate to it.")
    yield _conclude(item, sorted(problems), steps)


def _assess_key_dates(cluster: Cluster, places: SettingPlaces) -> Iterator[Item]:
    node = cluster.any_host
    periods = node.evidence.cryptoperiods
    recipients: list[str] = []
    if node.custody.kind == "local" and _list_luks_volumes(cluster):
        recipients += node.custody.recipients
    for topic in node.messages.topics.values():
        kind, _, name = topic.keys[0].partition(":")
        if kind == "age":
            recipients += node.messages.age_recipients.get(name, ())
    if not recipients:
        return
    today = today_utc()
    dated = {key for key, day in periods.dates.items() if not is_in_future(day, today)}
    undated = sorted({*recipients} - dated)
    value = node.evidence.key_dates | dict.fromkeys(undated, str(today))
    item = Item(
        id=DATES_SETTING,
        rank=33,
        title="Date the age identities",
        why="An age identity has no recorded date, so verification cannot tell when it is overdue.",
        page="key-inventory",
    )
    steps: list[Step] = [
        *places.plan(DATES_SETTING, value, [*cluster.nodes]),
        "Replace today's date with the day on which each identity was created.",
    ]
    yield _conclude(item, [f"{recipient} has no date" for recipient in undated], steps)


def _assess_former_hosts(cluster: Cluster) -> Iterator[Item]:
    problems: list[str] = []
    steps: list[Step] = []
    for exposure in _find_exposures(cluster):
        problems.append(exposure.problem)
        if exposure.condition:
            steps.append(f"If {exposure.condition}:")
        steps.append(Command(exposure.command))
    if problems:
        yield Item(
            id=_FORMER_HOSTS,
            rank=4,
            title="Revoke the hosts that have left",
            why="A broker's or controller's certificate makes its holder a super user.",
            page="revocation",
            problems=problems,
            steps=steps,
        )


def _assess_renewal(pipeline_problems: Sequence[str] | None) -> Item:
    item = Item(
        id=_RENEWAL,
        rank=20,
        title="Add a pipeline that renews and verifies daily",
        why="Certificates are renewed only by a run, and the cluster stops when they expire.",
        page="ci",
    )
    if pipeline_problems is not None:
        return _conclude(item, pipeline_problems, [])
    steps: list[Step] = [
        Command("strongbox new . --ci github"),
        "Or use `--ci gitlab`. If you use the timer of `strongbox schedule` "
        "instead, accept this item with the name of its machine.",
    ]
    return _conclude(item, ["the folder has no CI pipeline"], steps)


_QUESTIONS = (
    Item("rehearsed-restore", 1, "Have you rehearsed a restore from disk snapshots?",
         "Replicas do not protect against a deleted topic or a lost site.", "backup"),
    Item("folder-backup", 2, "Are this folder, and the keys that it names, backed up elsewhere?",
         "The CAs and key backups cannot be recreated.", "backup"),
    Item("running-schedule", 3, "Have the scheduled renewal and verification run, and who is told "
         "if they fail?", "The folder cannot show that a job runs.", "certificates"),
    Item("tested-alerts", 4, "Has a test alert from Prometheus reached whoever is on call?",
         "Served metrics alert nobody by themselves.", "metrics"),
    Item("encrypted-root-disks", 5, "Are the hosts' root disks encrypted?",
         "strongbox encrypts only the volumes, and a root disk can be made to take their keys.",
         "threat-model"),
    Item("failure-domains", 6, "Are the hosts in separate racks or zones?",
         "Replicas that fail together are no redundancy.", "scaling"),
    Item("closed-ports", 7, "Does a firewall allow only what `strongbox ports` lists?",
         "The services listen on all addresses.", "ports"),
)  # fmt: skip
_LUKS_QUESTIONS = (
    Item("printed-recovery-keys", 2, "Are the current recovery keys printed and in a safe?",
         "If custody is lost, nothing else opens a closed volume.", "custody"),
    Item("second-operator", 3, "Can a second person deploy and unlock the volumes alone?",
         "The folder does not show who holds a key or has a login.", "team"),
    Item("rehearsed-reboot", 4, "Have you rebooted a host and seen its volumes unlocked?",
         "Unless it unlocks at boot, a host stays down until `strongbox run unlock`.",
         "boot-unlock"),
)  # fmt: skip


def list_all_questions() -> list[Item]:
    """Return the questions that do not come from the known gaps."""
    return sorted((*_QUESTIONS, *_LUKS_QUESTIONS), key=lambda item: item.rank)


def _list_questions(cluster: Cluster) -> list[Item]:
    questions = list_all_questions() if _list_luks_volumes(cluster) else _QUESTIONS
    return [replace(item, state=State.QUESTION) for item in questions]


def _ask_about_version_control() -> Iterator[Item]:
    # Not an open item: a job may run on an exported copy, and a team may use another system.
    if not git.find_work_tree(Path()):
        yield Item(
            id=FOLDER_IN_GIT,
            rank=1,
            title="This folder is not in Git. Is it versioned?",
            why="Without a history, nobody can review or undo a change to the settings, the trust "
            "anchor or the key backups.",
            page="production",
            state=State.QUESTION,
            steps=["If not:", Command("git init && git add . && git commit -m 'Add the cluster'")],
        )


def _ask_about_earlier_releases(risks: Sequence[Risk]) -> Iterator[Item]:
    gaps = [risk.gap.id for risk in risks if EARLIER_RELEASES in risk.gap.accepted_as]
    if not gaps:
        return
    yield Item(
        id=EARLIER_RELEASES,
        rank=_RANKS[Severity.HIGH],
        title="Did strongbox 2027.1.1.70124 or earlier deploy this cluster?",
        why="An upgrade alone does not repair all defects, such as keys in sudo's recordings.",
        page="upgrade-strongbox",
        state=State.QUESTION,
        gaps=gaps,
        steps=[
            "If so, follow the security fixes and the steps for that version.",
            "Then, or if not, accept this item with your answer. Reports open with it until then.",
        ],
    )


# Weaker settings, known gaps and acceptance


def _list_weaker_items(cluster: Cluster, places: SettingPlaces) -> Iterator[Item]:
    hosts_by_setting: dict[WeakerSetting, list[str]] = {}
    for node in cluster.nodes.values():
        settings = find_weaker_settings(node)
        for topic, day in topics_allowing_plaintext(node.messages).items():
            path = ("messages_topics", topic, "clear_until")
            settings.append(WeakerSetting(path, repr(day), "readers accept unencrypted records."))
        for setting in settings:
            hosts_by_setting.setdefault(setting, []).append(node.name)
    for setting, hosts in hosts_by_setting.items():
        where = "" if len(hosts) == len(cluster.nodes) else f" on {abbreviate(hosts)}"
        place = places.describe(setting.key, hosts)
        yield Item(
            id=setting.key,
            rank=_WEAKER_RANK,
            title=f"Do without the weaker setting {setting.name}",
            why=setting.meaning[:1].upper() + setting.meaning[1:],
            page="settings",
            problems=[f"it is {setting.value}{where}"],
            steps=[f"Remove it from {place}, once the hosts allow that."],
            is_nested=setting.is_nested,
        )
    if cluster.joins:
        yield Item(
            id="kafka_joins",
            rank=_WEAKER_RANK,
            title="Finish the takeover",
            why="Until then, plaintext ports can be open and ACLs are not enforced.",
            page="adopt",
            problems=["kafka_joins is set"],
            steps=[_run("adopt", "--dry")],
        )


def _add_risk(items: list[Item], risk: Risk) -> None:
    """Add a known gap to the item of the setting that closes it, or else as an item of its own."""
    gap = risk.gap
    page = gap.page.partition(".md")[0]
    for index, item in enumerate(items):
        # A nested weaker setting has its parent's name, but is another matter.
        if item.id not in gap.settings or item.is_nested:
            continue
        item = replace(item, gaps=[*item.gaps, gap.id])
        if item.page == "settings" or (item.state is State.DONE and risk.is_certain):
            problems = item.problems or [gap.condition.text]
            item = replace(item, state=State.OPEN, problems=problems, steps=[gap.fix], page=page)
        items[index] = item
        return
    item = Item(gap.id, _RANKS[gap.severity], gap.condition.text, gap.statement, page)
    if not risk.is_certain:
        question = f"Does this apply? {gap.condition.text}."
        item = replace(item, state=State.QUESTION, title=question, condition=gap.condition.text)
    items.append(replace(item, steps=[gap.fix]))


def _validate_accepted_ids(cluster: Cluster) -> None:
    known = {_RENEWAL, _FORMER_HOSTS, _KAFKA_RELEASE, FOLDER_IN_GIT}
    known |= {item.id for item in list_all_questions()}
    known |= {gap.id for gap in list_known_gaps()}
    errors = []
    for name in cluster.any_host.evidence.accepted:
        if "-" in name and name[0].islower() and name not in known:
            close = difflib.get_close_matches(name, sorted(known), n=1)
            hint = f"did you mean {close[0]!r}?" if close else "remove it"
            errors.append(f"evidence_accepted: there is no item or known gap {name!r}: {hint}")
    if errors:
        raise SettingsError("\n".join(errors))


def _apply_acceptance(cluster: Cluster, item: Item) -> Item:
    accepted = cluster.any_host.evidence.accepted
    names = [item.id] if item.id in accepted else item.gaps
    if item.state is State.DONE or not names or not accepted.keys() >= {*names}:
        return item
    for risk in (accepted[name] for name in names):
        if problem := find_acceptance_problem(risk.reason, risk.until, today_utc()):
            has_expired = risk.has_expired(today_utc())
            line = (
                f"accepted only until {risk.until}"
                if has_expired
                else f"evidence_accepted {problem}"
            )
            return replace(item, problems=[*item.problems, line])
    risk = accepted[names[0]]
    return replace(item, state=State.ACCEPTED, reason=risk.reason, until=risk.until)
