"""Planning connector changes, and storing connector secrets on workers."""

import grp
import os
import stat

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.connectors.host import secret_files
from strongbox.roles.connectors.plan import (
    ConnectorStep,
    DesiredConnectors,
    ObservedConnector,
    SecretVersions,
    TaskStatus,
    format_connector_steps,
    parse_connectors,
    plan_connector_steps,
    plan_secret_version,
    strip_secret_versions,
    summarize_stack_trace,
)
from tests.support.hosts.call_replies import call_locally
from tests.support.pki.tls import canary

CONFIG = {"connector.class": "a.Source", "topic": "a"}
RUNS = TaskStatus(None, "RUNNING", "w1:8083")
TASK = TaskStatus(0, "RUNNING", "w1:8083")
TRACE = """org.apache.kafka.connect.errors.ConnectException: Exiting
\tat org.apache.kafka.connect.runtime.Worker.go(Worker.java:1)
Caused by: org.postgresql.util.PSQLException: Connection to db1 refused
\t... 3 more
"""


def test_plan_changes_only_new_changed_failed_or_undeclared_connectors():
    found = {
        "same": ObservedConnector(CONFIG, [RUNS, TASK]),
        "other": ObservedConnector(CONFIG | {"topic": "b"}, [RUNS, TASK]),
        "fails": ObservedConnector(CONFIG, [RUNS, TaskStatus(0, "FAILED", "w1:8083", TRACE)]),
        "paused": ObservedConnector(CONFIG, [TaskStatus(None, "PAUSED", "w1:8083")]),
        "nobodys": ObservedConnector(CONFIG, [RUNS]),
    }
    names = ["same", "other", "fails", "paused", "new"]
    wanted = DesiredConnectors(dict.fromkeys(names, CONFIG))
    steps = [
        ConnectorStep("restart", "fails"),
        ConnectorStep("set", "new"),
        ConnectorStep("set", "other"),
        ConnectorStep("delete", "nobodys"),
    ]
    assert plan_connector_steps(found, wanted) == steps
    assert format_connector_steps(steps, found, wanted) == [
        "restart fails: task 0 failed: ConnectException: Exiting "
        "(PSQLException: Connection to db1 refused)",
        "+ connector new: a.Source",
        "- other: topic=b",
        "+ other: topic=a",
        "- connector nobodys",
    ]


def test_new_or_stopped_connector_resumes_from_imported_offsets():
    places = {name: {"offsets": []} for name in ("new", "stopped", "runs", "other")}
    stopped = TaskStatus(None, "STOPPED", "w1:8083")
    found = {
        "stopped": ObservedConnector(CONFIG, [stopped]),
        "runs": ObservedConnector(CONFIG, [RUNS, TASK]),
        "other": ObservedConnector(CONFIG | {"topic": "b"}, [stopped]),
    }
    wanted = DesiredConnectors(dict.fromkeys(places, CONFIG), places=places)
    steps = [
        ConnectorStep("create", "new"),
        ConnectorStep("set", "other"),
        ConnectorStep("place", "stopped"),
    ]
    assert plan_connector_steps(found, wanted) == steps
    assert format_connector_steps(steps, found, wanted) == [
        "+ connector new: a.Source, which resumes from the imported offsets",
        "- other: topic=b",
        "+ other: topic=a",
        "stopped: resumes from the imported offsets",
    ]


def test_diff_masks_the_former_plaintext_secrets():
    secret = canary()
    before = CONFIG | {"db.password": secret, "url": f"jdbc://me:{secret}@db1/shop"}
    lines = format_connector_steps(
        [ConnectorStep("set", "a")],
        {"a": ObservedConnector(before, [RUNS])},
        DesiredConnectors({"a": CONFIG}),
    )
    assert lines == ["- a: db.password=********", "- a: url=jdbc://********@db1/shop"]


@pytest.mark.parametrize(
    ("parts", "runs"),
    [
        ([RUNS, TASK], True),
        ([RUNS], True),
        ([], False),
        ([RUNS, TaskStatus(0, "RUNNING", "gone:8083")], False),
        ([RUNS, TaskStatus(0, "UNASSIGNED", "w1:8083")], False),
        ([TaskStatus(None, "STOPPED", "gone:8083")], True),
    ],
)
def test_connector_is_healthy_only_if_all_tasks_run_on_live_workers(parts, runs):
    assert ObservedConnector(CONFIG, parts).is_healthy({"w1:8083"}) is runs


def test_connector_status_response_is_parsed():
    answer = {
        "a": {
            "info": {"name": "a", "config": CONFIG, "tasks": []},
            "status": {
                "name": "a",
                "connector": {"state": "RUNNING", "worker_id": "w1:8083", "version": "1"},
                "tasks": [{"id": 0, "state": "FAILED", "worker_id": "w1:8083", "trace": "b"}],
            },
        },
        "new": {"info": {"name": "new", "config": CONFIG, "tasks": []}},
    }
    assert parse_connectors(answer) == {
        "a": ObservedConnector(CONFIG, [RUNS, TaskStatus(0, "FAILED", "w1:8083", "b")]),
        "new": ObservedConnector(CONFIG, []),
    }


