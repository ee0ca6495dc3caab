"""Audit events and journal entries, for several test files."""

from pathlib import Path

SSH = "Connection closed by authenticating user alice 192.0.2.9 port 4711 [preauth]"


def entry(message, program="sshd", **more):
    return {
        "__CURSOR": f"s={message[:150]}",
        "__REALTIME_TIMESTAMP": "1797934500123456",
        "MESSAGE": message,
        "_COMM": program,
        "_UID": "0",
        "PRIORITY": "6",
        **more,
    }


def ran(command, user="alice", session="7", target="root"):
    message = f"   {user} : PWD=/home/{user} ; USER={target} ; COMMAND={command}"
    return entry(message, "sudo", _AUDIT_SESSION=session, _EXE="/usr/bin/sudo")


FILE = Path(__file__).parents[3] / "data/audit/audit-20261222T101500Z.jsonl"
LINES = FILE.read_bytes().splitlines(keepends=True)
