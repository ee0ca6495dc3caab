"""Recovery drill: tests a volume's keys and header backup without changing the host."""

from __future__ import annotations

import datetime
import hashlib
from collections.abc import Iterator, Mapping, Sequence

from strongbox.compliance.check_types import InspectionError
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.custody import recovery_drill_log
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.header_digest_check import HeaderMismatchError, pin_of
from strongbox.roles.volumes.keys.header_authentication import parse_stored_header_pin
from strongbox.roles.volumes.keys.step_executor import KeyExecutor
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.token import Purpose


def run_recovery_drill(
    executor: KeyExecutor, records_dir: str, trust_folder: str = ""
) -> Iterator[str]:
    """Test that both keys open their keyslots and that the newest header backup is current, and
    record the test.

    Passing shows that this operator could unlock the volume, even after the loss of its header.

    :param trust_folder: the cluster's trust anchor. If it has one, the test is recorded there.
    :raises OperatorError, CustodyError: if any test fails.
    """
    volume = executor.volume
    header, observed = executor.fetch_header_and_keys()
    for purpose in Purpose:
        token = observed.get_current_token(purpose)
        if token is None:
            raise OperatorError(
                f"{volume.name} has no {purpose.display_name}: run `strongbox run site`, which "
                "adds it"
            )
        executor.check_key_opens_keyslot(header, token)
    backups = executor.records.list_header_backups(volume.make_encryption_context("header"))
    image = (
        executor.records.decrypt_header(volume.make_encryption_context("header"), backups[0].path)
        if backups
        else b""
    )
    if hashlib.sha256(image).hexdigest() != header.image:
        raise OperatorError(
            f"the newest header backup of {volume.name} does not match its current header: run "
            "`strongbox run site` to take a new one"
        )
    holders = executor.custody.opened_as()
    tested = _identify_keys(volume, header)
    folder = trust_folder or records_dir
    recovery_drill_log.record_drill_date(folder, holders, volume.name, today_utc(), tested)
    yield f"both keys and the header backup passed the test, run as {', '.join(holders)}"


def _locate_log(keys: VolumesHost) -> str:
    """Return the folder whose records count: whoever writes key backups could forge the other."""
    return keys.trust_folder or keys.records_dir


def _identify_keys(volume: LuksVolume, header: LuksHeader) -> str:
    """Return a digest that changes with the volume key, the machine key and the recovery key."""
    try:
        pin = pin_of(header.metadata)
    except HeaderMismatchError as error:
        raise InspectionError(
            f"the keys of volume {volume.volume!r} are unknown, as {error}: see volumes.keys"
        ) from None
    machine, recovery = (
        pin.epochs.get(str(purpose), 0) for purpose in (Purpose.VOLUME, Purpose.RECOVERY)
    )
    return recovery_drill_log.compute_keys_digest(pin.volume_key, machine, recovery)


def find_drills_of_former_keys(
    keys: VolumesHost, headers: Mapping[LuksVolume, LuksHeader]
) -> list[str]:
    """Return one line for each key holder and volume whose keys have changed since the last test.

    :raises InspectionError: if a header does not show its keys.
    """
    findings = []
    for holder in keys.custody().holders():
        dates = recovery_drill_log.read_drill_dates(_locate_log(keys), holder)
        tested = recovery_drill_log.read_tested_keys(_locate_log(keys), holder)
        for volume, header in headers.items():
            if volume.name not in dates:
                continue
            if tested.get(volume.name):
                has_changed = tested[volume.name] != _identify_keys(volume, header)
            else:  # an earlier release has recorded only the day
                pin = parse_stored_header_pin(volume, header)
                created = pin.created.values() if pin else ()
                has_changed = any(day > str(dates[volume.name]) for day in created)
            if has_changed:
                findings.append(
                    f"volume {volume.volume!r}: its keys have changed since {holder} tested them "
                    f"on {dates[volume.name]}: strongbox run try-keys"
                )
    return findings


def find_overdue_drills(keys: VolumesHost, days: int) -> list[str]:
    """Return one line for each key holder and volume without a key test in the last *days* days."""
    today, findings = today_utc(), []
    for holder in keys.custody().holders():
        drill_dates = recovery_drill_log.read_drill_dates(_locate_log(keys), holder)
        for volume in keys.luks_volumes:
            last = drill_dates.get(volume.name)
            if last is not None and last > today:
                findings.append(
                    f"volume {volume.volume!r}: the key test of {holder} is dated {last}, which "
                    "is in the future: correct that operator's clock, and run `strongbox run "
                    "try-keys`"
                )
            elif last is None and volume.name in recovery_drill_log.read_drill_dates(
                keys.records_dir, holder
            ):
                findings.append(
                    f"volume {volume.volume!r}: the key test of {holder} is not in the trust "
                    "anchor, where earlier releases did not record it: repeat it with strongbox "
                    "run try-keys"
                )
            elif last is None or (today - last).days > days:
                when = f"since {last}" if last else "yet"
                findings.append(
                    f"volume {volume.volume!r}: {holder} has not tested its keys {when}; "
                    f"custody_try_days requires a test every {days} days: strongbox run try-keys"
                )
    return findings


def describe_last_drills(keys: VolumesHost) -> str:
    """Return a summary with, for each key holder, the oldest of the volumes' latest key tests."""

    def list_drill_dates(holder: str) -> Sequence[datetime.date]:
        drill_dates = recovery_drill_log.read_drill_dates(_locate_log(keys), holder)
        return [
            drill_dates[volume.name] for volume in keys.luks_volumes if volume.name in drill_dates
        ]

    holders = keys.custody().holders()
    return ", ".join(
        f"{min(days)} by {holder}" for holder in holders if (days := list_drill_dates(holder))
    )
