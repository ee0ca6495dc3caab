"""Questions about as many hosts as there are."""

import json

from pyinfra.api import Config, Inventory, State
from pyinfra.context import ctx_config, ctx_inventory, ctx_state

from strongbox.roles.evidence import deploy


def test_a_question_is_as_long_as_it_has_to_be():
    """A command of more than 128 KiB is refused by Linux."""
    port = {"name": "127.0.0.1", "port": 1, "protocol": "kafka", "refusals": False}
    asked = {"identities": {}, "targets": [port | {"note": "x" * 500}] * 400}
    assert len(json.dumps(asked)) > 128 * 1024
    inventory, config = Inventory((["@local"], {})), Config()
    state = State(inventory, config)
    with ctx_state.use(state), ctx_inventory.use(inventory), ctx_config.use(config):
        said = deploy._run_probe_program_on_host("@local", "peer_tls_port_scan", asked)
    assert len(said["answers"]) == 400
    assert all(answer["absent"] for answer in said["answers"])
