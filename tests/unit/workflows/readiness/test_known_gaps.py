"""The catalogue of known gaps, and which of them apply to a cluster folder."""

import re
from pathlib import Path

import pytest

from strongbox.compliance.gap_types import GapKind, Severity
from strongbox.engine.host.identity_files import IN_TPM, extract_certificate, generate_identity
from strongbox.inventory.cluster import ROLES
from strongbox.pki import trust_anchor
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.workflows.readiness.known_gaps import find_risks, list_known_gaps
from tests.support.inventory.shared_hosts import KRAFT, declare_shared

GAPS = {gap.id: gap for gap in list_known_gaps()}
LUKS = {
    "volumes_unencrypted": False,
    "volumes_layout": {"main": {"device": "/dev/disk/by-id/a", "min_gib": 1, "max_gib": 9}},
    "custody_kind": "vault",
    "custody_vault_address": "https://vault.test",
    "custody_vault_key": "transit/kafka",
}
BOOT = {**LUKS, "volumes_unlock": "boot", "volumes_unlock_identity": "secrets/{host}"}
CONNECT = {"groups": (*KRAFT, "connect"), "connect_beside_broker": True}
SIEM = {"audit_siem": "relp://siem.test:2514"}
PROVIDER = {
    "issuer": "https://idp.test",
    "keys": "https://idp.test/keys",
    "tokens": "https://idp.test/token",
    "audience": "kafka",
    "claim": "azp",
}


def oidc(**provider):
    listener = {"port": 9097, "auth": "oidc", "applications": {"billing": {"value": "billing"}}}
    return {"kafka_listeners": {"SSO": {**listener, "provider": PROVIDER | provider}}}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def risks(**settings):
    """Return whether each risk of a cluster is certain, by its ID."""
    return {it.gap.id: it.is_certain for it in find_risks(declare_shared(Path(), **settings))}


def test_entries_have_unique_ids_whole_sentences_and_real_settings():
    assert len(GAPS) == len(list_known_gaps())
    keys = {key for role in ROLES for key in role.field_names_by_key()}
    for gap in GAPS.values():
        assert re.fullmatch(r"[a-z0-9]+(-[a-z0-9]+)+", gap.id)
        assert gap.statement.endswith(".") and gap.fix.endswith("."), gap.id
        assert re.fullmatch(r"[A-Z][^`_.]{15,70}", gap.title), gap.id
        assert {*gap.settings} <= keys, gap.id
        assert not gap.settings or gap.kind is GapKind.CLOSABLE, gap.id


def test_every_high_gap_has_a_remedy():
    assert {it.kind for it in GAPS.values() if it.severity is Severity.HIGH} == {GapKind.CLOSABLE}


def test_risks_are_sorted_by_severity():
    ranks = [[*Severity].index(GAPS[name].severity) for name in risks()]
    assert ranks == sorted(ranks) and {*ranks} == {0, 1, 2}


CLOSED_BY_SETTINGS = [
    ("stolen-root-disk", {"volumes_unlock_on_ssh_key": True}, {"volumes_unlock_on_ssh_key": False}),
    ("tpm-serves-any-system", {**BOOT, "volumes_unlock_pcrs": [16]}, {"volumes_unlock_pcrs": [7]}),
    (
        "unlock-credential-on-disk",
        {**BOOT, "volumes_unlock_sealed_by": "host"},
        {"volumes_unlock_sealed_by": "tpm2"},
    ),
    (
        "extra-keyslot",
        {**LUKS, "volumes_extra_keyslots": ["main/5"]},
        {"volumes_extra_keyslots": []},
    ),
    ("connect-beside-broker", CONNECT, {"connect_beside_broker": False}),
    (
        "external-ca-poses-as-broker",
        {"tls_client_issuer": "external"},
        {"tls_client_issuer": "own"},
    ),
    ("audit-log-only-on-hosts", {}, SIEM),
    ("siem-delivery-unconfirmed", SIEM, {"audit_found": ["search", "{id}"]}),
    ("unsigned-reports", {}, {"evidence_signing_key": "~/.ssh/id_ed25519"}),
    ("swap-key-replaced", {"hardening_swap": "encrypted"}, {"hardening_swap": "off"}),
]


