"""Signed reports, with the real ssh-keygen."""

import datetime
import hashlib
import json
import os
import re
import shutil
import subprocess
from dataclasses import replace

import pytest

from strongbox.compliance.report_signing import ReportSigning, SigningError
from strongbox.compliance.stored_reports import (
    find_previous_report,
    load_stored_reports,
)
from strongbox.workflows.readiness import report_signers
from strongbox.workflows.verify.report import store_report
from tests.fake.conftest import PROJECT, ended, forked_run
from tests.support.verification.report import FOUND, NOW, report

SET_UP, VERIFY = re.findall(
    r"```sh\n(.*?)```",
    (PROJECT / "docs/verify.md").read_text().partition("# Sign reports\n")[2],
    re.S,
)


def shell(commands, folder, **variables):
    done = subprocess.run(
        ["bash", "-ec", commands], cwd=folder, env=os.environ | variables, capture_output=True
    )
    return done.returncode


def make_signing(home):
    (home / ".ssh").mkdir(parents=True)
    assert shell(SET_UP, home, HOME=str(home)) == 0
    return ReportSigning(str(home / ".ssh/strongbox-reports"), str(home / "report_signers"))


@pytest.fixture
def signing(tmp_path):
    return make_signing(tmp_path)


def store(folder, day, signing):
    made = replace(report(*FOUND), time=NOW + datetime.timedelta(days=day))
    if signing:
        previous = find_previous_report(folder / "payments", made.folder_name)
        made = replace(made, is_signed=True, previous=previous)
    return store_report(made, str(folder), signing)


@pytest.fixture
def reports(tmp_path, signing):
    """One report from before signing was set up, and three signed ones."""
    listed = tmp_path / "report_signers"
    listed.write_text(re.sub("(?<=since ).*", f"{NOW.date()}", listed.read_text()))
    return [store(tmp_path / "evidence", day, signing if day else None) for day in range(4)]


def edit(folder):
    """Change a report, and its checksums with it."""
    old = (folder / "report.json").read_bytes()
    new = old.replace(b'"finding"', b'"holds"')
    (folder / "report.json").write_bytes(new)
    digests = [hashlib.sha256(data).hexdigest() for data in (old, new)]
    (folder / "SHA256SUMS").write_text((folder / "SHA256SUMS").read_text().replace(*digests))


def unsign(folder):
    edit(folder)
    (folder / "SHA256SUMS.sig").unlink()


def test_documented_commands_verify_a_signed_report_and_reject_an_edited_one(reports, signing):
    assert shell(VERIFY, reports[1], SIGNERS=signing.signers) == 0
    edit(reports[1])
    assert shell(VERIFY, reports[1], SIGNERS=signing.signers) != 0


def test_documented_commands_accept_any_listed_name_but_no_other_key(tmp_path, signing):
    other = ReportSigning(str(tmp_path / "keys/other"), str(tmp_path / "other_signers"))
    assert shell("\n".join(report_signers.list_setup_commands(other, other.key)), tmp_path) == 0
    stored = store(tmp_path / "evidence", 0, other)  # set up as `strongbox readiness` says
    assert shell(VERIFY, stored, SIGNERS=other.signers) == 0
    assert shell(VERIFY, stored, SIGNERS=signing.signers) != 0


def test_unsigned_reports_from_before_signing_began_are_still_accepted(reports, signing):
    found, invalid = load_stored_reports(reports[0].parent, signing)
    assert ([item.signer for item in found], invalid) == (["", *["reports@example.com"] * 3], {})


@pytest.mark.parametrize(
    ("change", "index", "message"),
    [
        (edit, 0, "was modified after"),
        (edit, 2, "does not match its signature"),
        (edit, 3, "does not match its signature"),
        (unsign, 1, "was modified after"),
        (unsign, 3, "its signature is missing"),
        (lambda it: (it / "SHA256SUMS.sig").unlink(), 1, "its signature is missing"),
        (lambda it: (it / "SHA256SUMS.sig").write_text("x"), 3, "is damaged"),
        (shutil.rmtree, 0, "it is missing"),
        (shutil.rmtree, 2, "it is missing"),
    ],
)
def test_a_changed_or_missing_report_is_named(change, index, message, reports, signing):
    change(reports[index])
    found, invalid = load_stored_reports(reports[0].parent, signing)
    assert [*invalid] == [reports[index].name]
    assert message in invalid[reports[index].name]
    assert len(found) == 3


def test_a_report_is_refused_if_copied_unsigned_or_signed_by_a_stranger(reports, signing, tmp_path):
    place = reports[0].parent
    store(place.parent, 4, make_signing(tmp_path / "stranger"))
    store(place.parent, 5, None)
    shutil.copytree(reports[1], place / "2030-05-09T120000Z")
    stranger, unsigned, copy = load_stored_reports(place, signing).unread.values()
    assert "its key is not valid" in stranger
    assert "its signature is missing" in unsigned
    assert "a copy of another report" in copy


