"""Audit events reach the SIEM despite failures of the SIEM, the forwarder or the disk."""

import datetime
import json
import re
import signal
import ssl
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from strongbox.engine import bundler
from strongbox.pki import certificate_profiles, keystores
from strongbox.pki.certificate_profiles import CaName
from strongbox.roles.audit.host import siem_forwarder
from tests.machine.conftest import free_ports
from tests.support.execution.speed import until
from tests.support.local import siem
from tests.support.pki.tls import CLUSTER, make_cluster, pem

HOST = "kafka-1.test"


class Trial:
    """Runs a forwarder and a receiver as separate processes, and writes audit events."""

    def __init__(self, folder, kind, ends):
        self.folder, self.kind, self.ends, self.written = folder, kind, ends, 0
        self.port = free_ports(1)[0]
        self.authorities, self.keyring = make_cluster(now=datetime.datetime.now(datetime.UTC))
        self.out, self.records = folder / "out", folder / "audit"
        for made in (self.records, folder / "own"):
            made.mkdir(exist_ok=True)
        trusted = self.authorities.trusted_certificates(
            CaName.CLUSTER, datetime.datetime.now(datetime.UTC)
        )
        (folder / "trusted").write_bytes(pem(*trusted))
        self.identity("siem", certificate_profiles.controller(CLUSTER, "localhost"))
        self.identity("host", certificate_profiles.controller(CLUSTER, HOST))
        self.config = {
            "host": HOST,
            "unit": "kafka",
            "receiver": {"kind": kind, "host": "localhost", "port": self.port},
            "trusted": str(folder / "trusted"),
            "identity": str(folder / "host"),
            "folders": {"kafka": str(self.records), "host": str(folder / "own")},
            "places": str(folder / "own/places"),
            "keep": {"days": 365, "gib": 10},
            "rules": [],
        }
        (folder / "config").write_text(json.dumps(self.config))
        (folder / "forward.py").write_text(bundler.bundle_program(Path(siem_forwarder.__file__)))

    def identity(self, name, spec):
        """Write a new key and certificate to the file *name*; return the serial number in hex."""
        now = datetime.datetime.now(datetime.UTC)
        issuer = self.authorities.get_host_cert_issuer(spec.ca_name, now)
        made = self.keyring.issue_certificate(spec, issuer, datetime.timedelta(days=9), now)
        new = self.folder / f"{name}.new"
        new.write_bytes(keystores.encode_pem_keystore(made))
        new.replace(self.folder / name)
        return f"{made.certificate.serial_number:X}"

    def start(self, *arguments):
        made = subprocess.Popen([sys.executable, *arguments])
        self.ends.callback(made.wait)
        self.ends.callback(made.kill)
        return made

    def receive(self, identity="siem"):
        files = (self.folder / identity, self.folder / "trusted", self.out)
        return self.start(siem.__file__, self.kind, str(self.port), *map(str, files))

    def forward(self):
        return self.start("-I", self.folder / "forward.py", self.folder / "config")

    def write(self, count):
        """Write *count* events to a new audit log file, as after a log rotation."""
        path = self.records / f"audit-20300501T{self.written:06}Z.jsonl"
        with path.open("a", buffering=1) as file:
            for _ in range(count):
                self.written += 1
                file.write(json.dumps({"uid": self.written, "time": 0, "pad": "x" * 400}) + "\n")

    def arrived(self):
        output = self.out.read_text() if self.out.exists() else ""
        return Counter(re.findall(r'"uid": (\d+)', output))

    def all_arrive(self):
        until(lambda: len(self.arrived()) == self.written, f"{self.written} records arrive")


@pytest.fixture(params=["relp", "syslog"])
def trial(request, tmp_path):
    with ExitStack() as ends:
        yield Trial(tmp_path, request.param, ends)


def kill(process):
    process.send_signal(signal.SIGKILL)
    process.wait()


