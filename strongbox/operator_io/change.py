"""One change of a run. Its line, its count and its marks all come from this value.

Runs on hosts too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

DESTRUCTIVE_MARK = " (destructive)"
_DEPENDS_MARK = " (depends on the run)"


@dataclass(frozen=True)
class Change:
    """A change that a plan announces, and that a run makes.

    :param text: what is done. With *former*, it identifies a destructive change, so it must name
        what is lost, and be the same in the plan and in the run.
    :param former: the line with the value that it replaces, if any.
    :param is_destructive: it deletes data, keys or permissions, or cannot be undone.
    :param is_notable: it is repeated above the prompt even if it is not destructive.
    :param is_cluster_wide: it is the same change whichever host makes it.
    :param depends_on_run: only the run can tell whether it is needed, or what it consists of.
    :param approved_by: the options, of which any one on the command line approves it. Each is
        ``SETTING=TARGET``, or ``SETTING`` if the change is made only to that option's target.
    :param is_routine: it belongs to a scheduled key rotation, which needs no approval.
    """

    text: str
    former: str = ""
    is_destructive: bool = False
    is_notable: bool = False
    is_cluster_wide: bool = False
    depends_on_run: bool = False
    approved_by: tuple[str, ...] = ()
    is_routine: bool = False

    @property
    def identity(self) -> str:
        """What an approval is bound to, so that it lapses if the replaced value changes."""
        return f"{self.text} (in place of {self.former})" if self.former else self.text

    def __str__(self) -> str:
        line = self.text
        if self.depends_on_run:
            line += _DEPENDS_MARK
        if self.is_destructive:
            line += DESTRUCTIVE_MARK
        return line


def list_unmarked_lines(changes: Iterable[Change]) -> list[str]:
    """Return the lines of the changes without their marks, as reports have them."""
    return [line for change in changes for line in (change.former, change.text) if line]


def describe_unapproved(changes: Iterable[Change], approved: Collection[str] | None) -> str:
    """Return the refusal of the first destructive change that is not approved, if there is one.

    For a host that reads the state again, and may find more to delete than the run has listed.

    :param approved: the identities of the approved changes. None approves all.
    """
    if approved is None:
        return ""
    identities = set(approved)
    for change in changes:
        if change.is_destructive and change.identity not in identities:
            return f"the approved plan lacks {change.identity!r}: review a new plan"
    return ""
