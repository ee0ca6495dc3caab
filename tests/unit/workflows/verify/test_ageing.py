"""The report's warnings of an old CVE list and of software past its end of life."""

import datetime
import json
from dataclasses import replace

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.services import cve_advisories
from strongbox.services.release_lines import LINES
from strongbox.system import distros
from strongbox.workflows.verify.ageing import list_ageing_warnings
from tests.support.verification.report import MODE, answer, report, shown

DAY = datetime.timedelta(days=1)
PRETTY_NAMES = {
    "Debian GNU/Linux 12 (bookworm)": "2028-06-30",
    "Ubuntu 22.04.5 LTS": "2027-06-01",
    "Ubuntu 26.04 LTS": "2031-05-29",
    "Red Hat Enterprise Linux 9.4 (Plow)": "2032-05-31",
    "Rocky Linux 10.0 (Red Quartz)": "2035-05-31",
    "AlmaLinux 9.6 (Sage Margay)": "2032-05-31",
    "Oracle Linux Server 9.5": "2032-05-31",
    "Amazon Linux 2023.8.20250715": "2029-06-30",
}


def of_hosts(software, version, today):
    lines = list_ageing_warnings({software: {version: ["a", "b"]}}, today)
    return [line for line in lines if line.startswith("a, b: ")]


def test_cve_list_is_old_after_180_days():
    last = datetime.date.fromisoformat(cve_advisories.DATE) + 180 * DAY
    assert list_ageing_warnings({}, last) == []
    (line,) = list_ageing_warnings({}, last + DAY)
    assert "181 days old" in line and "upgrade strongbox" in line


@pytest.mark.parametrize(("name", "last"), PRETTY_NAMES.items())
def test_system_is_reported_after_its_end_of_life(name, last):
    day = datetime.date.fromisoformat(last)
    assert of_hosts("system", name, day) == []
    (line,) = of_hosts("system", name, day + DAY)
    assert f"{name} reached its end of life on {last}" in line


@pytest.mark.parametrize("name", ["Ubuntu 22.10", "Debian GNU/Linux forky/sid", ""])
def test_system_without_a_date_is_reported_as_unknown(name):
    (line,) = of_hosts("system", name, datetime.date(2020, 1, 1))
    assert line.endswith("is unknown")


def test_long_name_from_a_host_does_not_stall_the_report():
    """A quadratic search would take hours."""
    assert distros.find_end_of_life("a" * 1_000_000) is None


def test_every_supported_system_has_an_end_of_life():
    assert distros._END_OF_LIFE.keys() == distros.DISTROS.keys()


@pytest.mark.parametrize("line", LINES.values(), ids=LINES)
def test_kafka_is_reported_after_its_end_of_life(line):
    assert of_hosts("kafka", f"{line.name}.1", line.end_of_life) == []
    (found,) = of_hosts("kafka", f"{line.name}.1", line.end_of_life + DAY)
    assert f"Kafka {line.name}.1 is past its end of life" in found


def test_report_warns_by_its_own_date_and_keeps_its_result():
    versions = {"system": {"Ubuntu 24.04 LTS": ["kafka1"]}, "kafka": {"4.4.0": ["kafka1"]}}
    passed = replace(report(answer(MODE, "kafka1", CheckOutcome.HOLDS, "x")), versions=versions)
    new, old = (replace(passed, time=passed.time.replace(year=year)) for year in (2025, 2999))
    assert json.loads(new.as_json())["ageing"] == [] and "ageing" not in shown(new)
    assert len(json.loads(old.as_json())["ageing"]) == 3
    warnings = ("days old", "LTS reached its end", "4.4.0 is past its end")
    for text in (" ".join(shown(old).split()), old.as_html("")):
        assert all(it in text for it in warnings)
    assert not any(it in new.as_html("") for it in warnings)
    assert (old.exit_code, old.headline) == (0, new.headline)
