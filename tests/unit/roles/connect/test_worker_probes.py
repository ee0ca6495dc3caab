"""Probes of a worker's REST API, over real TLS."""

import os
import subprocess

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.connect.host import worker_probes
from strongbox.roles.connect.host.readiness_check import wait_until_worker_healthy
from strongbox.services.host.readiness import StartWait
from tests.support.hosts.call_replies import call_locally
from tests.support.roles.connect.worker import Answers
from tests.support.roles.connect.worker import asked as asked


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        (200, b'{"status": "healthy"}', ""),
        (503, b'{"status": "starting", "message": "Worker is still starting up."}',
         "Worker is still starting up."),
        (404, b"<html>", "HTTP status 404"),
    ],
)  # fmt: skip
def test_health_probe_returns_the_error_from_the_health_endpoint(
    asked, monkeypatch, status, body, message
):
    server, identity = asked
    monkeypatch.setattr(Answers, "responses", {"/health": (status, body)})
    assert worker_probes.get_worker_health_error(server, identity) == message
    assert worker_probes.find_unhealthy_workers([server], identity) == (
        {server: message} if message else {}
    )


def test_unreachable_worker_is_unhealthy(asked):
    _, identity = asked
    assert "refused" in worker_probes.get_worker_health_error("localhost:1", identity)


def test_stores_are_opened_once_for_all_workers(asked, monkeypatch):
    server, identity = asked
    monkeypatch.setattr(Answers, "responses", {"/health": (200, b"{}")})
    opened, real = [], subprocess.run

    def run(command, **more):
        opened.append(command[command.index("-in") + 1])
        return real(command, **more)

    monkeypatch.setattr(subprocess, "run", run)
    assert [*worker_probes.find_unhealthy_workers([server, "localhost:1", server], identity)] == [
        "localhost:1"
    ]
    assert opened == identity[:2]


def test_missing_keystore_is_reported_as_the_health_error(asked):
    server, (keystore, *others) = asked
    problems = worker_probes.find_unhealthy_workers([server], [f"{keystore}.gone", *others])
    assert [*problems] == [server]
    start, _, rest = problems[server].partition(" (")
    reason, _, advice = rest.rpartition("): ")
    assert start == f"openssl cannot read {keystore}.gone"
    assert f"{keystore}.gone"[:80] in reason
    assert advice == (
        "the keystore is missing or damaged, or its password is wrong; run `strongbox run site`"
    )


@pytest.mark.parametrize(("status", "refused"), [(403, True), (200, False)])
def test_access_probe_treats_403_as_rejected_and_200_as_accepted(
    asked, monkeypatch, status, refused
):
    server, identity = asked
    monkeypatch.setattr(Answers, "responses", {"/connectors": (status, b"[]")})
    assert worker_probes.is_rejected_by_rest_api(server, identity) is refused


def test_access_probe_raises_on_404_from_a_starting_worker(asked, monkeypatch):
    server, identity = asked
    monkeypatch.setattr(Answers, "responses", {"/connectors": (404, b"")})
    with pytest.raises(OSError, match="HTTP status 404"):
        worker_probes.is_rejected_by_rest_api(server, identity)


def test_the_wait_for_a_worker_succeeds_only_if_it_is_healthy(asked, monkeypatch, tmp_path):
    server, identity = asked
    (tmp_path / "systemctl").write_text("#!/bin/sh\nexit 1\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    wait, port = StartWait("kafka-connect", 0, "see its log"), int(server.partition(":")[2])
    call = host_call(wait_until_worker_healthy, wait, port, server, identity)
    monkeypatch.setattr(Answers, "responses", {"/health": (200, b"")})
    call_locally(call)
    monkeypatch.setattr(Answers, "responses", {"/health": (503, b"")})
    pattern = r"kafka-connect did not come back within \d+ s \(last seen: .+\): see its"
    with pytest.raises(HostCallError, match=pattern):
        call_locally(call)