def test_unsigned_report_is_refused_even_if_renamed_to_a_date_before_signing_began(
    reports, signing
):
    forged = store(reports[0].parent.parent, 2.5, None)
    forged = forged.rename(forged.with_name("2001-01-01T000000Z"))
    found, invalid = load_stored_reports(forged.parent, signing)
    assert "its signature is missing" in invalid[forged.name]
    assert len(found) == len(reports)


def test_reports_are_refused_if_all_are_replaced_by_unsigned_ones(reports, signing):
    place = reports[0].parent
    shutil.rmtree(place)
    forged = [store(place.parent, day, None).name for day in range(4)]
    store(place.parent, 4, signing)
    assert [*load_stored_reports(place, signing).unread] == forged[1:]


@pytest.mark.parametrize("day", ["", "30.12.2026", "2026-13-01"])
def test_invalid_start_date_of_signing_is_refused(reports, signing, tmp_path, day):
    with (tmp_path / "report_signers").open("a") as listed:
        listed.write(f"#Signed since {day}\r\n")
    with pytest.raises(SigningError, match="no valid date"):
        load_stored_reports(reports[0].parent, signing)


def test_deleting_reports_from_before_the_audited_period_is_no_error(reports, signing):
    shutil.rmtree(reports[0])
    since = NOW.date() + datetime.timedelta(days=1)
    assert not load_stored_reports(reports[0].parent, signing, since).unread


def test_retired_key_is_valid_only_for_reports_signed_before_its_retirement(
    reports, signing, tmp_path
):
    listed = tmp_path / "report_signers"
    listed.write_text(listed.read_text().replace(" ssh-", ' valid-before="20300504" ssh-'))
    assert [*load_stored_reports(reports[0].parent, signing).unread] == [reports[3].name]


def test_a_report_that_cannot_be_signed_is_not_stored(signing, tmp_path):
    stranger = make_signing(tmp_path / "stranger")
    for key, message in ((stranger.key, "does not accept"), (signing.signers, "could not sign")):
        with pytest.raises(SigningError, match=message):
            store(tmp_path / "evidence", 0, replace(signing, key=key))
        assert not any((tmp_path / "evidence/payments").iterdir())


@pytest.mark.parametrize(
    ("option", "encoding", "message"),
    [
        ('namespaces="git"', "utf-8", 'line 2 is for other namespaces.*"strongbox-report"'),
        ('valid-before="20200101"', "utf-8", "line 2 has a valid-before date"),
        ('valid-after="20370101"', "utf-8", "line 2 has a valid-after date"),
        ("Smith", "utf-8", "line 2 has invalid options"),
        ("", "utf-16", "save it as UTF-8"),
    ],
)
def test_listed_key_is_refused_with_its_reason(
    reports, signing, tmp_path, option, encoding, message
):
    listed = tmp_path / "report_signers"
    listed.write_text(listed.read_text().replace(" ssh-", f" {option} ssh-"), encoding)
    with pytest.raises(SigningError, match=message):
        store(tmp_path / "evidence", 5, signing)
    assert re.search(
        message, load_stored_reports(reports[0].parent, signing).unread[reports[3].name]
    )


def test_reports_verify_in_a_clone_that_converts_line_endings(signing, tmp_path):
    def clone(name):
        commit = "git add -A; git -c user.name=a -c user.email=a@example.com commit -qm Reports"
        assert not shell(f"{commit}; git clone -qc core.autocrlf=true . ../{name}", archive)
        return load_stored_reports(tmp_path / name / "payments", signing)

    assert not shell("git init -q archive", tmp_path)
    stored = store(archive := tmp_path / "archive", 0, signing)
    assert not clone("intact").unread
    signers = tmp_path / "report_signers"
    assert not shell(VERIFY, tmp_path / "intact/payments" / stored.name, SIGNERS=str(signers))
    (archive / ".gitattributes").unlink()
    assert "converted to CRLF" in clone("converted").unread[stored.name]


def test_verify_writes_chained_signed_reports_that_the_evidence_command_checks(
    inventory, pyinfra, ready, signing, tmp_path
):
    def summarise():
        words = ["strongbox", "evidence", str(inventory.write(tmp_path))]
        return ended(forked_run(ready, tmp_path, words), 1)

    inventory.everywhere(evidence_dir=str(tmp_path / "evidence"), evidence_signing_key="~/none")
    ended(pyinfra(inventory, "deploys/verify.py"), 1, "~/none does not exist")
    inventory.everywhere(evidence_signing_key=signing.key)
    ended(pyinfra(inventory, "deploys/verify.py"), 1, "report_signers does not exist")
    inventory.everywhere(evidence_signers_file=signing.signers)
    yesterday = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    first = store_report(
        replace(report(*FOUND), cluster="fake", time=yesterday), str(tmp_path / "evidence")
    )
    assert "has no report with a valid signature" in summarise()
    printed = json.loads(pyinfra(inventory, "deploys/verify.py", "--json").stdout)
    assert printed["previous"]["folder"] == first.name
    output = summarise()
    assert "signed since" in output
    assert "signature" not in output
    listed = tmp_path / "report_signers"
    listed.write_text(re.sub("#.*\n", "", listed.read_text()))
    assert "may have lost their signatures" in summarise()
    shutil.rmtree(first)
    assert f"{first}: it is missing" in summarise()
