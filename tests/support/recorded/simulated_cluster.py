"""Gives recorded hosts a state that commands change, kept in a file so that it survives a run.

A deploy calls `install` first. The file, named by SIMULATED, has the keys of `initial`.
"""

import json
import os
import re
import signal
from functools import partial
from pathlib import Path

import gevent
from pyinfra import inventory
from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_state import get_run_state
from strongbox.roles.kafka.host.broker_probe import DynamicSetting, ObservedBroker
from strongbox.roles.kafka.host.partition_state import ReportedCluster, ReportedTopic
from strongbox.roles.kafka.host.resync_disk_space import ResyncEstimate
from strongbox.roles.patches import operations as patches
from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.services.host.resources import Resources
from strongbox.wiring import get_host_context
from tests.support.hosts.call_replies import answer, problem

STORES = "0" * 64
_ABOUT_ZOOKEEPER = re.compile(r"zookeeper\.service|probe_zookeeper|wait_until_command_succeeds")


def initial(brokers):
    """Broker N is in rack N modulo 3, and each partition has one replica in each rack."""
    racks = [range(first, brokers + 1, 3) for first in (1, 2, 3)]
    placed = [[a, b, c] for a in racks[0] for b in racks[1] for c in racks[2]]
    return {
        "partitions": [["t", number, it, None] for number, it in enumerate(placed)],
        "controller": None,
        "outdated": [f"kafka{number}" for number in range(1, brokers + 1)],
        # The startup digest by which they differ.
        "outdated_digest": "config",
        "down": [],
        # Brokers that run, but are in no ISR.
        "behind": [],
        # Hosts that never become ready.
        "broken": [],
        # Hosts that report a running service right after a restart or reboot, before it is ready.
        "answer_early": [],
        # By host, a text: commands that contain it fail.
        "fails": {},
        # If true, requests for the partitions' state time out.
        "mute": False,
        # [ID, rack] of the live brokers.
        "racks": [],
        "boots": {},
        # If true, no host has a systemd unit yet.
        "new": False,
        # [name, value, is per broker] of each dynamic setting, by host.
        "dynamic": {},
        # The memory in MiB and the cores of each broker's host.
        "size": [4096, 2],
        # By host, what happens once it is ready: updates to this state, or "kill" to kill the run.
        "after": {},
        # In order: "ask" for each partition query, and "stop", "reboot" or "ready" with the host.
        "events": [],
    }


def install():
    once_per_run("simulated cluster", lambda: _Cluster(Path(os.environ["SIMULATED"])))


class _Cluster:
    def __init__(self, file):
        self.file, self.now = file, json.loads(file.read_text())
        self.starting = set()
        patches._AGAIN_S = 0
        for item in inventory:
            item.connector.run_shell_command = partial(self.run, item.name)

    def run(self, full_name, command, **_):
        name, text = full_name.removeprefix("@fake/"), str(command)
        if (part := self.now["fails"].get(name)) and part in text:
            return False, CommandOutput([OutputLine("stderr", f"{part} failed")])
        lines = self.reply(name, get_host_context(get_run_state().cluster, full_name), text)
        self.file.write_text(json.dumps(self.now))
        if lines is None:
            return False, CommandOutput([OutputLine("stderr", f"{name}: did not come back")])
        return True, CommandOutput([OutputLine("stdout", line) for line in lines])

    def reply(self, name, here, text):
        now = self.now
        if here.other_services and _ABOUT_ZOOKEEPER.search(text):
            # The ZooKeeper server on the shared host kafkaN is called zkN.
            name, here = name.replace("kafka", "zk"), here.other_services[0]
        if "did not come back" in text or ".wait_until_" in text:
            return self.wait(name)
        if found := re.search(r"systemctl (stop|restart) \w+\.service", text):
            now["events"].append(f"stop {name}")
            now["down"] = sorted({*now["down"], name})
            self.starting.discard(name)
            if found[1] == "restart":
                now["outdated"].remove(name)
                self.starting |= {name} & {*now["answer_early"]}
        elif "echo compromised" in text:
            now["outdated"] = sorted({*now["outdated"], name})
        elif "reboot.request_reboot" in text:
            now["events"].append(f"reboot {name}")
            now["boots"][name] = now["boots"].get(name, 0) + 1
            self.starting |= {name} & {*now["answer_early"]}
        elif "boot_id" in text:
            return answer(str(now["boots"].get(name, 0)))
        elif "find_pending_updates" in text:
            return answer({"packages": ["vim"]})
        elif "broker_probe.probe_broker" in text or "server_probe.probe_zookeeper" in text:
            return answer(self.service(name, here))
        elif "estimate_resync" in text:
            return answer(ResyncEstimate(1, {}))
        elif "read_partition_state" in text:
            now["events"].append("ask")
            gevent.idle()  # the other hosts of a batch reach the safety check meanwhile
            return self.described()
        elif "probe_paths" in text:
            kind = PathKind.ABSENT if now["new"] else PathKind.FILE
            units = (f"/etc/systemd/system/{it}.service" for it in ("kafka", "zookeeper"))
            return answer(dict.fromkeys(units, PathState(kind)))
        elif "find_config_error" in text:
            return answer("")
        return []

    def wait(self, name):
        for _ in range(10):  # the other hosts of a batch get their turn, also on a busy machine
            gevent.sleep(0.002)
            gevent.idle()
        now = self.now
        if name in now["broken"]:
            return None
        if (change := now["after"].pop(name, {})) == "kill":
            self.file.write_text(json.dumps(now))
            os.kill(os.getpid(), signal.SIGKILL)
        now["down"].remove(name)
        now["events"].append(f"ready {name}")
        now.update(change)
        return answer(None)

    def service(self, name, here):
        old = {self.now["outdated_digest"]: "1" * 64} if name in self.now["outdated"] else {}
        started = {
            **here.service.lifecycle.expected_start_digests(here.service_role_input),
            "stores": STORES,
        } | old
        shared = {
            "running": name in self.starting or name not in self.now["down"], "enabled": True,
            "has_data": True, "started_with": started, "stores": STORES,
        }  # fmt: skip
        if here.broker:
            dynamic = [DynamicSetting(*item) for item in self.now["dynamic"].get(name, ())]
            size = Resources(*self.now["size"])
            return ObservedBroker(**shared, dynamic=tuple(dynamic), resources=size)
        leader = "leader\nzk_synced_followers\t2\nzk_quorum_size\t3\nzk_peer_state\tleading"
        mode = leader if name == "zk1" else "follower\nzk_peer_state\tfollowing"
        return ObservedZookeeper(**shared, answer=f"Mode: {mode} - broadcast\n")

    def described(self):
        now = self.now
        if now["mute"]:
            return problem("timed out")
        out, topics = {*now["down"], *now["behind"]}, []
        for topic, number, replicas, min_isr in now["partitions"]:
            isr = [broker for broker in replicas if f"kafka{broker}" not in out]
            leader = next(iter(isr), None)
            partition = (number, leader, replicas, isr)
            topics.append(ReportedTopic(topic, min_isr, min_isr or 2, [partition]))
        return answer(ReportedCluster(now["controller"], topics, dict(now["racks"])))
