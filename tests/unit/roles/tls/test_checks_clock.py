"""The verification check of a host's clock."""

from types import SimpleNamespace

import pytest

from strongbox.roles.tls import checks


@pytest.mark.parametrize(
    ("ahead", "wrong"),
    [
        (0.0, []),
        (-4.9, []),
        (61.2, ["its clock is 61 seconds ahead"]),
        (-7200.0, ["its clock is 7200 seconds behind"]),
    ],
)
def test_clock_offset_beyond_the_tolerance_is_a_finding(monkeypatch, ahead, wrong):
    monkeypatch.setattr(checks, "get_clock_offset", lambda *_: ahead)
    assert checks.check_clock.judge(SimpleNamespace(name="kafka1")).findings == wrong
