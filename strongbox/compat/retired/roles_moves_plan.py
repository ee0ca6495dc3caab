"""The type of the planner's callback in earlier releases."""

from collections.abc import Callable

Move = Callable[[int, int, float], bool]
