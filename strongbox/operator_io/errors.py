"""The base class of errors that are shown to the operator without a traceback."""

from __future__ import annotations

from pyinfra.api.exceptions import PyinfraError


class OperatorError(PyinfraError):
    """An error that ends the ``strongbox`` command or a deploy, with a line for each problem and
    its fix.
    """
