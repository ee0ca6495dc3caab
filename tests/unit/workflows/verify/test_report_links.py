"""Storing a report follows no link below evidence/, and takes over no planted file."""

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.verify.report import store_report
from tests.support.verification.report import FOUND, report

NAME = "2030-05-01T120000Z"


@pytest.mark.parametrize("name", ["payments", f"payments/.{NAME}", f"payments/{NAME}"])
def test_report_is_not_stored_through_a_link(tmp_path, name):
    link, target = tmp_path / "evidence" / name, tmp_path / "target"
    for folder in (link.parent, target):
        folder.mkdir(parents=True)
    link.symlink_to(target)
    with pytest.raises(OperatorError, match="is a symbolic link"):
        store_report(report(*FOUND), str(tmp_path / "evidence"))
    assert not [*target.iterdir()]


def test_planted_file_does_not_become_part_of_a_report(tmp_path):
    (tmp_path / f"payments/.{NAME}").mkdir(parents=True)
    (tmp_path / f"payments/.{NAME}/planted.html").touch()
    assert not (store_report(report(*FOUND), str(tmp_path)) / "planted.html").exists()
