"""A hardened host's state, for several test files."""

from strongbox.roles.hardening.plan import UNITS, KernelState, get_desired_sysctls
from strongbox.roles.hardening.settings import HardeningSettings

DEFAULTS = HardeningSettings()
RIGHT = KernelState(get_desired_sysctls(DEFAULTS), available_kib=4096, masked=frozenset(UNITS))
