"""``strongbox evidence``: summarises the stored compliance reports of a period."""

from __future__ import annotations

import datetime
import sys
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click
from rich.console import Console

from strongbox.cli.command_group import EXIT_FINDINGS, EXIT_OK, EXIT_UNKNOWN, CliError, echo_advice
from strongbox.cli.common import InventoryFirstCommand, build_table, inventory_argument
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.engine.removed_settings import RENAMED_SETTINGS
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io.text import count_with_noun, escape_unprintable

if TYPE_CHECKING:
    from strongbox.compliance.report_signing import ReportSigning
    from strongbox.compliance.stored_reports import ReportArchive
    from strongbox.roles.volumes.erasure_log import ErasureLog
    from strongbox.workflows.verify.report_history import FailurePeriod, ReportHistory

_YEAR = datetime.timedelta(days=365)
_day = click.DateTime(["%Y-%m-%d"])


@click.command(cls=InventoryFirstCommand)
@inventory_argument
@click.option(
    "--from", "begins", type=_day, help="First day. Default: one year before the last day."
)
@click.option("--to", "ends", type=_day, help="Last day. Default: today.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of writing the page.")
@click.option(
    "-o",
    "--output",
    type=click.Path(path_type=Path, dir_okay=False),
    help="File for the page. Default: history.html next to the reports.",
)
def evidence(
    inventory: str,
    begins: datetime.datetime | None,
    ends: datetime.datetime | None,
    as_json: bool,
    output: Path | None,
) -> None:
    """Summarise the stored compliance reports of a period.

    Compares the reports of `strongbox run verify` and writes one HTML page. It shows since when
    each check has passed, which checks failed and how long the fix took, and which weaker settings
    were in force and who committed them. It also checks and lists the records of erased disks.
    Contacts no host. INVENTORY can also be given with -i.

    \b
    Exit codes:
      0  no finding is open
      1  unknown: there is no report, one was modified or is missing, the latest has unknown
         checks or omits hosts, an erasure record is invalid, or the inventory was refused
      2  a check failed and has not passed since

    \b
    Example:
      strongbox evidence --from 2026-01-01 --to 2026-12-31
    """
    from strongbox.compliance.stored_reports import load_stored_reports
    from strongbox.roles.volumes.erasure_log import ErasureLog
    from strongbox.workflows.verify.report_history import ReportHistory

    cluster = read_cluster(inventory)
    root = Path(cluster.evidence_dir) / cluster.name
    first, last = _resolve_period(begins, ends)
    signing = cluster.any_host.evidence.signing
    erasures = ErasureLog(cluster.evidence_dir, cluster.name, signing)
    are_erasures_valid = _check_erasure_records(erasures, first, last, to_stderr=as_json)

    stored = load_stored_reports(root, signing, first)
    reports = [report for report in stored.reports if report.time.date() <= last]
    if not any(report.time.date() >= first for report in reports):
        _warn_of_invalid_reports(root, stored)
        raise CliError(
            f"{root} has no report from {first} to {last}: `strongbox run verify` writes one"
        )
    history = ReportHistory(reports, stored.unread, first, last, renamed=RENAMED_SETTINGS)
    history = _add_commits(history, Path(inventory))

    if as_json:
        click.echo(history.as_json())
    else:
        page = output or _locate_default_page(Path(cluster.evidence_dir), root)
        _write_page(page, history)
        _print_compliance_history(history)
        click.echo(f"page: {page}")
    _warn_of_invalid_reports(root, stored)
    are_signatures_sufficient = _check_signatures(root, stored, signing)

    if stored.unread or not are_signatures_sufficient or not are_erasures_valid:
        sys.exit(EXIT_UNKNOWN)
    if history.unresolved_failures:
        sys.exit(EXIT_FINDINGS)
    if history.has_unknown_check_outcome:
        sys.exit(EXIT_UNKNOWN)
    sys.exit(EXIT_OK)


def _resolve_period(
    begins: datetime.datetime | None, ends: datetime.datetime | None
) -> tuple[datetime.date, datetime.date]:
    """Return the first and the last day, from ``--from`` and ``--to``."""
    last = ends.date() if ends else today_utc()
    first = begins.date() if begins else last - _YEAR + datetime.timedelta(days=1)
    if first <= last:
        return first, last
    if ends:
        raise CliError(f"--from {first} is after --to {last}: swap them")
    raise CliError(f"--from {first} is in the future: give a date up to {last} (UTC)")


