"""An overdue key is reported, and passes the check once it is rotated as the finding says."""

import base64
import datetime
import json
import re
import shlex
import time
from dataclasses import replace

import pytest
from rich.console import Console

from strongbox.compliance.check_types import CheckOutcome, InspectionError
from strongbox.compliance.crypto_assets import (
    AES_256,
    AssetListing,
    KeyAsset,
    KeyKind,
    chain_asset_generators,
    collect_assets,
)
from strongbox.compliance.cryptoperiods import Cryptoperiods, today_utc
from strongbox.custody import age_identity
from strongbox.custody.aws_kms import shared_kms_key
from strongbox.custody.crypto_assets import list_wrapping_keys
from strongbox.engine.settings import SettingsError
from strongbox.pki import ca_lifecycle, certificate_profiles, cluster_cas, issued_client_certs
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.private_keys import KeyType, generate_private_key
from strongbox.roles.tls import crypto_assets
from strongbox.roles.volumes import evidence as volume_evidence
from strongbox.roles.volumes.crypto_assets import (
    find_keys_due_for_rotation,
    list_luks_key_inventory_entries,
)
from strongbox.roles.volumes.keys import plan
from strongbox.roles.volumes.token import Purpose
from strongbox.wiring import get_host_context
from strongbox.workflows.verify.key_age import check_key_ages, render_rotation_due_metrics
from strongbox.workflows.verify.report import print_report, store_report
from strongbox.workflows.verify.role_assets import ASSET_SOURCES
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.key_services.custody import bao as bao
from tests.support.key_services.custody import kmip_settings, made_kms_key
from tests.support.key_services.vault import ROOT, as_printed, import_key
from tests.support.pki.tls import YEAR, make_cluster
from tests.support.roles.messages.bundles import ORDERS
from tests.support.roles.messages.bundles import site as site
from tests.support.verification.crypto_assets import report
from tests.support.verification.key_age import EVERY_KIND, THEN, judged, rotation
from tests.support.verification.outcomes import EBS

KEY = KeyAsset(id="k", name="the key", purpose="", place="", algorithm=AES_256, protection="",
          kind=KeyKind.MACHINE, rotation="rotate")  # fmt: skip


def ago(days):
    return today_utc() - datetime.timedelta(days=days)


def broker(site, **settings):
    site.write(**{"evidence_cryptoperiod_days": EVERY_KIND} | settings)
    return get_host_context(site.cluster("cluster.py"), "kafka1")


def of_kind(kind, here):
    list_wrapping_keys.cache_clear()
    shared_kms_key.cache_clear()
    if kind == "wrapping":
        keys = list_wrapping_keys(here.node.custody, ask=True)
    else:
        keys = ASSET_SOURCES["volumes" if kind == "ebs" else "messages"](here)
    return judged([it for it in keys if it.kind == kind], dates=here.cryptoperiods.dates)


@pytest.mark.parametrize(
    ("created", "declared", "listed", "outcome", "words"),
    [
        (365, None, None, CheckOutcome.HOLDS, "at most 365 days old"),
        (366, None, None, CheckOutcome.FINDING, "Rotate it: rotate"),
        (366, 0, None, CheckOutcome.FINDING, "Rotate it: rotate"),
        (-5, None, None, CheckOutcome.FINDING, "clock"),
        (None, None, None, CheckOutcome.UNKNOWN, "unknown age"),
        (None, None, 365, CheckOutcome.UNKNOWN, "unknown age"),
        (None, None, 366, CheckOutcome.FINDING, "has been in reports since"),
        (None, 10, 10, CheckOutcome.HOLDS, "declared date"),
        (None, 10, 11, CheckOutcome.FINDING, "already lists it"),
        (None, -5, None, CheckOutcome.FINDING, "in the future"),
    ],
)
def test_key_age_check_passes_fails_or_is_unknown_by_creation_date(
    created, declared, listed, outcome, words
):
    key = replace(KEY, created=None if created is None else ago(created))
    dates, first = ({} if it is None else {"k": ago(it)} for it in (declared, listed))
    answer = judged([key], dates=dates, listed=first)
    assert (answer.outcome, words in answer.evidence[0]) == (outcome, True)


