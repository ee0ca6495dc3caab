"""The check of how far back logs reach."""

import datetime

import pytest

from strongbox.compliance.check_types import PassEvidence
from strongbox.roles.redaction import checks, log_retention_evidence
from strongbox.roles.redaction.host.log_retention_probe import probe_log_retention
from strongbox.roles.redaction.settings import RedactionSettings


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(
        log_retention_evidence,
        "_get_log_ages_and_rotations",
        lambda _, folder: probe_log_retention(folder),
    )
    return tmp_path


def line(days_ago):
    at = datetime.datetime.now() - datetime.timedelta(days=days_ago)
    return f"[{at:%Y-%m-%d %H:%M:%S},123] INFO ready\n"


def found(folder, **settings):
    declared = RedactionSettings(log_days=90, log_files=2, **settings)
    check = log_retention_evidence.check_retention_against_baseline
    return [*check("kafka1", str(folder), declared, ()).findings]


def test_retention_is_too_short_only_for_a_log_that_lost_rotated_files(folder):
    for name, age in (("server.log", 0), ("server.log.1", 5), ("server.log.2", 40),
                      ("authorizer.log", 1), ("authorizer.log.1", 3), ("gc.log.0", 1)):  # fmt: skip
        (folder / name).write_text(f"    at x.y(Z.java)\n{line(age)}{line(0)}")
    (wrong,) = found(folder)
    assert wrong.startswith("server.log begins on ")
    assert (
        "authorizer.log begins on"
        in log_retention_evidence.describe_log_start_dates("kafka1", str(folder)).text
    )
    (folder / "server.log.2").write_text(line(100))
    assert found(folder) == []


def test_rotated_logs_are_ordered_numerically_to_find_the_oldest(folder):
    for number in range(1, 11):
        (folder / f"server.log.{number}").write_text(line(number))
    (folder / "server.log").write_text("")
    assert probe_log_retention(str(folder))["server.log"].closed == 10
    age = datetime.datetime.now().timestamp() - probe_log_retention(str(folder))["server.log"].since
    assert round(age / 86400) == 10


def test_empty_log_gives_neither_a_finding_nor_evidence(folder):
    (folder / "server.log").touch()
    assert found(folder) == []
    assert log_retention_evidence.describe_log_start_dates("kafka1", str(folder)) == PassEvidence(
        0, "all logs are empty"
    )


def verify(folder, ages, log_files, before=(), log_days=90):
    for number, age in enumerate(ages):
        (folder / f"server.log.{number}".removesuffix(".0")).write_text(line(age))
    settings = RedactionSettings(log_days=log_days, log_files=log_files)
    declared = checks.CheckInput("kafka1", str(folder), settings, lambda _: before)
    return checks.check_log_retention.judge(declared)


def test_raising_the_limit_does_not_end_a_finding_before_the_period_is_covered(folder):
    result = verify(folder, (0, 5, 40), log_files=2)
    for _ in range(2):
        result = verify(folder, (), log_files=20, before=result.baseline)
        assert "fails until it does" in result.findings[0]
    assert not verify(folder, (), log_files=20, before=result.baseline, log_days=30).findings


def test_loss_is_found_if_the_limit_was_raised_before_the_next_verification(folder):
    first = verify(folder, (0, 40), log_files=2)
    assert (
        not first.findings and not verify(folder, (), log_files=2, before=first.baseline).findings
    )
    assert verify(folder, (0, 1, 2), log_files=20, before=first.baseline).findings
    of_other_service = [item.replace(str(folder), "/other") for item in first.baseline]
    assert not verify(folder, (), log_files=20, before=of_other_service).findings


def test_files_beyond_a_lowered_limit_do_not_hide_a_loss(folder):
    assert verify(folder, (0, 1, 2, 100), log_files=2).findings


def forecast(folder, monkeypatch, days, log_files=10):
    """Return the warnings for a log with these KiB on each day, the oldest first."""
    lines = (line(len(days) - day - 0.5).rjust(1024) * kib for day, kib in enumerate(days))
    (folder / "server.log").write_text("".join(lines))
    warnings, settings = [], RedactionSettings(log_days=365, log_files=log_files, log_file_mib=1)
    monkeypatch.setattr("pyinfra.logger.warning", warnings.append)
    result = checks.check_log_retention.judge(checks.CheckInput("kafka1", str(folder), settings))
    assert not result.findings and ("grows by" in str(result.evidence)) == bool(warnings)
    return "".join(warnings)


def test_forecast_names_the_number_of_files_before_the_first_rotation(folder, monkeypatch):
    output = forecast(folder, monkeypatch, [128] * 5)
    assert "hold 80 days, not 365: set redaction_log_files = 55," in output
    assert not forecast(folder, monkeypatch, [128] * 5, log_files=55)


@pytest.mark.parametrize("quiet_days", range(8))
def test_installation_burst_causes_no_forecast(folder, monkeypatch, quiet_days):
    assert not forecast(folder, monkeypatch, [400, 400, *[8] * quiet_days])
