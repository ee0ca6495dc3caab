"""The inventory in a report and as a CBOM, with real TLS servers."""

import datetime
import json
import re
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from strongbox.roles.common import programs
from strongbox.roles.common.assets import Listing
from strongbox.roles.common.listener import Listener
from strongbox.roles.evidence import kept, port_assets
from strongbox.roles.evidence.model import Looked
from strongbox.roles.evidence.probes import suites
from strongbox.roles.evidence.report import Report, write
from strongbox.roles.volumes.assets import luks_keys
from strongbox.roles.volumes.token import Purpose
from strongbox.site import site as site_of
from tests.unit.simulated_volume import SimulatedVolume
from tests.unit.test_evidence_ask import identities as identities
from tests.unit.test_evidence_ask import listener, strict
from tests.unit.test_evidence_checks import declared
from tests.unit.test_messages_bundles import ORDERS
from tests.unit.test_messages_bundles import site as site
from tests.unit.tls_support import NOW, canary

AES_128, AES_256 = (f"ECDHE-ECDSA-AES{it}" for it in ("128-GCM-SHA256", "256-GCM-SHA384"))


def probed(context):
    """Run the program as a host does, and list the server as port 9093."""
    with listener(context) as target:
        said = subprocess.run(
            [sys.executable, "-I", "-c", programs.program(Path(suites.__file__))],
            input=json.dumps({"ports": [target]}), capture_output=True, text=True, check=True,
        )  # fmt: skip
    host = declared("kafka1", listeners=[Listener(9093, "kafka", "cluster", "INTERNAL")])
    return port_assets.port_assets(host, json.loads(said.stdout))


def server(identities, *ciphers):
    context = strict(identities)
    context.set_ecdh_curve("prime256v1")
    if ciphers:
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(":".join(ciphers))
    return context


def report(listing, time=NOW, problem="", **more):
    looked = {"kafka1": Looked(host={}, assets=listing, problem=problem)}
    return Report.of("payments", {"kafka1": declared("kafka1")}, looked, [], time, **more)


def cbom(of, folder):
    text = (write(of, str(folder)) / "cbom.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(text) is None
    found = json.loads(text)
    defined = re.findall(r'"bom-ref": "(.*)"', text)
    used = re.findall(r'Ref": "(.*)"', text) + found["compositions"][0]["assemblies"]
    for item in found["components"]:
        used += item["cryptoProperties"].get("protocolProperties", {}).get("cryptoRefArray", [])
    assert len(defined) == len({*defined}) and {*used} <= {*defined}
    return found


def test_the_cbom_changes_with_a_listener_s_suites_and_with_nothing_else(identities, tmp_path):
    listings = [
        probed(server(identities, *it)) for it in ([AES_256], [AES_256], [AES_256, AES_128])
    ]
    one, same, more = (cbom(report(it), tmp_path) for it in listings)
    assert one == same != more
    new, old = listings[2].assets
    assert (new.version, [it.name for it in new.groups]) == ("1.3", ["secp256r1"])
    assert "TLS_AES_256_GCM_SHA384" in new.suites and new.key_exchange == "classical"
    assert (old.version, old.suites) == (
        "1.2",
        (suites.SUITES_12[0xC02B], suites.SUITES_12[0xC02C]),
    )


def test_a_port_that_cannot_be_probed_is_declared_and_a_gap(tmp_path):
    listing = probed(None)
    assert [(it.is_observed, it.key_exchange) for it in listing.assets] == [(False, None)]
    found = cbom(report(listing, problem="down", left_out=["kafka2"]), tmp_path)
    assert found["compositions"][0]["aggregate"] == "incomplete"
    gaps = "\n".join(it["value"] for it in found["metadata"]["properties"])
    assert all(it in gaps for it in ("kafka1: port 9093", "kafka1: down", "kafka2: the host was"))


@pytest.mark.parametrize("said", [{}, {"ports": [None]}, {"ports": [{"versions": {"1.3": 1}}]}])
def test_an_invalid_probe_result_is_a_gap(said):
    host = declared("kafka1", listeners=[Listener(9093, "kafka", "cluster")])
    assert "invalid" in port_assets.port_assets(host, said).gaps[0]


@pytest.mark.parametrize(
    ("versions", "groups", "words"),
    [
        (["1.3"], ["x25519"], "classical"),
        (["1.2"], [], "classical"),
        (["1.3"], ["X25519MLKEM768", "ffdhe2048"], "offers hybrid"),
        (["1.3", "1.2"], ["X25519MLKEM768"], "offers hybrid"),
        (["1.3"], ["X25519MLKEM768", "SecP256r1MLKEM768", "SecP384r1MLKEM1024"], "hybrid only"),
    ],
)
def test_key_exchange(versions, groups, words):
    assert port_assets.key_exchange(versions, groups) == words


def test_every_role_s_entries_are_valid_and_hold_no_secret(site, identities, tmp_path):
    password = tmp_path / "password"
    password.touch(0o600)
    password.write_text(canary())
    site.write(
        messages_topics={"orders": ORDERS},
        kafka_users={"shop": {"sha512_file": str(password)}},
        kafka_listeners={"USERS": {"port": 9096, "auth": "scram"}},
        audit_siem="relp://siem.test:2514",
    )
    site.client("payments")
    volume = SimulatedVolume.formatted(tmp_path / "records")
    list(volume.life().reach())
    listing = site_of(site.cluster("cluster.py"), "kafka1").assets + probed(server(identities))
    listing += Listing(tuple(luks_keys(volume.keys, volume.header())))
    names = {item["name"] for item in cbom(report(listing), tmp_path / "out")["components"]}
    assert names >= {
        "CA cluster g1", "client certificate payments", "signing key of payments", "TLS 1.3",
        "SCRAM password of shop", "data keys", "volume key of main", "recovery key of main",
    }  # fmt: skip
    written = "".join(path.read_text() for path in tmp_path.glob("out/*/*/*"))
    files = [site.bundle("payments", "writer.pem"), tmp_path / "reader.age", password]
    secrets = [it for path in files for it in path.read_text().splitlines() if it[0] not in "-#"]
    keys = [volume.life().key_of(volume.header().keys.current(it)) for it in Purpose]
    secrets += [keys[0].hex(), keys[1].decode(), "correct horse"]
    assert [secret for secret in secrets if secret in written] == []
    assert "quantum-safe" not in written
    assert report(listing).inventory.classical.keys() == {
        "Key exchange", "Key wrapping with age (X25519)", "Signatures",
    }  # fmt: skip


def test_reports_remember_since_when_an_undated_key_is_listed(tmp_path):
    volume = SimulatedVolume.formatted(tmp_path / "records")
    listing, place = Listing(tuple(luks_keys(volume.keys, volume.header()))), tmp_path / "payments"
    for days, keys in enumerate((listing, Listing(), listing)):  # the host is down on one day
        time = NOW + datetime.timedelta(days=days)
        last = write(report(keys, time, first_listed=kept.first_listed(place)), str(tmp_path))
    assert kept.first_listed(place) == {key.id: NOW.date() for key in listing.assets}
    assert f"unknown, in reports since {NOW.date()}" in (last / "report.html").read_text()


def test_reports_of_releases_have_no_inventory_and_still_count():
    (place,) = (Path(__file__).parents[1] / "data/released/evidence").glob("*/")
    assert kept.first_listed(place) == {}
    assert kept.filed(place).reports