def test_check_is_unknown_without_keys_and_skips_kinds_without_a_cryptoperiod():
    assert judged([]).outcome is CheckOutcome.UNKNOWN
    assert judged([KEY], {"ca": 9}).evidence == ("evidence_cryptoperiod_days has no 'machine'",)
    gap = AssetListing((replace(KEY, created=today_utc()),), ("a header is unreadable",))
    assert check_key_ages(gap, Cryptoperiods(EVERY_KIND), {}, today_utc()).unknown == [*gap.gaps]


@pytest.mark.parametrize(("limit", "due_at"), [(365, 335), (40, 30)])
def test_key_is_due_for_rotation_before_its_cryptoperiod_check_fails(limit, due_at):
    periods = Cryptoperiods({"machine": limit})
    young, due = (replace(KEY, created=ago(days)) for days in (due_at - 1, due_at))
    assert [periods.is_rotation_due(key, today_utc()) for key in (young, due, KEY)] == [
        False,
        True,
        True,
    ]
    assert judged([due], periods.days).outcome is CheckOutcome.HOLDS
    name, value = render_rotation_due_metrics([young, due, KEY], periods).split()
    assert name == 'strongbox_key_rotation_timestamp_seconds{kind="machine"}'
    assert datetime.datetime.fromtimestamp(int(value), datetime.UTC).date() == today_utc()


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"evidence_cryptoperiod_days": {"custody": 9}}, "not a kind of key: use machine"),
        ({"evidence_cryptoperiod_days": {"ca": 0}}, "must be 1 to 36500 days"),
        ({"evidence_key_dates": {"k": "soon"}}, "is not a date"),
        ({"evidence_key_dates": {"k": 20261227}}, "'20261227' is not a date"),
        ({"evidence_key_dates": {"k": "9999-12-31"}}, "correct the year"),
    ],
)
def test_invalid_settings_are_refused(site, settings, words):
    with pytest.raises(SettingsError, match=words):
        broker(site, **settings)


@pytest.mark.parametrize("kind", ["wrapping", "message", "ebs"])
def test_overdue_kms_key_passes_after_the_printed_rotation_command(site, kms, monkeypatch, kind):
    from moto.kms.models import kms_backends

    arn = made_kms_key(kms)
    stored = kms_backends[arn.split(":")[4]]["eu-central-1"].keys[arn.rpartition("/")[2]]
    stored.creation_date = THEN.timestamp()
    monkeypatch.setattr(
        volume_evidence, "read_recorded_ebs_kms_keys", lambda *_: {"vol-01234567": arn}
    )
    settings = {
        "wrapping": {"custody_kind": "aws-kms", "custody_kms_key": arn},
        "message": {"messages_topics": {"orders": ORDERS | {"keys": [f"aws-kms:{arn}"]}}},
        "ebs": {"volumes_layout": {"main": EBS}},
    }
    here = broker(site, **settings[kind])
    command = rotation(of_kind(kind, here))
    assert command == f"aws kms rotate-key-on-demand --region eu-central-1 --key-id {arn}"
    kms.rotate_key_on_demand(KeyId=command.split()[-1])
    assert of_kind(kind, here).outcome is CheckOutcome.HOLDS


def vault_settings(site, bao, name, token):
    file = site.folder / "token"
    file.touch(0o600)
    file.write_text(token)
    return {
        "custody_kind": "vault", "custody_vault_key": f"transit/{name}",
        "custody_vault_address": bao.address, "custody_vault_ca_file": str(bao.ca),
        "custody_vault_token_file": str(file),
        "messages_vault_address": bao.address, "messages_vault_token_file": "/etc/token",
        "messages_topics": {"orders": ORDERS | {"keys": [f"vault:transit/{name}-orders"]}},
    }  # fmt: skip


