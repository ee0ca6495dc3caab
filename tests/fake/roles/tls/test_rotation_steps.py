"""The steps of a certificate rotation, on simulated keystores and ports with real certificates."""

import datetime
import logging
from dataclasses import replace
from functools import partial

import gevent
import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.engine.run_state import RunOptions
from strongbox.engine.settings import SettingsError
from strongbox.operator_io.suggested_commands import CommandForm, use_command_form
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaError, RotationStage
from strongbox.roles.tls.keystore_planning import CertificateError
from strongbox.roles.tls.rotation import deploy, expiry_recovery, operations, plan_table
from strongbox.roles.tls.rotation.ca_plan import SIEM, CaRotationForecast, RotationStep
from strongbox.roles.tls.rotation.deploy import (
    advance_cas_and_update_anchor,
    check_old_cas_unused,
)
from strongbox.roles.tls.rotation.settings import RotateSettings
from strongbox.services.host.service_state import ServiceState
from tests.support.recorded.rotation import Replaced
from tests.support.roles.kafka.operations import Run

KAFKA = "@fake/kafka1"
INTERNAL = "/srv/strongbox/kafka/tls/internal"


@pytest.fixture
def replaced(inventory, tmp_path, monkeypatch):
    made = Replaced(inventory, tmp_path / "ca")
    monkeypatch.setattr(operations, "fetch_keystores_uncached", made.look)
    return made


def test_ca_rotation_does_not_advance_while_a_service_has_not_loaded_its_stores(replaced):
    replaced.succeed(RotationStage.ANNOUNCED)
    replaced.services[KAFKA] = ServiceState(
        running=True, enabled=True, started_with={"stores": "before"}, stores="now"
    )
    with pytest.raises(OperationError, match=f"^{KAFKA}: the service there may not have loaded"):
        replaced.run(advance_cas_and_update_anchor, service=replaced.services.__getitem__)
    assert replaced.stages() == [RotationStage.ISSUING, RotationStage.ANNOUNCED]
    # A stopped service has no stale stores loaded, so it does not block the rotation.
    replaced.services[KAFKA] = replace(replaced.services[KAFKA], running=False)
    replaced.run(advance_cas_and_update_anchor, service=replaced.services.__getitem__)
    assert replaced.stages() == [RotationStage.ISSUING, RotationStage.ISSUING]


def test_missing_local_ca_key_is_not_blamed_on_a_host(replaced):
    replaced.succeed(RotationStage.ANNOUNCED)
    (replaced.authorities.folder / "clients-g2.key.age").unlink()
    with pytest.raises(CaError, match=f"^{replaced.authorities.folder}"):
        replaced.run(advance_cas_and_update_anchor, service=replaced.services.__getitem__)


def test_service_that_cannot_reload_certificates_is_refused_before_any_change(
    replaced, monkeypatch
):
    monkeypatch.setattr(deploy, "get_cached_keystore_plan", lambda *_: None)
    monkeypatch.setattr(deploy, "_build_and_print_plan", lambda *_: None)

    def outlook(former):
        with Run({}) as run, run.on(KAFKA):
            deploy.plan_cert_rotation(
                replace(replaced.rotation, needs_restart_to_load_keystores=lambda _: former)
            )

    outlook(False)
    with pytest.raises(
        CertificateError, match=r"by an older strongbox release.*run `strongbox run site` first"
    ):
        outlook(True)


def test_no_service_is_queried_when_no_ca_advances(replaced):
    replaced.run(advance_cas_and_update_anchor, service=pytest.fail)
    replaced.succeed(RotationStage.ISSUING)
    replaced.run(advance_cas_and_update_anchor, service=pytest.fail)
    assert replaced.stages() == [RotationStage.ISSUING, RotationStage.ISSUING]


def test_rotation_is_not_reported_finished_while_hosts_use_the_old_ca(replaced):
    """This happens, for example, while an external CA has yet to sign the new certificates."""
    replaced.run(check_old_cas_unused)
    replaced.succeed(RotationStage.ISSUING)
    with pytest.raises(OperationError) as raised:
        replaced.run(check_old_cas_unused)
    for broker in ("kafka1", "kafka2", "kafka3"):
        line = f"@fake/{broker}: /srv/strongbox/kafka/tls/client has a certificate of clients g1"
        assert line in str(raised.value)
    assert "strongbox help external-ca" in str(raised.value)


def test_rotation_warns_about_skipped_hosts_only_if_a_ca_is_replaced(replaced, caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("pyinfra"), "propagate", True)
    replaced.run(check_old_cas_unused)
    assert caplog.text == ""
    absent = {"kafka3": replaced.hosts[KAFKA]}
    replaced.run(check_old_cas_unused, absent=absent)
    # test_skip_hosts.py covers the "to do next" step of a run with skipped hosts.
    assert "new CA" not in caplog.text
    replaced.run(partial(check_old_cas_unused, replaces=True), absent=absent)
    assert "skipped: kafka3. When they return, they refuse applications" in caplog.text


