#!/usr/bin/python3 -I
"""Starts User-Mode Linux, also at each reboot of the guest.

To reboot, the kernel executes its first argument, which is this file, in the same process. The tap
device is then still open, and opening it again would fail.
"""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

NAMED = "strongbox.kernel="
INSTALLED = "/usr/bin/linux.uml"

kernel = next((word[len(NAMED) :] for word in sys.argv if word.startswith(NAMED)), INSTALLED)

# With autogroups, a nice value counts only within a session, and the guest is alone in its own. It
# would get the share of one service of a container lab.
with suppress(OSError):
    Path("/proc/self/autogroup").write_text(str(os.nice(0)))

os.closerange(3, os.sysconf("SC_OPEN_MAX"))
signal.pthread_sigmask(signal.SIG_SETMASK, set())
# A kernel with its own C library looks for it in the working directory.
os.chdir(kernel.rpartition("/")[0])
os.execv(kernel, sys.argv)
