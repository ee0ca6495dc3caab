"""Runs the ``strongbox`` command line as ``python -m strongbox``."""

from strongbox.cli import main

main()
