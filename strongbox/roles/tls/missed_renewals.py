"""Records ``rotate=leaf`` on the hosts, for those that the run skips or does not reach.

Their certificates do not show that, as hosts renew on different days anyway. The record is on the
hosts, so that a run from any copy of the cluster folder finds it. It names a time before which each
host's certificates are outdated, and so needs no removal.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import PurePosixPath

from pyinfra import host, inventory
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.file_commands import write_file_command
from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.operations import once_per_run
from strongbox.pki.certificate_profiles import CaName
from strongbox.roles.tls.facts import make_keystores_probe
from strongbox.roles.tls.host.keystore_probe import MISSED_RENEWALS
from strongbox.roles.tls.keystore_diff import ObservedStore, is_issued_before
from strongbox.roles.tls.store_specs import HostCertificates

#: By host name and CA, the time before which a certificate is outdated.
MissedRenewals = Mapping[tuple[str, CaName], datetime.datetime]
_LINE = re.compile(rf"(\S+) ({'|'.join(CaName)}) ([0-9]{{1,10}})")


def parse_missed_renewals(lines: Iterable[str], now: datetime.datetime) -> MissedRenewals:
    """Return the latest time for each host and CA. One in the future is ignored, as no new
    certificate could satisfy it.
    """
    found = sorted(
        (datetime.datetime.fromtimestamp(int(match[3]), datetime.UTC), match[1], CaName(match[2]))
        for match in filter(None, map(_LINE.fullmatch, lines))
    )
    return {(hostname, ca): time for time, hostname, ca in found if time <= now}


def has_missed_renewal(
    certificates: HostCertificates, stores: Mapping[str, ObservedStore], missed: MissedRenewals
) -> bool:
    """Return whether one of a host's stores still has a certificate that it should have renewed."""
    for base, store in certificates.stores.items():
        leaf = stores[base].leaf_certificate
        cutoff = missed.get((certificates.hostname, store.spec.ca_name))
        is_external = certificates.is_externally_signed(base)
        if leaf and is_issued_before(leaf, cutoff, is_external, store.spec.backdated):
            return True
    return False


def get_missed_renewals(certificates: HostCertificates, now: datetime.datetime) -> MissedRenewals:
    """Return what all hosts of the run have recorded, from their keystore probes."""

    def collect() -> MissedRenewals:
        lines: list[str] = []
        for item in certificates.all_hosts():
            # A host that cannot be read is reported by itself, and the others have the record too.
            with suppress(PyinfraError):
                if inventory.get_host(item.name).connected and (
                    report := get_cached_or_query(make_keystores_probe(item), item.name)
                ):
                    lines += report.missed_renewals
        return parse_missed_renewals(lines, now)

    return once_per_run("missed renewals", collect)


@operation()
def record_missed_renewals(missed: MissedRenewals, skipped: Iterable[str]) -> Commands:
    """Replace this host's record.

    + missed: all entries, the earlier ones included
    + skipped: the hosts that this run skips, for the message
    """
    if not missed:
        host.noop("there is nothing to record")
        return
    names = ", ".join(skipped)
    report_change(f"{names} must get new keys too" if names else "all hosts must get new keys")
    lines = (f"{name} {ca} {int(time.timestamp())}\n" for (name, ca), time in missed.items())
    yield StringCommand(f"umask 022 && mkdir -p {PurePosixPath(MISSED_RENEWALS).parent}")
    content = "".join(sorted(lines)).encode()
    yield write_file_command(ManagedFile(MISSED_RENEWALS, content, "root", "root", "644"))
