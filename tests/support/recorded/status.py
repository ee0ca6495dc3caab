"""Recorded hosts that answer `strongbox status`, for several test files."""

import json
from dataclasses import dataclass, replace

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.inventory.cluster import build_cluster
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.host.partition_state import BrokerMembers, ReportedCluster, ReportedTopic
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.wiring import get_host_context
from tests.support.hosts.call_replies import answer
from tests.support.recorded.recorded_certificates import FAKE_KEYS, Recorded

_STORES = "0" * 64


@dataclass
class _Clock:
    """A reply that is computed when the inventory is loaded, however late that is."""

    ahead_s: int

    def __repr__(self):
        reply = answer({"seconds": "NOW"})[0].replace('"NOW"', "%f")
        return f"{reply!r} % (__import__('time').time() + {self.ahead_s})"


class HealthyHosts(Recorded):
    """A healthy cluster. `differences` replaces parts of a host's reply to `status`."""

    def __post_init__(self):
        super().__post_init__()
        self.differences = {name.removeprefix("@fake/"): {} for name in self.hosts}
        self.replicas = [1, 2, 3]
        self.lagging = []
        self.live = {}  # by broker ID, the host names that Kafka reports
        self.record_configuration()

    def record_configuration(self):
        """Have the services run with what is declared now."""
        cluster = build_cluster(self._declared(), FAKE_KEYS)
        self.services = {name: self._run(get_host_context(cluster, name)) for name in self.hosts}

    def _run(self, here):
        started = {
            **here.service.lifecycle.expected_start_digests(here.service_role_input),
            "stores": _STORES,
        }
        state = {"running": True, "enabled": True, "has_data": True, "stores": _STORES}
        if here.broker:
            limit = here.broker.record_limit
            return ObservedBroker(**state, started_with=started, record_limit=limit)
        leader = "leader\nzk_synced_followers\t2\nzk_quorum_size\t3\nzk_peer_state\tleading"
        mode = leader if here.name == "@fake/zk1" else "follower\nzk_peer_state\tfollowing"
        reply = f"Mode: {mode} - broadcast\n"
        return ObservedZookeeper(**state, started_with=started, answer=reply)

    def record(self):
        super().record()
        in_sync = [number for number in self.replicas if number not in self.lagging]
        topic = ReportedTopic("orders", None, 2, [(0, 1, self.replicas, in_sync)])
        racks = dict.fromkeys(self.live, "")
        addresses = {number: f"{name}:9093" for number, name in self.live.items()}
        for host, service in self.services.items():
            name = host.removeprefix("@fake/")
            own, data = self.differences[name], self.inventory.data(name)
            stores = json.loads(self._stores(host)[0])["answer"] | own.get("stores", {})
            unit = f"/etc/systemd/system/{self.hosts[host].owner}.service"
            parts = (
                {unit: PathState(own.get("unit", PathKind.FILE))},
                own.get("volumes", ObservedVolumes({})),
                stores,
                replace(service, **own.get("service", {})),
                {"/": 40},
            )
            clock = _Clock(own.get("ahead_s", 0))
            data["fake_responses"] = {
                ".measure_disk_usage": [*(answer(part)[0] for part in parts), clock, END],
                **data["fake_responses"],
                "keystore_probe.probe_stores": answer(stores),
                ".probe_paths": answer(own.get("files", {})),
                ".read_disk_failures": answer(own.get("disk_failures", [])),
                ".probe_volumes": answer(parts[1]),
                ".probe_broker": answer(parts[3]),
                ".probe_zookeeper": answer(parts[3]),
                ".probe_properties_file": answer(own.get("record", {})),
                ".read_partition_state": answer(ReportedCluster(1, [topic], racks)),
                ".find_pending_updates": answer({"packages": ["vim"]}),
                ".read_broker_members": answer(BrokerMembers(addresses, self.replicas)),
            }
