"""What decides when certificates are renewed: the hosts' clocks, and a per-host jitter."""

import re
from dataclasses import replace
from types import SimpleNamespace

import pytest
from pyinfra import logger

from strongbox.engine.run_state import RunOptions
from strongbox.pki import certificate_profiles, cluster_cas, keystores
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.private_keys import spki_sha256
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls import deploy, keystore_planning, operations
from strongbox.roles.tls.facts import ObservedHostStores
from strongbox.roles.tls.host.keystore_probe import HostStoresReport
from strongbox.roles.tls.keystore_diff import DesiredStore, ObservedStore
from strongbox.roles.tls.keystore_planning import (
    CertificateError,
    HostStorePlan,
    jitter_renew_fraction,
)
from strongbox.roles.tls.plan import decide_keystore_action
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from tests.support.hosts.call_replies import answer
from tests.support.pki.tls import NOW, YEAR, make_authority, make_cluster, with_anchor
from tests.support.roles.kafka.operations import NAMES, Run
from tests.support.roles.tls.external_signer import request

HOST = HostCertificates("kafka1", "payments", "kafka1", "java", TlsSettings(), "kafka", {})


def clock_is(monkeypatch, ahead_s):
    """Set the clock offset of a host without stores."""
    nothing = HostStoresReport({}, {}, [])
    monkeypatch.setattr(keystore_planning, "get_cached_or_query", lambda *_: nothing)
    monkeypatch.setattr(keystore_planning, "get_clock_offset", lambda *_: ahead_s)


@pytest.mark.parametrize(
    ("ahead_s", "message"),
    [
        (0, ""),
        (-20, ""),
        (120, "kafka1: its clock is 0:02:00 ahead of this machine's"),
        (-120, "kafka1: its clock is 0:02:00 behind this machine's"),
    ],
)
def test_small_clock_offset_gives_a_warning(monkeypatch, ahead_s, message):
    warnings = []
    monkeypatch.setattr(logger, "warning", warnings.append)
    clock_is(monkeypatch, ahead_s)
    assert keystore_planning._read_stores_and_check_clock(HOST) == ObservedHostStores({}, {}, [])
    assert [line.partition(":")[0] for line in warnings] == (["kafka1"] if message else [])
    assert message in "".join(warnings)


@pytest.mark.parametrize("ahead_s", [7200, -7200])
def test_a_clock_for_which_new_certificates_would_be_invalid_is_refused(monkeypatch, ahead_s):
    clock_is(monkeypatch, ahead_s)
    with pytest.raises(CertificateError, match=r"kafka1: its clock is 2:00:00 .*timedatectl"):
        keystore_planning._read_stores_and_check_clock(HOST)


def test_pending_truststore_write_counts_as_a_keystore_update(monkeypatch):
    writes = {"/tls/internal": False, "/tls/client": True}
    decisions = {base: SimpleNamespace(writes_truststore=due) for base, due in writes.items()}
    monkeypatch.setattr(
        keystore_planning,
        "get_cached_keystore_plan",
        lambda *_: SimpleNamespace(decisions=decisions),
    )
    store = StoreSpec(certificate_profiles.broker_internal("payments", "kafka1"))
    host = replace(HOST, stores=dict.fromkeys(writes, store))
    assert keystore_planning.will_update_service_keystores(host)


