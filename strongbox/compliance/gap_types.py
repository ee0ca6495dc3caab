"""The types of the catalogue of known security gaps, in `workflows.readiness.known_gaps`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any


class Severity(StrEnum):
    """How much a gap matters while it is open, the worst first."""

    #: An outsider can reach all data in a default setup.
    HIGH = "high"
    #: It needs an insider, a mistake or an optional feature, or it matters in an audit.
    MEDIUM = "medium"
    LOW = "low"


class GapKind(StrEnum):
    """Who can close a gap."""

    #: A change to strongbox.
    DEFECT = "defect"
    #: The operator, with a setting or a step.
    CLOSABLE = "closable"
    #: Nobody: any such system has it.
    INHERENT = "inherent"


class RiskGroup(StrEnum):
    """What a report's reader can do about a risk, in the report's order."""

    #: It is known to apply, and the operator can close it.
    ACTION = "action"
    #: It is only assumed to apply.
    QUESTION = "question"
    #: It is known to apply, and can only be mitigated.
    LIMIT = "limit"


@dataclass(frozen=True)
class Condition:
    """When a gap applies.

    :param text: a clause, such as "A host unlocks at boot"; empty if the gap always applies.
    :param evaluate: takes the declared cluster and contacts no host. It returns None if the cluster
        folder does not show whether the condition holds.
    """

    text: str
    evaluate: Callable[[Any], bool | None]


@dataclass(frozen=True)
class KnownGap:
    """An entry of the catalogue. Its texts are sentences, with names in backticks.

    :param id: never changes, and is never given to another gap.
    :param fix: what closes the gap or, if the operator cannot, what reduces the risk.
    :param page: where the manual has the details, such as ``audit.md#limits``.
    :param settings: the keys of the settings that close it.
    :param title: a few words for an auditor, without names of settings or commands.
    :param ruled_out_by: the record of the cluster's origin with which it does not apply.
    :param asked_with: the ID of the gap whose question in `strongbox readiness` covers this one.
    """

    id: str
    severity: Severity
    kind: GapKind
    condition: Condition
    statement: str
    fix: str
    page: str
    settings: tuple[str, ...] = ()
    title: str = ""
    ruled_out_by: str = ""
    asked_with: str = ""

    @property
    def is_general(self) -> bool:
        """Whether every cluster has it, whatever its operators do."""
        return not self.condition.text and self.kind is not GapKind.CLOSABLE

    @property
    def accepted_as(self) -> tuple[str, ...]:
        """The names in ``evidence_accepted`` of which each accepts it."""
        return tuple(filter(None, (self.id, *self.settings, self.asked_with)))


@dataclass(frozen=True)
class Risk:
    """A gap that applies to a cluster.

    :param is_certain: False if it counts only because its condition is unknown.
    """

    gap: KnownGap
    is_certain: bool

    @property
    def group(self) -> RiskGroup:
        if not self.is_certain:
            return RiskGroup.QUESTION
        return RiskGroup.ACTION if self.gap.kind is GapKind.CLOSABLE else RiskGroup.LIMIT
