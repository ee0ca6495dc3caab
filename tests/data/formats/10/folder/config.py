"""pyinfra's configuration. It is read from the working directory, before the inventory."""

from pyinfra import config

from strongbox.runtime import preflight

config.REQUIRE_PYINFRA_VERSION = "~=3.10"
config.SUDO = True
# Stop the run as soon as one host fails. pyinfra reads this setting only from here, the inventory
# or the command line, and ignores it in a deploy file.
config.FAIL_PERCENT = 0
config.CONNECT_TIMEOUT = 20

preflight.install_pyinfra_hooks()
