"""Declared and observed state of a host, for several test files."""

import datetime

from strongbox.engine.call_codec import decode_reply
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile, PathKind, PathState
from strongbox.workflows.verify.host.collect_state import inspect_host
from strongbox.workflows.verify.model import ExpectedHost, KeyStore, Listener
from tests.support.hosts import call_replies as replies

NOW = datetime.datetime(2030, 5, 1, 12, 0, tzinfo=datetime.UTC)
ARGUMENTS = [
    "/usr/bin/java", "-XX:+ExitOnOutOfMemoryError", "-XX:-HeapDumpOnOutOfMemoryError",
    "-XX:-CreateCoredumpOnCrash", "-XX:+DisableAttachMechanism", "-XX:-UsePerfData",
    "-XX:-UseBASE64Intrinsics",
    "-XX:ErrorFile=/srv/x/kafka/logs/hs_err_%p.log", "strongbox.Start", "kafka.Kafka",
]  # fmt: skip
IDENTITY = KeyStore("/x.pem")
FOLDER = ManagedDirectory("/srv/x/kafka", "root", "kafka", "750")
FILE = ManagedFile("/etc/x/server.properties", b"a=b\n", "root", "kafka")


def declared(name="kafka1", **more):
    values = {
        "name": name, "hostname": f"{name}.test", "unit": "kafka", "user": "kafka",
        "java": "/usr/bin/java", "software": "/opt/x", "managed": [FOLDER, FILE],
        "roots": ["/srv/x/kafka"], "folders": ["/srv/x/kafka"], "command": ARGUMENTS,
        "started_with": {"config": "c" * 64, "redaction": "e" * 64},
        "listeners": [Listener(9093, "kafka", "cluster")],
        "identities": {"zookeeper": IDENTITY},
        "guard": "#!/bin/sh", "ports": frozenset({"tcp/22"}), "stores": ["/x.pem"],
        "installed": ["/opt/strongbox/dist/0a"],
    }  # fmt: skip
    return ExpectedHost(**values | more)


def seen():
    """Return the state of a correctly configured host."""
    return {
        "paths": {
            FOLDER.path: PathState(PathKind.DIRECTORY, "root", "kafka", "750"),
            FILE.path: PathState(PathKind.FILE, "root", "kafka", "640", FILE.sha256),
        },
        "below": {
            "/srv/x/kafka": {"count": 7, "anomalies": {}},
            "/opt/strongbox": {"count": 9, "anomalies": {}},
            "/etc/strongbox": {"count": 9, "anomalies": {}},
        },
        "installed": {"/opt/strongbox/dist/0a": {"recorded": True, "changed": []}},
        "account": {"members": [], "groups": []},
        "unit": {
            "ActiveState": "active", "UnitFileState": "enabled", "MainPID": "7",
            "NeedDaemonReload": "no", "DropInPaths": "",
            "FragmentPath": "/etc/systemd/system/kafka.service",
        },
        "started_with": {"config": "c" * 64, "stores": "d" * 64, "redaction": "e" * 64},
        "unused_stores": [],
        "process": {
            "arguments": list(ARGUMENTS), "environment": ["LANG", "OLDPWD", "PATH", "PWD"],
            "user": "kafka",
            "groups": [],
            "status": {"CapEff": "0" * 16, "CapBnd": "0" * 16, "NoNewPrivs": "1", "Umask": "0077"},
            "core": ["0", "0"], "root_read_only": True, "private_tmp": True, "written": [],
        },
        "sockets": [
            {"protocol": "tcp", "address": "::", "port": 9093, "user": "kafka"},
            {"protocol": "tcp", "address": "127.0.0.1", "port": 25, "user": "root"},
        ],
        "guard": {"status": 0, "message": ""},
        "versions": {"system": "Debian", "kernel": "6.1", "kafka": "3.9.2", "zookeeper": "3.8.6"},
    }  # fmt: skip


def state_reply(state):
    """Return the reply of a host without a broker, from a variation of `seen`."""
    digests = state["started_with"]
    more = {"started_with": digests if "error" in digests else [*digests.items()]}
    return {"kafka": None, "zookeeper": None, "topic_overrides": []} | state | more


def host_state(state):
    return decode_reply(inspect_host, replies.answer(state_reply(state))[0])