@pytest.mark.parametrize(("kind", "name"), [("wrapping", "old"), ("message", "old-orders")])
def test_overdue_vault_key_passes_after_rotation(site, bao, kind, name):
    bao.call(f"transit/keys/{kind}", exportable=True, allow_plaintext_backup=True)
    backup = json.loads(
        base64.b64decode(bao.call(f"transit/backup/{kind}", "GET")["data"]["backup"])
    )
    backup["policy"]["keys"]["1"] |= {
        "time": THEN.isoformat(),
        "creation_time": int(THEN.timestamp()),
    }
    bao.call(
        f"transit/restore/{name}", backup=base64.b64encode(json.dumps(backup).encode()).decode()
    )
    here = broker(site, **vault_settings(site, bao, "old", ROOT))
    as_printed(bao, rotation(of_kind(kind, here)), site.folder)
    assert of_kind(kind, here).outcome is CheckOutcome.HOLDS


def test_a_key_that_was_imported_into_vault_has_no_date_until_it_is_rotated(site, bao):
    import_key(bao, "imported", "aes256-gcm96", bytes(range(32)))
    here = broker(site, **vault_settings(site, bao, "imported", ROOT))
    answer = of_kind("wrapping", here)
    assert answer.outcome is CheckOutcome.UNKNOWN and "was imported" in answer.evidence[0]
    bao.call("transit/keys/imported/rotate")
    assert of_kind("wrapping", here).outcome is CheckOutcome.HOLDS


def test_key_date_is_unknown_until_vault_gets_the_printed_policy(site, bao):
    here = broker(
        site, **vault_settings(site, bao, "kafka", bao.token("-policy=strongbox-payments"))
    )
    (key,) = list_wrapping_keys(here.node.custody, ask=True)
    answer = judged([key], dates={key.id: today_utc()}, listed={key.id: ago(999)})
    assert (answer.outcome, key.is_observed) == (CheckOutcome.UNKNOWN, False)
    assert "refuses to read transit/keys/kafka" in answer.evidence[0]
    commands = here.node.custody.render_key_service_setup("payments", [])
    policy = commands[commands.index("vault policy write") :]
    as_printed(bao, f"export VAULT_ADDR={bao.address}\n{policy}", site.folder)
    assert of_kind("wrapping", here).outcome is CheckOutcome.HOLDS


