"""Refuses an option for one run whose value is empty, as from a script's unset variable."""

from __future__ import annotations

from typing import Any

from strongbox.engine.run_options import split_option_value
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.suggested_commands import is_option_of_any_deploy


def refuse_empty_options(inventory: Any) -> None:
    """Raise for an empty value or list item. The run would do other work, and report success."""
    for key, value in inventory.get_override_data().items():
        if is_option_of_any_deploy(key) and not all(split_option_value(value) or [""]):
            raise OperatorError(
                f"{key} has an empty value, so nothing was changed: give it one, or leave the "
                "option out"
            )