@pytest.mark.parametrize(("name", "before", "change"), CLOSED_BY_SETTINGS)
def test_setting_closes_its_gap(name, before, change):
    assert risks(**before)[name] is True
    assert GAPS[name].settings == tuple(change)
    assert name not in risks(**before | change)


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        ("old-disk-keys", LUKS),
        ("unattended-boot", BOOT),
        ("plugins-not-sandboxed", CONNECT),
        ("token-outlives-account", oidc()),
    ],
)
def test_gap_of_a_feature_applies_only_with_that_feature(name, settings):
    assert name not in risks()
    assert risks(**settings)[name] is True


def test_unknown_condition_counts_as_applying_unless_settings_rule_it_out():
    assert risks()["keys-in-sudo-recordings"] is False
    assert "copied-virtual-tpm" not in risks()
    Path("ca-trust/payments/hosts").mkdir(parents=True)
    Path("ca-trust/payments/hosts/node1.test.pem").write_bytes(
        extract_certificate(generate_identity(IN_TPM))
    )
    assert risks()["copied-virtual-tpm"] is False
    assert "untested-application-proof" not in risks()
    assert risks(**oidc())["untested-application-proof"] is False


def test_pins_close_the_stolen_root_disk_only_if_every_installed_host_has_one():
    pins = Path("ca-trust/payments/hosts")
    pins.mkdir(parents=True)
    assert "stolen-root-disk" not in risks()
    for number in (1, 2, 3):
        trust_anchor.write_list(pins.parent, "certified", f"node{number}.test", ["holds CN=a"])
    for number in (1, 2, 3):
        assert "stolen-root-disk" in risks()
        (pins / f"node{number}.test.pem").touch()
    assert "stolen-root-disk" not in risks()


def test_older_ca_directory_is_a_risk_until_the_anchor_covers_it():
    older = {"unconverted-ca-directory", "unlisted-client-records"}
    assert not older & {*risks()}
    Path("ca/payments/cluster").mkdir(parents=True)
    assert older & {*risks()} == {"unconverted-ca-directory"}
    records = TrustedRecords.locate(Path("ca/payments"), None)
    records.anchor.mkdir(parents=True)
    (records.anchor / trust_anchor.MAIN_FILE).touch()
    assert older & {*risks()} == {"unlisted-client-records"}
    records.mark_complete()
    assert not older & {*risks()}


def test_unreadable_file_makes_a_condition_unknown():
    Path("ca-trust/payments/complete/records.list").mkdir(parents=True)
    Path("ca-trust/payments", trust_anchor.MAIN_FILE).touch()
    assert risks()["unlisted-client-records"] is False


@pytest.mark.parametrize("pcrs", [[23], [16, 23]])
def test_pcrs_that_do_not_measure_the_boot_leave_the_risk(pcrs):
    assert risks(**BOOT, volumes_unlock_pcrs=pcrs)["tpm-serves-any-system"] is True


@pytest.mark.parametrize(
    "receiver", ["localhost", "127.0.0.1", "siem.example.com", "NODE2.test", "node2"]
)
def test_receiver_that_may_be_no_siem_leaves_the_risk_as_assumed(receiver):
    assert risks(audit_siem=f"relp://{receiver}:2514")["audit-log-only-on-hosts"] is False
    assert "audit-log-only-on-hosts" not in risks(**SIEM)


def test_command_that_looks_nothing_up_leaves_the_delivery_unconfirmed():
    assert risks(**SIEM, audit_found=["/bin/echo", "{id}"])["siem-delivery-unconfirmed"] is True


def test_csr_can_be_replaced_only_if_one_is_submitted_by_hand():
    external = {"tls_client_issuer": "external"}
    signer = {"tls_external_signer": {"vault": "pki/sign/kafka", "address": "https://vault.test"}}
    assert "replaced-csr" in risks(**external)
    assert "replaced-csr" not in risks() | risks(**external, **signer)
    (requests := Path("ca-requests", declare_shared(Path()).name)).mkdir(parents=True)
    (requests / "cluster-g1.csr").touch()
    assert "replaced-csr" in risks()


def test_config_that_imports_strongbox_rules_out_a_false_exit_code():
    Path("config.py").write_text("# import strongbox\n")
    assert "exit-code-without-a-run" in risks()
    Path("config.py").write_text("from strongbox.runtime import preflight\n")
    assert "exit-code-without-a-run" not in risks()
