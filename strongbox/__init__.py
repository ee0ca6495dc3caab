"""Provisions Apache Kafka with pyinfra, encrypted in transit and at rest."""

import gc
import sys

if "pyinfra_cli.main" in sys.modules:
    from strongbox.engine import pyinfra_patches as _patches

    _patches.replace_interrupt_handler()  # now: importing the rest takes long enough for a Ctrl-C
    _patches.allow_ssh_login_in_fips_mode()  # another project connects before its entry points
# Nearly all objects of a run live until its end. Collecting garbage after every 700 new objects,
# Python's default, takes a fifth of each command's start-up time.
gc.set_threshold(200_000)
