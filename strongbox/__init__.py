"""Provisions Apache Kafka with pyinfra, encrypted in transit and at rest."""

import gc
import sys

if "pyinfra_cli.main" in sys.modules:
    from strongbox.operator_io.interrupts import replace_pyinfra_handler as _replace_handler

    _replace_handler()  # now, as importing the rest takes long enough for a Ctrl-C
    from strongbox.engine.pyinfra_patches import allow_ssh_login_in_fips_mode as _allow_login

    _allow_login()  # in another project, pyinfra connects before it calls an entry point
# Nearly all objects of a run live until its end. Collecting garbage after every 700 new objects,
# Python's default, takes a fifth of each command's start-up time.
gc.set_threshold(200_000)
