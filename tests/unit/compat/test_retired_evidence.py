"""Released facts and host functions of verification, TLS, patching and the audit log still work."""

import json
import os
import subprocess
import time

from cryptography import x509

from strongbox.roles.messages import facts as messages
from strongbox.roles.patches import facts as patches
from strongbox.roles.patches.host import pending_updates
from strongbox.roles.tls import facts as tls
from strongbox.roles.tls.pki import certificate_profiles, keystores
from tests.answers import answer
from tests.speed import nobody


def run_fact(fact, stdin="", **arguments):
    done = subprocess.run(
        ["sh", "-c", fact.command(**arguments).get_raw_value()],
        input=stdin, capture_output=True, text=True, check=True,
    )  # fmt: skip
    return fact.process(done.stdout.splitlines())


def install_tools(folder, monkeypatch, **scripts):
    for name, text in scripts.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")


def test_clock():
    fact = tls.CLOCK.fact()
    assert isinstance(fact, tls.ClockAhead) and run_fact(fact) == 0
    for ahead in (3600, -3600):
        assert round(fact.process(answer({"seconds": time.time() + ahead})), -2) == ahead
    assert fact.process([]) is None


def test_signing_request(tmp_path):
    base, spec = str(tmp_path / "store"), certificate_profiles.broker_internal("c", "kafka1.test")
    assert run_fact(tls.SigningRequest(), base=base, spec=spec) is None
    key = keystores.key_awaiting_cert_path(base)
    subprocess.run(
        ["openssl", "ecparam", "-genkey", "-name", "prime256v1", "-out", key], check=True
    )
    request = x509.load_pem_x509_csr(run_fact(tls.SigningRequest(), base=base, spec=spec))
    assert request.subject == spec.subject


def test_handshakes():
    with nobody() as (host, port):
        found = run_fact(tls.ServedState(), hostname=host, ports=[(port, None)])
    assert found == {port: tls.Served(None)}


def test_pending_updates(tmp_path, monkeypatch, capsys):
    install_tools(tmp_path, monkeypatch, systemctl="echo 0")
    found = run_fact(patches.UpdatesState(), java="java", unit="none", manager="")
    assert isinstance(found, patches.Updates) and not found.for_security
    pending_updates.main("none")
    assert json.loads(capsys.readouterr().out) == {"kernel": found.kernel, "stale": False}


def test_newest_messages(tmp_path, monkeypatch):
    cli = 'case "$*" in *earliest) echo a:0:0 ;; get-offsets) echo a:0:1 ;; *) printf x ;; esac'
    tools = {"kafka-cli": cli, "unshare": 'shift; exec "$@"', "mount": ""}
    install_tools(tmp_path, monkeypatch, **tools)
    found = run_fact(messages.NewestMessages(), topics="a", most=1, folder=str(tmp_path))
    assert found == [("a", b"x")]
