"""A verification put into words: for the terminal, for programs and for an auditor's file."""

from __future__ import annotations

import datetime
import hashlib
import json
import shutil
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property
from pathlib import Path

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from rich.console import Console
from rich.table import Table
from rich.text import Text

from strongbox import version
from strongbox.roles.common import files
from strongbox.roles.common.assets import Listing
from strongbox.roles.common.claims import counted
from strongbox.roles.common.plan import PathState
from strongbox.roles.evidence.cbom import as_cbom
from strongbox.roles.evidence.inventory import Inventory
from strongbox.roles.evidence.judge import CLEAN, COULD_NOT_TELL, verdict
from strongbox.roles.evidence.kept import CBOM, SUMS
from strongbox.roles.evidence.key_age import FirstListed
from strongbox.roles.evidence.model import (
    Answer,
    Check,
    Expected,
    Looked,
    Outcome,
    setting_of,
    worst,
)
from strongbox.roles.evidence.requirements import Shown, shown

_WORDS = {
    Outcome.HOLDS: "passed",
    Outcome.FINDING: "failed",
    Outcome.UNKNOWN: "unknown",
    Outcome.OFF: "switched off",
}


def visible(text: str) -> str:
    """With escapes for all that does not print. A service names the files in its folders, and such
    a name could hide a finding, command a terminal, or have no encoding."""
    return "".join(
        letter if letter.isprintable() else letter.encode("unicode_escape").decode()
        for letter in text
    )


@dataclass(frozen=True)
class Line:
    """The same words about several hosts."""

    text: str
    hosts: tuple[str, ...]
    checks: tuple[Check, ...]


@dataclass(frozen=True)
class Claim:
    """A check with its answers, the worst first."""

    check: Check
    answers: tuple[Answer, ...]

    @property
    def outcome(self) -> Outcome:
        return self.answers[0].outcome

    @property
    def holding(self) -> str:
        """On how many hosts it holds, of how many."""
        holds = sum(answer.outcome is Outcome.HOLDS for answer in self.answers)
        return f"{holds} of {len({answer.host for answer in self.answers})}"

    @property
    def settings(self) -> list[str]:
        """The settings that switch it off on any host."""
        off = (answer for answer in self.answers if answer.outcome is Outcome.OFF)
        return [*dict.fromkeys(line for answer in off for line in answer.evidence)]

    @property
    def is_off_everywhere(self) -> bool:
        return all(answer.outcome is Outcome.OFF for answer in self.answers)

    @property
    def ran(self) -> bool:
        """Whether any part of it was evaluated, or was meant to be."""
        return not self.is_off_everywhere or any(answer.remainder for answer in self.answers)

    def as_data(self) -> dict[str, object]:
        return {
            **asdict(self.check),
            "outcome": self.outcome,
            "answers": [
                {"host": item.host, "outcome": item.outcome, "evidence": item.evidence}
                | ({"remainder": item.remainder} if item.remainder else {})
                for item in self.answers
            ],
        }