def test_stack_trace_is_summarized_in_one_line():
    assert summarize_stack_trace("") == "no reason given"
    assert (
        summarize_stack_trace("java.lang.RuntimeException: no\n\tat a.b(c:1)")
        == "RuntimeException: no"
    )


def test_config_comparison_can_ignore_secret_version_numbers():
    one, two = ({"password": f"${{dir:/srv/secrets/shop-db/{n}:password}}"} for n in (3, 12))
    assert strip_secret_versions(one) == strip_secret_versions(two)
    assert strip_secret_versions(one) != strip_secret_versions(
        {"password": "${dir:/srv/secrets/b/3:password}"}
    )


@given(st.lists(st.dictionaries(st.integers(1, 4), st.sampled_from("ab")), min_size=1, max_size=3))
def test_planned_secret_version_conflicts_with_no_workers_stored_secrets(workers):
    """Killed runs may have left any versions on each worker."""
    kept = [
        SecretVersions([*item], [at for at, text in item.items() if text == "a"])
        for item in workers
    ]
    found = plan_secret_version(kept)
    assert all(item.get(found, "a") == "a" for item in workers)
    # Once all workers have the version, it is kept.
    for item in workers:
        item[found] = "a"
    assert plan_secret_version([SecretVersions([*item], [found]) for item in workers]) == found


def test_missing_secrets_folder_advises_unlocking_the_volumes(tmp_path):
    with pytest.raises(CallError, match=r"strongbox run unlock` if the volumes are locked"):
        secret_files.probe_secret_versions(str(tmp_path / "secrets"), {})


@pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")
def test_secret_versions_are_private_immutable_and_pruned(tmp_path):
    secret = canary()
    files = {"shop-db": {"database.password": secret}}
    gid = os.getgid()
    secret_files.write_secret_versions(tmp_path, gid, {"shop-db": 1}, files)
    secret_files.write_secret_versions(
        tmp_path, gid, {"shop-db": 1}, files
    )  # again, as after a killed run
    file = tmp_path / "shop-db/1/database.password"
    assert file.read_text() == secret
    modes = [
        stat.S_IMODE(path.stat().st_mode) for path in (file, file.parent, tmp_path / "shop-db")
    ]
    assert modes == [0o640, 0o750, 0o750]
    assert secret_files.probe_secret_versions(str(tmp_path), files) == {
        "shop-db": SecretVersions([1], [1])
    }
    assert secret_files.probe_secret_versions(str(tmp_path), {"new": {}}) == {
        "new": SecretVersions([], [])
    }
    with pytest.raises(CallError, match="was written with different secrets"):
        secret_files.write_secret_versions(
            tmp_path, gid, {"shop-db": 1}, {"shop-db": {"database.password": "other"}}
        )

    (tmp_path / "shop-db/.2").mkdir()  # left by a killed run
    secret_files.write_secret_versions(
        tmp_path, gid, {"shop-db": 2}, {"shop-db": {"database.password": "new"}}
    )
    assert secret_files.read_newest_secret(tmp_path, ["shop-db", "b"], "database.password") == {
        "shop-db": "new"
    }
    secret_files.write_secret_versions(tmp_path, gid, {"other": 1}, {"other": {"a": "b"}})
    assert secret_files.find_unused_secrets(tmp_path, {"shop-db": 2, "other": 1}) == [
        tmp_path / "shop-db/1"
    ]
    assert secret_files.find_unused_secrets(tmp_path, {"shop-db": 1}) == [
        tmp_path / "other",
        tmp_path / "shop-db/2",
    ]
    call_locally(host_call(secret_files.delete_unused_secrets, str(tmp_path), {"shop-db": 2}))
    assert [*tmp_path.glob("*/*")] == [tmp_path / "shop-db/2"]


@pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")
def test_non_utf_8_secret_is_stored_and_read_back_unchanged(tmp_path):
    folder, files = str(tmp_path), {"a": {"key": b"\xff\x1b\r".decode(errors="surrogateescape")}}
    group = grp.getgrgid(os.getgid()).gr_name
    call_locally(host_call(secret_files.store_secrets, folder, group, {"a": 1}, files))
    assert (tmp_path / "a/1/key").read_bytes() == b"\xff\x1b\r"
    found = call_locally(host_call(secret_files.probe_newest_secret, folder, ["a"], "key"))
    assert found == {"a": b"\xff\x1b\r"}
    found = call_locally(host_call(secret_files.probe_secret_versions, folder, files))
    assert found == {"a": SecretVersions([1], [1])}


@pytest.mark.parametrize(
    ("name", "version", "file"),
    [
        *(("a", version, "key") for version in ("./../outside", "1", 0, -1, True, 1.5)),
        ("../outside", 1, "key"),
        ("a", 1, "../../../outside/key"),
    ],
)
def test_secret_version_or_name_with_path_traversal_is_refused(tmp_path, name, version, file):
    for folder in ("secrets", "outside"):
        (tmp_path / folder).mkdir()
    with pytest.raises((ValueError, CallError), match=r"positive integer|cannot be the name"):
        secret_files.write_secret_versions(
            tmp_path / "secrets", os.getgid(), {name: version}, {name: {file: "secret"}}
        )
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["outside", "secrets"]