@pytest.mark.parametrize(("age", "written"), [(0, ["-trust.pem"]), (2, ["-trust.pem", ".pem"])])
def test_expired_certificate_is_reissued_together_with_the_truststore(
    tmp_path, monkeypatch, age, written
):
    """:param age: in days, of a certificate that is valid for one day."""
    (authorities, keyring), spec = (
        make_cluster(),
        certificate_profiles.broker_internal("payments", "kafka1"),
    )
    issuer, base, day = (
        authorities.get_host_cert_issuer(spec.ca_name, NOW),
        "/tls/internal",
        YEAR / 365,
    )
    made = keyring.issue_certificate(spec, issuer, day, NOW)
    successor, key = make_authority(spec.ca_name, 2)
    keyring._keys[successor.key_path] = key
    generations = {
        spec.ca_name: (issuer, replace(successor, stage=cluster_cas.RotationStage.ANNOUNCED))
    }
    authorities = with_anchor(
        replace(authorities, generations=generations), tmp_path / "ca/payments"
    )
    own, other = issuer.certificate, successor.certificate
    wanted = DesiredStore(spec, own, (own,), (other, own), YEAR, 0)
    seen = ObservedStore(True, (made.certificate,), spki_sha256(made.key), True, (own,))
    found = HostStorePlan(
        ObservedHostStores({base: seen}, {}),
        {base: decide_keystore_action(seen, wanted, NOW + age * day)},
    )
    for name, value in (
        ("get_renewal_reference_time", lambda: NOW),
        ("get_shared_ca_keyring", lambda _settings: keyring),
    ):
        monkeypatch.setattr(operations, name, value)
    monkeypatch.setattr(cluster_cas, "load_cluster_cas", lambda *_: authorities)
    replies = {"create_keys": answer({keystores.next_key_path(base): request(spec)})}
    with Run({NAMES[0]: replies}) as run:
        commands = run.commands(
            NAMES[0], operations.write_key_and_trust_stores, read=lambda: found,
            only_trust=True, certificates=replace(HOST, stores={base: StoreSpec(spec)}),
        )  # fmt: skip
    (command,) = commands
    assert re.findall(rf"mv -fT \S+ {base}(\S*pem) ", command) == written


def test_renewal_time_has_a_stable_per_host_jitter_of_up_to_a_tenth():
    shares = {jitter_renew_fraction(0.5, f"kafka{number}.example.test") for number in range(100)}
    assert len(shares) == 100
    assert 0.45 < min(shares) < 0.46 and 0.49 < max(shares) <= 0.5
    # The same in every process and release, as the hosts' exporters are configured with it.
    assert jitter_renew_fraction(0.5, "kafka1") == 0.4736329865641892


def test_ca_keys_are_opened_for_a_host(monkeypatch):
    authorities, opened = make_cluster()[0], []
    keys = SimpleNamespace(get_private_key=lambda issuer: opened.append(issuer.name))
    monkeypatch.setattr(deploy, "get_run_options", RunOptions)
    monkeypatch.setattr(deploy, "get_renewal_reference_time", lambda: NOW)
    monkeypatch.setattr(
        deploy, "get_shared_ca_keyring", lambda settings: settings == HOST.settings and keys
    )
    of_folder = {(HOST.settings.ca_dir, "payments"): authorities}
    monkeypatch.setattr(cluster_cas, "load_cluster_cas", lambda *of: of_folder[of])
    deploy.preload_ca_private_keys(HOST, [CaName.CLIENTS])
    assert opened == [CaName.CLIENTS]


def test_unusable_external_certificate_error_names_the_host():
    due = {"/tls/client": SimpleNamespace(refused=True, waits="it is of another key")}
    with pytest.raises(CertificateError, match=r"^kafka1: /tls/client: it is of another key"):
        deploy.reject_unusable_external_certs(HOST, due)


def test_wrong_format_files_and_unused_stores_are_removed():
    host = replace(
        HOST,
        stores={
            "/tls/client": StoreSpec(certificate_profiles.broker_internal("payments", "kafka1"))
        },
    )
    left = SimpleNamespace(has_wrong_format_files=True)
    before = HostStorePlan(ObservedHostStores({}, {}, ["/tls/old"]), {"/tls/client": left})
    kind = host.get_store_type("/tls/client")
    with Run({}) as run:
        commands = run.commands(
            NAMES[0], deploy.remove_obsolete_keystores, certificates=host, before=before
        )
    wanted = keystores.build_store_paths("/tls/client", kind)
    assert len(commands) == 2 and "/tls/old" in commands[1]
    assert wanted.keystore not in commands[0] and wanted.truststore not in commands[0]
