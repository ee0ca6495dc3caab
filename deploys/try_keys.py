"""Test that you can unlock every LUKS volume.

pyinfra INVENTORY deploys/try_keys.py

Tests each volume's machine key, recovery key and header backup, and records who did so and when in
custody_records_dir. Changes nothing on the hosts and stops no service. See
`strongbox help custody`.
"""

from strongbox.deploys import try_keys

try_keys()
