"""ZooKeeper during a KRaft migration, for several test files."""

import struct
from types import SimpleNamespace

from tests.support.hosts.call_replies import call_locally

BEFORE = {
    "/kafka/cluster/id": '{"version":"1","id":"yT2dNSqMQQmIXjyEIiYfBA"}',
    "/kafka/controller": '{"version":2,"brokerid":1,"timestamp":"1","kraftControllerEpoch":-1}',
    "/kafka/brokers/ids/1": "{}",
    "/kafka/brokers/ids/12": "{}",
    "/kafka/config/brokers/1": '{"version":1,"config":{"log.cleaner.threads":"2"}}',
}
MIGRATION = '{"version":0,"kraft_metadata_offset":%d,"kraft_metadata_epoch":%d}'
MOVED = BEFORE | {
    "/kafka/migration": MIGRATION % (77, 3),
    "/kafka/controller": '{"version":2,"brokerid":1001,"kraftControllerEpoch":3}',
}


class ZooKeeper:
    def __init__(self, nodes):
        self.nodes = dict(nodes)

    def __call__(self, frame):
        _, kind, size = struct.unpack(">iii", frame[:12])
        path = frame[12 : 12 + size].decode()
        below = sorted(
            {name[len(path) + 1 :].split("/")[0] for name in self.nodes if f"{path}/" in name}
        )
        well, absent = struct.pack(">iqi", 1, 1, 0), struct.pack(">iqi", 1, 1, -101)
        if kind == 2:
            return well if self.nodes.pop(path, "") else absent
        if kind == 4:
            held = self.nodes.get(path, "").encode()
            return well + struct.pack(">i", len(held)) + held + bytes(68) if held else absent
        assert kind == 8
        texts = b"".join(struct.pack(">i", len(name)) + name.encode() for name in below)
        return well + struct.pack(">i", len(below)) + texts if below else absent


def local_host():
    """Return the simulated pyinfra host that `call_locally` uses."""
    return call_locally(SimpleNamespace(run_on=lambda host: host))