def test_all_events_reach_the_siem_when_forwarder_or_receiver_is_killed(trial):
    receiver, forwarder = trial.receive(), trial.forward()
    trial.write(500)
    until(lambda: len(trial.arrived()) > 100, "some arrive")
    kill(receiver)
    trial.write(2000)
    receiver = trial.receive()
    until(lambda: len(trial.arrived()) > 1000, "more arrive")
    kill(forwarder)
    trial.write(500)
    trial.forward()
    trial.all_arrive()
    again = sum(trial.arrived().values()) - trial.written
    assert (
        trial.kind == "syslog" or again <= 2 * siem_forwarder._WINDOW
    )  # only unacknowledged events are sent again


def test_nothing_is_sent_to_a_receiver_with_a_certificate_for_another_host(trial):
    trial.identity("stranger", certificate_profiles.controller(CLUSTER, "other.test"))
    receiver = trial.receive("stranger")
    trial.write(10)
    trial.forward()
    place = Path(trial.config["places"])
    until(lambda: place.exists() and "Hostname mismatch" in place.read_text(), "it is refused")
    assert not trial.arrived()
    kill(receiver)
    trial.receive()
    trial.all_arrive()


def test_forwarder_presents_a_renewed_certificate_without_restart(trial):
    trial.receive()
    trial.forward()
    trial.write(10)
    trial.all_arrive()
    number = trial.identity("host", certificate_profiles.controller(CLUSTER, HOST))

    def shown():
        trial.write(1)
        return number in trial.out.read_text()

    until(shown, "the new one is shown")


def test_forwarder_keeps_running_and_keeps_its_position_on_a_full_disk(trial):
    """The position file is overwritten in place, which needs no free space."""
    own = trial.folder / "own"
    mount = ["mount", "-t", "tmpfs", "-o", "size=64k", "none", own]
    subprocess.run(mount, check=True)
    trial.ends.callback(subprocess.run, ["umount", "-l", own], check=True)
    trial.receive()
    forwarder = trial.forward()
    trial.write(10)
    trial.all_arrive()
    with pytest.raises(OSError, match="No space"):
        (own / "others").write_bytes(bytes(1 << 20))
    trial.write(1000)
    trial.all_arrive()
    end = max(trial.records.iterdir()).stat().st_size
    place = Path(trial.config["places"])
    until(lambda: f", {end}]" in place.read_text(), "the place is kept")
    kill(forwarder)
    before = sum(trial.arrived().values())
    trial.forward()
    trial.write(1)
    trial.all_arrive()
    assert trial.kind == "syslog" or sum(trial.arrived().values()) == before + 1


def test_connection_is_closed_cleanly_on_certificate_renewal_and_shutdown(trial, capfd):
    trial.receive()
    forwarder = trial.forward()
    trial.write(1)
    trial.all_arrive()
    number = trial.identity("host", certificate_profiles.controller(CLUSTER, HOST))
    until(lambda: trial.write(1) or number in trial.out.read_text(), "the new one is shown")
    forwarder.terminate()
    assert forwarder.wait() == 0
    lines = []

    def count(words):
        lines.append(capfd.readouterr().out)
        return "".join(lines).count(words)

    until(lambda: count("close_notify") == 2, "both are closed")
    assert count("RELP close") == (2 if trial.kind == "relp" else 0)


def test_a_ca_without_key_usage_is_accepted_with_the_defaults_of_python_3_13(trial, monkeypatch):
    script = """
        key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        openssl req -x509 $key -keyout ca.key -out plain-ca -subj /CN=ca \\
            -config /dev/null -addext basicConstraints=critical,CA:TRUE
        openssl req $key -keyout plain -subj /CN=localhost -addext subjectAltName=DNS:localhost |
            openssl x509 -req -CA plain-ca -CAkey ca.key -copy_extensions copy >plain.crt
        cat plain.crt >>plain
    """
    subprocess.run(["sh", "-ec", script], cwd=trial.folder, check=True, capture_output=True)
    create = ssl.create_default_context

    def strict(**options):
        context = create(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    def connects():
        config = trial.config | {"trusted": str(trial.folder / "plain-ca")}
        with suppress(ConnectionRefusedError), siem_forwarder.open_siem_session(config):
            return True

    monkeypatch.setattr(ssl, "create_default_context", strict)
    trial.receive("plain")
    until(connects, "it connects")
