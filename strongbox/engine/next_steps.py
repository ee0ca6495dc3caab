"""Collects what the operator must do after a run. `runtime.preflight` prints it at the end."""

from __future__ import annotations

from typing import Any

from pyinfra import logger

from strongbox.engine.run_state import get_run_state


def collect_next_steps(run: Any) -> list[str]:
    """Return the list to which a pyinfra state's next steps are added from now on."""
    steps: list[str] = []
    get_run_state(run).next_steps = steps
    return steps


def add_next_step(text: str) -> None:
    """Have the run end with an instruction, once however many hosts add it, and also if it fails.

    Nothing is printed after a dry run, or a run that was declined or refused while it was planned.
    Without strongbox's hooks, the text is logged at once.
    """
    steps = get_run_state().next_steps
    if steps is None:
        logger.warning(text)
    elif text not in steps:
        steps.append(text)


def fail_at_end(text: str) -> None:
    """Let the run do its other work, then end with this error and exit code 1, also if dry."""
    get_run_state().failures.append(text)
