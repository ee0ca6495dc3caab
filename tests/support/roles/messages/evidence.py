"""The newest records of a topic, for several test files."""

import os

from strongbox.engine.host_calls import host_call
from strongbox.roles.messages.host.record_sampler import sample_records
from tests.support.hosts.call_replies import call_locally

UNSHARE = '#!/bin/sh\nshift\nexec "$@"'


def newest(folder, cli, topics, most=9):
    """Return the records that a host samples with this ``kafka-cli``."""
    for name, text in {"kafka-cli": cli, "unshare": UNSHARE, "mount": "#!/bin/sh"}.items():
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)
    env = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}"}
    return call_locally(host_call(sample_records, topics, most, str(folder)), env=env, cwd=folder)