def test_overdue_kmip_key_passes_after_replacement(site, platform, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", THEN.timestamp)
        platform.create("volumes")
    settings = kmip_settings(platform)
    assert "set custody_kmip_key to it" in rotation(of_kind("wrapping", broker(site, **settings)))
    settings |= {"custody_kmip_key": platform.create("next"), "custody_kmip_old_keys": ["volumes"]}
    assert of_kind("wrapping", broker(site, **settings)).outcome is CheckOutcome.HOLDS


@pytest.mark.parametrize("kind", ["wrapping", "message"])
def test_age_recipient_needs_a_declared_date_and_passes_after_replacement(site, kind):
    (old,), topics = site.settings["custody_recipients"], {"messages_topics": {"orders": ORDERS}}
    assert of_kind(kind, broker(site, **topics)).outcome is CheckOutcome.UNKNOWN
    steps = rotation(of_kind(kind, broker(site, **topics, evidence_key_dates={old: THEN.date()})))
    (setting,) = re.findall(r"\w+_recipients", steps)
    new = age_identity.create_age_identity(site.folder / "new.age")
    if kind == "wrapping":
        assert f"`{age_identity.CREATE_IDENTITY_COMMAND}`" in steps
        changed = {setting: [new]}
    else:
        assert "`python -m strongbox_messages reader FILE`" in steps and "custody" not in steps
        changed = {
            setting: {"orders": [old], "next": [new]},
            "messages_topics": {"orders": ORDERS | {"keys": ["age:next", "age:orders"]}},
        }
    here = broker(site, **topics | changed, evidence_key_dates={new: str(today_utc())})
    assert of_kind(kind, here).outcome is CheckOutcome.HOLDS


def run_printed(site, command):
    result = site.run(*shlex.split(command.replace("INVENTORY", "cluster.py"))[1:])
    assert result.exit_code == 0, result.output


def test_signing_key_age_is_checked_and_is_unknown_without_a_date(site):
    site.client("payments")
    here = broker(site, messages_topics={"orders": ORDERS})
    assert of_kind("signing", here).outcome is CheckOutcome.HOLDS
    dates = site.folder / "ca/payments/issued/dates-payments.json"
    dates.write_text(dates.read_text().replace(str(today_utc()), str(THEN.date())))
    assert site.run("ca", "sign", "--yes", "-i", "cluster.py").exit_code == 0
    site.renew("payments")  # renewal keeps the key and its creation date
    steps = rotation(of_kind("signing", here))
    assert steps.startswith("delete writer.pem")
    site.bundle("payments", "writer.pem").unlink()
    run_printed(site, steps.split("`")[1])
    assert of_kind("signing", here).outcome is CheckOutcome.HOLDS
    dates.unlink()  # earlier releases did not write this file
    site.renew("payments")
    assert of_kind("signing", here).outcome is CheckOutcome.UNKNOWN


def test_client_key_age_is_checked_and_a_forged_certificate_makes_it_unknown(site):
    site.client("billing")
    authorities = cluster_cas.load_cluster_cas("ca", "payments")
    (issued,) = issued_client_certs.load_issued_cert_records(authorities.folder)
    spec = certificate_profiles.client("payments", "billing")
    ca = authorities.generations[spec.ca_name][0]

    def record(key):
        issuer = ca_lifecycle.build_ca_certificate("payments", ca.name, 1, key, 3650, THEN)
        made = certificate_profiles.issue_leaf_certificate(spec, issuer, key, 2 * YEAR, THEN)
        issued_client_certs.save_issued_cert_record(
            authorities.folder, replace(issued, certificate=made.certificate)
        )
        return judged(crypto_assets.list_client_cert_inventory_entries(authorities))

    forged = record(generate_private_key(KeyType.EC_P256))
    assert forged.outcome is CheckOutcome.UNKNOWN and "is not from a CA of" in forged.evidence[0]
    keyring = cluster_cas.CaKeyring(lambda: Passphrase("correct horse battery staple"))
    run_printed(site, rotation(record(keyring.get_private_key(ca))))
    assert (
        judged(crypto_assets.list_client_cert_inventory_entries(authorities)).outcome
        is CheckOutcome.HOLDS
    )


@pytest.mark.parametrize("victim", [{"name": "orders"}, {"operator": True}])
def test_client_key_age_is_unknown_if_its_entry_holds_another_clients_certificate(site, victim):
    site.client("billing")
    authorities = cluster_cas.load_cluster_cas("ca", "payments")
    (issued,) = issued_client_certs.load_issued_cert_records(authorities.folder)
    issued_client_certs.save_issued_cert_record(authorities.folder, replace(issued, **victim))
    answer = judged(crypto_assets.list_client_cert_inventory_entries(authorities))
    assert answer.outcome is CheckOutcome.UNKNOWN
    assert "certificate of another client or host" in answer.evidence[0]


def test_overdue_ca_is_reported_with_its_rotation_command():
    """tests/lab/test_key_age.py runs this command, and the one for a host certificate."""
    old, new = (
        crypto_assets.list_ca_inventory_entries(make_cluster(it)[0]) for it in (THEN, THEN + YEAR)
    )
    command = "strongbox run rotate-certs --rotate ca --rotate-ca cluster"
    assert command in [line.partition("Rotate it: ")[2] for line in judged(old).evidence]
    assert judged(new).outcome is CheckOutcome.HOLDS


def test_signing_key_date_that_contradicts_an_earlier_report_is_reported(site):
    site.client("payments")
    here = broker(site, messages_topics={"orders": ORDERS})
    keys = tuple(it for it in ASSET_SOURCES["messages"](here) if it.kind == "signing")
    first_listed = report(AssetListing(keys), THEN).inventory.first_listed
    (line,) = judged(keys, listed=first_listed).evidence
    assert f"dates-payments.json, but the report of {THEN.date()} already lists it" in line
    assert judged(keys, listed={keys[0].id: today_utc()}).outcome is CheckOutcome.HOLDS


def test_declared_date_that_contradicts_a_report_does_not_postpone_rotation(site):
    volume = SimulatedVolume.formatted(site.folder / "records")
    keys = tuple(list_luks_key_inventory_entries(volume.keys, volume.header()))

    def due():
        here = broker(site, evidence_key_dates={key.id: str(today_utc()) for key in keys})
        return find_keys_due_for_rotation(
            volume.keys, volume.header(), here.volumes.cryptoperiods, today_utc()
        )

    assert due() == set()
    store_report(report(AssetListing(keys), THEN), "evidence")
    assert due() == {Purpose.VOLUME}


@pytest.mark.parametrize(
    ("key", "gaps", "words"),
    [
        (replace(KEY, id="other"), (), "k matches no key"),
        (replace(KEY, created=ago(9)), (), "k has a recorded date"),
        (replace(KEY, date_error="not asked"), (), "k takes its date from its key service"),
        (replace(KEY, id="other"), ("a header is unreadable",), ""),
        (KEY, (), ""),
    ],
)
def test_unused_entry_in_evidence_key_dates_gives_a_note_and_no_finding(key, gaps, words):
    plain = report(AssetListing((key,), gaps))
    periods = Cryptoperiods(EVERY_KIND, {"k": today_utc()})
    dated = replace(plain, inventory=replace(plain.inventory, periods=periods))
    console = Console(record=True, width=200)
    print_report(dated, console)
    for text in (console.export_text(), dated.as_html("")):
        assert (f"evidence_key_dates: {words}" in text) == bool(words)
    assert dated.exit_code == plain.exit_code


def test_old_keyslot_key_is_listed_until_its_rotation_removes_it(tmp_path):
    volume = SimulatedVolume.formatted(tmp_path / "records")
    list(volume.make_executor().run_key_steps_until_done())
    goal = plan.compute_target_key_epochs(
        volume.make_executor().fetch_header_and_keys()[1], frozenset({Purpose.VOLUME})
    )
    next(
        step
        for step in volume.make_executor().run_key_steps_until_done(goal)
        if step.change is plan.KeyChange.BIND
    )
    keys = [
        it
        for it in list_luks_key_inventory_entries(volume.keys, volume.header())
        if it.kind == "machine"
    ]
    (line,) = judged(keys).evidence
    assert line.startswith("former machine key of main is of unknown age")
    periods = Cryptoperiods({"machine": 9})
    assert find_keys_due_for_rotation(volume.keys, volume.header(), periods, today_utc()) == set()


def test_failing_asset_source_does_not_hide_the_keys_of_the_next():
    def unreadable():
        yield from ()
        raise InspectionError("no header")

    listing = collect_assets(lambda: chain_asset_generators(unreadable(), [KEY]))
    assert listing == AssetListing((KEY,), ("no header",))


@pytest.mark.parametrize("key_id", ["ca-passphrase", "scram-sha512-shop"])
def test_password_age_is_checked_against_its_declared_date(site, key_id):
    here = broker(
        site,
        kafka_listeners={"APPS": {"port": 9097, "auth": "scram"}},
        kafka_users={"shop": {"sha512_command": "false"}},
    )
    listed = [*ASSET_SOURCES["passphrase"](here), *ASSET_SOURCES["logins"](here)]
    (key,) = [it for it in listed if it.id == key_id]
    assert judged([key]).outcome is CheckOutcome.UNKNOWN
    assert f"date of {key_id} in" in rotation(judged([key], dates={key_id: ago(366)}))
    # A rotated password keeps its ID, so an older report that lists it does not contradict the
    # declared date.
    rotated = judged([key], dates={key_id: ago(1)}, listed={key_id: ago(400)})
    assert rotated.outcome is CheckOutcome.HOLDS


@pytest.mark.parametrize("kind", [KeyKind.PASSWORD, KeyKind.SSH])
def test_undated_passwords_and_ssh_keys_pass_if_they_have_no_cryptoperiod(kind):
    keys = [replace(KEY, created=ago(1)), replace(KEY, id="login", kind=kind)]
    assert judged(keys, {"machine": 365}).outcome is CheckOutcome.HOLDS
