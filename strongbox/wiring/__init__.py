"""Builds each role's input from the declared cluster.

This is the only package in which one role's facts become another role's arguments. Three
subpackages use those inputs: `prechecks` refuses a run before any change, `_phases` reads how far a
migration or takeover is, and `_readiness` finds what a cluster lacks for production.
"""

from strongbox.wiring.host_context import HostContext as HostContext
from strongbox.wiring.host_context import get_host_context as get_host_context