@pytest.mark.parametrize("serves", [True, False])
def test_expiry_recovery_is_refused_while_the_cluster_is_available(
    replaced, monkeypatch, capsys, serves
):
    monkeypatch.setattr(expiry_recovery, "get_keystores_at_run_start", replaced.look)
    monkeypatch.setattr(expiry_recovery, "fetch_port_handshakes", replaced.served)
    monkeypatch.setattr("strongbox.roles.tls.deploy.get_run_options", lambda: RunOptions(dry=True))
    rotation = replace(replaced.rotation, settings=RotateSettings.load({"rotate": "recover"}))

    def outlook():
        with Run({}) as run, run.on(KAFKA):
            expiry_recovery.plan_expiry_recovery(rotation, lambda: serves)

    with pytest.raises(CertificateError, match="there is nothing to recover"):
        outlook()
    day = datetime.timedelta(days=1)
    replaced.issue(KAFKA, INTERNAL, lasts=day, age=2 * day)
    if serves:
        with pytest.raises(CertificateError, match="the cluster is available") as raised:
            outlook()
        assert f"{KAFKA}: {INTERNAL}: expired on" in str(raised.value)
        assert "`strongbox run rotate-certs` without it" in str(raised.value)
    else:
        outlook()
        assert "then all services restart" in capsys.readouterr().err


@pytest.mark.parametrize("siem", ["relp://siem.test:2514", ""])
def test_new_cluster_ca_does_not_issue_until_the_siem_trusts_it(
    inventory, tmp_path, monkeypatch, siem
):
    inventory.everywhere(audit_siem=siem)
    made, name = Replaced(inventory, tmp_path / "ca"), CaName.CLUSTER
    monkeypatch.setattr(operations, "fetch_keystores_uncached", made.look)
    made.succeed(RotationStage.ANNOUNCED, name)

    def advance(**data):
        settings = RotateSettings.load(data)
        made.run(
            advance_cas_and_update_anchor, service=made.services.__getitem__, settings=settings
        )
        return made.stages(name)[-1]

    if siem:
        assert advance() is advance(rotate_siem_trusts="cluster-g1") is RotationStage.OFFERED
        with pytest.raises(OperationError) as raised:
            made.run(check_old_cas_unused)
        reason, command = str(raised.value).splitlines()
        assert "audit_siem" in reason and "cluster-g2.offered.crt" in reason
        assert command.endswith("rotate-certs --rotate-siem-trusts cluster-g2")
        assert advance(rotate_siem_trusts="cluster-g2") is RotationStage.ISSUING
    assert advance() is RotationStage.ISSUING


def test_rotate_siem_trusts_is_refused_if_it_names_no_existing_ca(replaced):
    deploy._validate_siem_trusted_ca_exists("cluster-g1", replaced.authorities)
    with pytest.raises(CertificateError, match="cluster-g2 does not exist"):
        deploy._validate_siem_trusted_ca_exists("cluster-g2", replaced.authorities)
    with pytest.raises(SettingsError, match="such as cluster-g2"):
        RotateSettings.load({"rotate_siem_trusts": "yes"})


@pytest.mark.parametrize(
    ("rotate", "is_under_way", "replaces"),
    [("leaf", False, False), ("leaf", True, True), ("ca", False, True)],
)
def test_run_rotates_a_ca_if_requested_or_if_a_rotation_is_under_way(
    replaced, rotate, is_under_way, replaces
):
    if is_under_way:
        replaced.succeed(RotationStage.OFFERED)
    rotation = replace(replaced.rotation, settings=RotateSettings.load({"rotate": rotate}))
    assert deploy._is_rotating_any_ca(rotation) is replaces


def test_the_plan_prints_commands_that_can_be_pasted(replaced, capsys):
    command = f"strongbox clients renew -i INVENTORY {'shop' * 50}"
    forecast = CaRotationForecast(dict.fromkeys(RotationStep, frozenset()), {}, 1, (command, SIEM))
    with use_command_form(CommandForm("my inventories/prod.py")):
        plan_table.print_rotation_plan({}, replaced.authorities, (), {CaName.CLUSTER: forecast}, "")
    output = capsys.readouterr().err
    assert f"\n  {command.replace('INVENTORY', repr('my inventories/prod.py'))}\n" in output
    assert "until the SIEM (audit_siem) trusts the new cluster CA" in output


def test_renew_command_names_the_inventory_in_a_hosts_greenlet():
    """click's context belongs to the main greenlet."""
    forecast = CaRotationForecast({}, {}, 1, ("strongbox clients renew -i INVENTORY",))
    with use_command_form(CommandForm("prod.py")):
        commands = gevent.spawn(
            plan_table.list_client_renew_commands, {CaName.CLIENTS: forecast}
        ).get()
    assert commands == ["strongbox clients renew -i prod.py"]