@dataclass(frozen=True)
class Report:
    """
    :param versions: what runs, by the name of the software, with the hosts that have it.
    :param weaker: weaker choices that settings permit, with the hosts.
    :param accepted: the reasons for them, and their last days, by the setting.
    :param texts: that it is grouped by: keys of `requirements.TEXTS`.
    :param manifest: SHA-256 of files as they lie on hosts, by path and digest, with the hosts.
    :param left_out: hosts of the cluster that it says nothing of.
    :param uninspected: those of ``hosts`` that could not be inspected.
    :param short_of: by the code of a requirement, the settings that ask for less than it does.
    :param strongbox: the version that has checked all this.
    """

    cluster: str
    time: datetime.datetime
    hosts: tuple[str, ...]
    answers: tuple[Answer, ...]
    versions: Mapping[str, Mapping[str, Sequence[str]]]
    weaker: Mapping[str, Sequence[str]]
    manifest: Mapping[tuple[str, str], Sequence[str]]
    left_out: Sequence[str] = ()
    accepted: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    texts: Sequence[str] = ()
    uninspected: Sequence[str] = ()
    short_of: Mapping[str, Sequence[str]] = field(default_factory=dict)
    strongbox: str = field(default_factory=version.running)
    inventory: Inventory = field(default_factory=Inventory)

    @staticmethod
    def of(
        cluster: str,
        declared: Mapping[str, Expected],
        looked: Mapping[str, Looked],
        answers: Iterable[Answer],
        time: datetime.datetime,
        left_out: Sequence[str] = (),
        first_listed: FirstListed | None = None,
    ) -> Report:
        """With everything that hosts said made visible."""
        versions: dict[str, dict[str, list[str]]] = {}
        weaker: dict[str, list[str]] = {}
        manifest: dict[tuple[str, str], list[str]] = {}
        short_of: dict[str, list[str]] = {}
        for name, item in sorted(declared.items()):
            for code, settings in item.short_of.items():
                short_of.setdefault(code, []).extend(settings)
            for choice in item.weaker:
                weaker.setdefault(choice, []).append(name)
            seen = looked[name].host or {}
            for software, release in seen.get("versions", {}).items():
                by_version = versions.setdefault(visible(software), {})
                by_version.setdefault(visible(release), []).append(name)
            for path, state in seen.get("paths", {}).items():
                # In place of the paths there can be an error.
                if isinstance(state, PathState) and state.sha256:
                    digest = visible(state.sha256)
                    manifest.setdefault((visible(path), digest), []).append(name)
        versions.pop("error", None)
        told = tuple(
            replace(it, evidence=tuple(map(visible, it.evidence)), remainder=visible(it.remainder))
            for it in answers
        )
        first = next(iter(declared.values()))
        listings = {name: Listing(gaps=("the host was left out",)) for name in left_out}
        for name in declared:
            problem = looked[name].problem
            listings[name] = looked[name].assets + Listing(gaps=(problem,) if problem else ())
        inventory = Inventory.of(
            listings, first.cryptoperiods, first_listed or {}, time.date(), visible
        )
        return Report(
            cluster, time, tuple(sorted(declared)), told, versions, weaker,
            dict(sorted(manifest.items())), left_out, first.accepted, first.texts,
            [name for name in sorted(declared) if looked[name].host is None], short_of,
            inventory=inventory,
        )  # fmt: skip

    @property
    def verdict(self) -> int:
        return verdict(self.answers)

    @property
    def headline(self) -> str:
        passed = "all enabled checks passed" if self.count(Outcome.OFF) else "all checks passed"
        return self._summary(passed, "some checks unknown", "weaker setting")

    @property
    def totals(self) -> str:
        """How many checks have each outcome."""
        parts = [
            f"{count} {word}" for outcome, word in _WORDS.items() if (count := self.count(outcome))
        ]
        hosts = counted(len(self.hosts), "host")
        down = f" ({', '.join(self.uninspected)} could not be inspected)" * bool(self.uninspected)
        return f"{counted(len(self.claims), 'check')} on {hosts}: {', '.join(parts)}{down}"

    @property
    def _stored_verdict(self) -> str:
        """The headline in the words that ``report.json`` has always had: scripts may compare it."""
        passed = "every claim holds"
        partly = sum(claim.ran and claim.outcome is Outcome.OFF for claim in self.claims)
        if partly and not self.weaker:  # a weaker choice qualifies it already
            passed += f", but {partly} {'is' if partly == 1 else 'are'} switched off in part"
        return self._summary(passed, "not every claim could be checked", "weaker choice")

    def _summary(self, passed: str, unknown: str, setting: str) -> str:
        found, weaker = len(self.lines(Outcome.FINDING)), len(self.weaker)
        words = [counted(found, "finding")] if found else []
        if self.verdict == COULD_NOT_TELL:
            words.append(unknown)
        if self.verdict == CLEAN:
            words.append(passed)
            words += [f"but {counted(weaker, setting)}"] if weaker else []
        words += [f"without {' '.join(self.left_out)}"] if self.left_out else []
        return ", ".join(words)

    @property
    def colour(self) -> str:
        if self.verdict == CLEAN:
            return "yellow" if self.weaker or self.left_out else "green"
        return "red" if self.lines(Outcome.FINDING) else "yellow"

    @cached_property
    def claims(self) -> list[Claim]:
        """Those that do not hold first."""
        by_check: dict[Check, list[Answer]] = {}
        for answer in self.answers:
            by_check.setdefault(answer.check, []).append(answer)
        order = list(Outcome)
        found = [
            Claim(check, tuple(sorted(items, key=lambda item: order.index(item.outcome))))
            for check, items in by_check.items()
        ]
        return sorted(found, key=lambda claim: (order.index(claim.outcome), claim.check.id))

    @cached_property
    def requirements(self) -> dict[str, list[Shown]]:
        """What the claims of this report are evidence of, by text."""
        return shown(self.texts, (claim.check for claim in self.claims))

    def codes(self, check: Check) -> list[str]:
        """Of the requirements that it is evidence of."""
        return [
            item.code
            for items in self.requirements.values()
            for item in items
            if check in item.checks
        ]

    def outcomes(self, requirements: Iterable[Shown]) -> list[Outcome]:
        """Return the worst outcome of each requirement's checks.

        A requirement is about the cluster, so it is unknown at best when hosts were left out.
        """
        best = Outcome.UNKNOWN if self.left_out else Outcome.HOLDS
        found = []
        for item in requirements:
            off = [Outcome.OFF] if self.short_of.get(item.code) else []
            found.append(worst([best, *off, *(claim.outcome for claim in self.claims_of(item))]))
        return found

    def claims_of(self, requirement: Shown) -> list[Claim]:
        return [claim for claim in self.claims if claim.check in requirement.checks]

    def settings_of(self, requirement: Shown) -> list[str]:
        """Return the settings that switch off a requirement or any of its checks."""
        off = (setting for claim in self.claims_of(requirement) for setting in claim.settings)
        return [*dict.fromkeys((*off, *self.short_of.get(requirement.code, ())))]

    @property
    def switched_off(self) -> dict[str, list[Check]]:
        """The checks that each setting switches off."""
        found: dict[str, list[Check]] = {}
        for claim in self.claims:
            for setting in claim.settings:
                found.setdefault(setting, []).append(claim.check)
        return dict(sorted(found.items()))

    def why(self, choice: str) -> Mapping[str, str]:
        """The declared reason for a weaker choice, and its last day."""
        return self.accepted.get(setting_of(choice), {})

    def lines(self, outcome: Outcome) -> list[Line]:
        """What was found, or why something could not be told: each in one line."""
        # A finding belongs to its check; a host that is down is one reason for many.
        grouped: dict[tuple[str, object], list[Answer]] = {}
        for answer in self.answers:
            if answer.outcome is outcome:
                for text in answer.evidence:
                    by = answer.check if outcome is Outcome.FINDING else answer.host
                    grouped.setdefault((text, by), []).append(answer)
        hosts: dict[tuple[str, tuple[Check, ...]], list[str]] = {}
        for (text, _), answers in grouped.items():
            checks = tuple(dict.fromkeys(answer.check for answer in answers))
            hosts.setdefault((text, checks), []).extend(answer.host for answer in answers)
        return [
            Line(text, tuple(dict.fromkeys(names)), checks)
            for (text, checks), names in hosts.items()
        ]

    def count(self, outcome: Outcome) -> int:
        return sum(claim.outcome is outcome for claim in self.claims)

    @property
    def holding(self) -> int:
        return self.count(Outcome.HOLDS)

    @cached_property
    def cbom(self) -> bytes:
        return as_cbom(self.inventory, self.cluster, self.time, self.strongbox).encode()

    def as_json(self) -> str:
        return json.dumps(
            {
                "cluster": self.cluster,
                "time": self.time.isoformat(timespec="seconds"),
                "strongbox": self.strongbox,
                "exit_code": self.verdict,
                "verdict": self._stored_verdict,
                "hosts": self.hosts,
                "left_out": self.left_out,
                "versions": self.versions,
                "weaker_by_setting": self.weaker,
                "accepted": self.accepted,
                # Scripts expect in "claims" what it has always had: the checks that ran.
                "claims": [it.as_data() for it in self.claims if it.ran],
                "switched_off": [it.as_data() for it in self.claims if not it.ran],
                "requirements": [
                    {
                        "text": text,
                        "code": item.code,
                        "title": item.requirement.title,
                        "outcome": outcome,
                        "claims": [check.id for check in item.checks],
                        "switched_off_by": self.settings_of(item),
                        "not_shown": item.requirement.beyond,
                    }
                    for text, items in self.requirements.items()
                    for item, outcome in zip(items, self.outcomes(items), strict=True)
                ],
                "inventory": self.inventory.as_data(),
                "cbom_sha256": hashlib.sha256(self.cbom).hexdigest(),
                "files": [
                    {"path": path, "sha256": digest, "hosts": hosts}
                    for (path, digest), hosts in self.manifest.items()
                ],
            },
            indent=1,
        )

    def as_html(self, digest: str) -> str:
        """One page that needs nothing else.

        :param digest: SHA-256 of the same report as JSON.
        """
        return page(
            "report.html.j2",
            report=self,
            findings=self.lines(Outcome.FINDING),
            unknown=self.lines(Outcome.UNKNOWN),
            digest=digest,
            names=self.names,
        )

    def names(self, hosts: Sequence[str]) -> str:
        return "all hosts" if len(hosts) == len(self.hosts) > 1 else " ".join(hosts)


