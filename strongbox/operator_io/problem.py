"""A problem's message, with the facts about it that decide its severity and its fix."""

from __future__ import annotations


class Problem(str):
    """A line for the operator that has typed fields, so that no reader examines its wording.

    It is a string, because it is listed among plain lines, and ``--json`` prints it.
    Formatting it gives a plain string, without the fields.

    :param summary: the line without its advice, for a reader that gives advice of its own.
    :param names_its_fix: the line says which deploy to run.
    :param can_wait: it is routine work, and nothing is at risk until that is done.
    :param advises_data_loss: the advice that `summary` leaves out gives up data without replicas.
    """

    summary: str
    names_its_fix: bool
    can_wait: bool
    advises_data_loss: bool

    def __new__(
        cls,
        text: str,
        *,
        summary: str = "",
        names_its_fix: bool = False,
        can_wait: bool = False,
        advises_data_loss: bool = False,
    ) -> Problem:
        problem = super().__new__(cls, text)
        problem.summary = summary or text
        problem.names_its_fix = names_its_fix
        problem.can_wait = can_wait
        problem.advises_data_loss = advises_data_loss
        return problem

    @classmethod
    def of(cls, line: str) -> Problem:
        """Return the line if it is a `Problem`, or else one with the default fields."""
        return line if isinstance(line, Problem) else cls(line)

    def with_prefix(self, prefix: str) -> Problem:
        """Return the problem with *prefix* before its text and before its summary."""
        return Problem(
            prefix + self,
            summary=prefix + self.summary,
            names_its_fix=self.names_its_fix,
            can_wait=self.can_wait,
            advises_data_loss=self.advises_data_loss,
        )
