"""What counts as all messages having arrived."""

from dataclasses import replace

import pytest

from lab.load import Report, read_properties

ALL = Report(sent=10, acknowledged=10, received=10)


def test_report_is_good_if_all_messages_arrived_despite_client_errors():
    assert ALL.good
    assert replace(ALL, client_errors=["a broker restarted"]).good


@pytest.mark.parametrize(
    "change",
    [
        {"sent": 0, "acknowledged": 0, "received": 0},
        {"sent": 11},
        {"received": 9},
        {"acknowledged": 9},
        {"fault": "the consumer was not ready"},
        {"lost": 1},
        {"duplicated": 1},
        {"out_of_order": 1},
        {"produce_errors": ["timed out"]},
    ],
)
def test_report_is_bad_if_no_or_not_all_messages_arrived(change):
    assert not replace(ALL, **change).good


def test_stored_messages_that_were_reported_as_failed_hide_no_loss():
    report = Report(sent=5)
    report.compare(acknowledged={0, 1, 2}, stored={0: 3, 2: 1, 3: 1, 4: 1})
    assert (report.lost, report.stored_unacknowledged, report.duplicated) == (1, 2, 2)
    assert (report.acknowledged, report.received) == (3, 4)


def test_properties_are_read_as_librdkafka_takes_them(tmp_path):
    file = tmp_path / "librdkafka.properties"
    file.write_text("# comment\n\nssl.ca.location = /a=b.pem\nsecurity.protocol=ssl\n")
    assert read_properties(file) == {"ssl.ca.location": "/a=b.pem", "security.protocol": "ssl"}