def _warn_of_invalid_reports(root: Path, stored: ReportArchive) -> None:
    for name, reason in stored.unread.items():
        click.echo(f"strongbox: invalid report, not counted: {root / name}: {reason}", err=True)


def _add_commits(history: ReportHistory, inventory: Path) -> ReportHistory:
    """Add the commits of the weaker settings, or the reason why Git cannot supply them."""
    from strongbox.workflows.verify.setting_history import GitHistoryError, find_setting_commits

    settings = {period.setting for period in history.weaker_setting_periods}
    try:
        return replace(history, commits=find_setting_commits(inventory, settings))
    except GitHistoryError as error:
        return replace(history, uncommitted=str(error))


def _locate_default_page(evidence_dir: Path, root: Path) -> Path:
    from strongbox.operator_io.links import refuse_links

    refuse_links(evidence_dir, root)
    return root / "history.html"


def _write_page(page: Path, history: ReportHistory) -> None:
    from strongbox.operator_io import atomic_write

    try:
        atomic_write.write_atomically(page, history.as_html().encode())
    except OSError as error:
        raise CliError(
            f"{page}: {error.strerror}; the history was not written: give --output a writable file"
        ) from None


def _check_signatures(root: Path, stored: ReportArchive, signing: ReportSigning) -> bool:
    """Warn of unsigned reports. Return False if reports are to be signed, and the latest is not."""
    if not signing.is_in_use:
        return True
    # Otherwise, removing all signatures would hide every change.
    if not stored.reports[-1].signer:
        echo_advice(
            f"strongbox: {root} has no report with a valid signature: if signing was just set up, "
            "run `strongbox run verify`; otherwise restore the reports from your archive",
            err=True,
        )
        return False
    if not stored.reports[0].signer and not signing.read_start_date():
        began = next(report.time for report in stored.reports if report.signer)
        click.echo(
            f"strongbox: the unsigned reports before {began:%Y-%m-%d} were counted, but may have "
            "lost their signatures: add the line `# signed since YYYY-MM-DD` to "
            f"{signing.signers}, with the day on which signing began",
            err=True,
        )
    return True


def _check_erasure_records(
    log: ErasureLog, first: datetime.date, last: datetime.date, to_stderr: bool
) -> bool:
    """Print the erasures of a period, and return whether all records are valid."""
    is_valid = True
    for folder in log.list_finished():
        try:
            record, signer = log.verify(folder)
        except ValueError as error:
            is_valid, line = False, f"strongbox: invalid erasure record: {folder}: {error}"
            click.echo(escape_unprintable(line), err=True)
            continue
        time = datetime.datetime.fromisoformat(record.finished)
        if first <= time.date() <= last:
            signed = f"signed by {signer}" if signer else "not signed"
            line = (
                f"{time:%Y-%m-%d %H:%M}: {record.operator} erased {record.volume}, serial number "
                f"{record.serial or 'unknown'} ({signed})"
            )
            click.echo(escape_unprintable(line), err=to_stderr)
    for record in log.list_unfinished():
        line = (
            f"strongbox: the erasure of {record.volume} that began at {record.started} is "
            "unfinished: run it again or, if the disk stays in use, delete its hidden folder in "
            f"{log.folder}"
        )
        click.echo(escape_unprintable(line), err=True)
    return is_valid


def _print_compliance_history(history: ReportHistory) -> None:
    from strongbox.workflows.verify.report_history import format_failure_duration

    console = Console(
        highlight=False,
        markup=False,
        emoji=False,
        soft_wrap=True,
        width=None if sys.stdout.isatty() else 160,
    )
    if history.failures:
        rows = [
            (
                failure.id,
                f"{failure.found:%Y-%m-%d %H:%M}",
                _describe_fix(failure),
                format_failure_duration(failure.duration(history.latest_report_time)),
                " ".join(failure.hosts),
            )
            for failure in history.failures
        ]
        console.print(build_table(("check", "found", "fixed", "duration", "hosts"), rows))
    for time, reset in history.audit_resets:
        line = f"{reset.operator} reset the audit checkpoints of {reset.host}: {reset.reason}"
        console.print(escape_unprintable(f"{time:%Y-%m-%d %H:%M}: {line}"))
    console.print(
        f"{history.cluster_name}, {history.begins} to {history.ends}, "
        f"{count_with_noun(len(history.reports_in_date_range), 'report')}: {history.headline}"
    )


def _describe_fix(failure: FailurePeriod) -> str:
    if failure.is_exempted:
        return "exempted"
    return f"{failure.mended:%Y-%m-%d %H:%M}" if failure.mended else "not fixed"
