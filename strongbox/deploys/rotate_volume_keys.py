"""Rotate the machine keys or recovery keys of the LUKS volumes.

--volumes-rotate selects `machine` (the default), `recovery`, `all`, or `due` for keys near the end
of their cryptoperiod (evidence_cryptoperiod_days) or of unknown age. Handles one host at a time and
restarts nothing. The volume key, which encrypts the data, stays the same:
`strongbox run reencrypt-volumes` replaces that. See `strongbox help volume-keys`.

Example:
    strongbox run rotate-volume-keys --volumes-rotate all
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.host_context import volumes_by_host

NEEDS = DeployNeeds(all_hosts="the host's old keys would stay valid, and no later run would notice")


def rotate_volume_keys() -> None:
    keys.rotate_keyslot_keys(volumes_by_host(begin_deploy()))
