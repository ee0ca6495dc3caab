"""The result of a check that check.py could not make. It must run on Python 3.8."""


class NotChecked(str):
    """Says what was not checked. It is printed as a note, and does not change the exit code."""
