"""What tests with swtpm share."""

#: Wraps the programs `WRAPPED`, as swtpm has no resource manager to free what a process has left.
WRAPPER = """#!/bin/sh
exec 9>/run/swtpm.lock; flock 9
for kind in --loaded-session --transient-object; do
  tpm2_flushcontext --tcti "$SYSTEMD_TPM2_DEVICE" $kind 2>/dev/null
done
exec "/usr/bin/${0##*/}" "$@"
"""
WRAPPED = ("systemd-creds", "tpm2_createprimary")