def page(template: str, **values: object) -> str:
    """Of ``templates/``; whatever is put in, none of it is taken for HTML."""
    templates = Environment(
        loader=FileSystemLoader(Path(__file__).parent / "templates"),
        undefined=StrictUndefined,
        autoescape=True,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    shared = {"outcome": Outcome, "worst": worst, "counted": counted, "words": _WORDS}
    return templates.get_template(template).render(**shared, **values)


def show(report: Report, console: Console, every: bool = False) -> None:
    """Findings, what could not be told, what settings permit, and claims that do not hold.

    :param every: all claims.
    """

    def table(title: str, style: str, rows: Iterable[tuple[str | Text, ...]]) -> None:
        found = list(rows)
        if not found:
            return
        console.print(f"\n[bold {style}]{title}[/]")
        made = Table(show_header=False, box=None, pad_edge=False, padding=(0, 2, 0, 0))
        for row in found:
            # A bare string would be read as markup.
            made.add_row(*(Text(cell) if isinstance(cell, str) else cell for cell in row))
        console.print(made)

    table("findings", "red", (
        (line.checks[0].id, report.names(line.hosts), line.text)
        for line in report.lines(Outcome.FINDING)
    ))  # fmt: skip
    table("unknown", "yellow", (
        (line.checks[0].id if len(line.checks) == 1 else f"{len(line.checks)} checks",
         report.names(line.hosts), line.text)
        for line in report.lines(Outcome.UNKNOWN)
    ))  # fmt: skip
    table("ignored dates", "yellow", ((line,) for line in report.inventory.ignored_dates))
    table("weaker settings", "yellow", (
        (report.names(hosts), choice) for choice, hosts in report.weaker.items()
    ))  # fmt: skip
    table("switched off", "default", (
        (setting, " ".join(check.id for check in checks))
        for setting, checks in report.switched_off.items()
    ))  # fmt: skip
    marks = {
        Outcome.HOLDS: ("✓", "green"),
        Outcome.FINDING: ("✗", "red"),
        Outcome.UNKNOWN: ("?", "yellow"),
        Outcome.OFF: ("-", "yellow"),
    }
    table("checks" if every else "failed checks", "default", (
        (Text.assemble(marks[claim.outcome], f" {claim.check.id}"), claim.check.claim,
         claim.holding if every else f"passed on {claim.holding}")
        for claim in sorted(report.claims, key=lambda claim: claim.check.id)
        if every or claim.outcome is Outcome.FINDING
    ))  # fmt: skip
    software = (
        f"{name} {', '.join(versions)}" for name, versions in sorted(report.versions.items())
    )
    console.print(Text(f"\n{'; '.join([*software, f'checked by strongbox {report.strongbox}'])}"))
    console.print(
        f"[bold {report.colour}]{report.cluster}: {report.headline}[/]. {report.totals}",
        soft_wrap=True,
    )


def write(report: Report, folder: str) -> Path:
    """Keeps the report as a page and as JSON, with their digests beside them.

    :return: the folder of this report.
    """
    place = Path(folder) / report.cluster / f"{report.time:%Y-%m-%dT%H%M%SZ}"
    # A run that is killed leaves no half of a report, which others would ask about.
    new = place.with_name(f".{place.name}")
    new.mkdir(mode=0o700, parents=True, exist_ok=True)
    data = report.as_json().encode()
    digest = hashlib.sha256(data).hexdigest()
    html = report.as_html(digest).encode()
    sums = ""
    for name, content in {"report.json": data, "report.html": html, CBOM: report.cbom}.items():
        files.write(new / name, content)
        sums += f"{hashlib.sha256(content).hexdigest()}  {name}\n"
    files.write(new / SUMS, sums.encode())
    if place.exists():  # another one ended in the same second
        shutil.rmtree(place)
    new.replace(place)
    files.sync_folder(place.parent)
    return place
