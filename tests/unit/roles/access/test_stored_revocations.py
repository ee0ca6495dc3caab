"""Which revocations Kafka's metadata gets, and which it loses."""

import datetime
from pathlib import Path

from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.access import stored_revocations
from strongbox.roles.access.plan import (
    DesiredAccess,
    ObservedAccess,
    is_stored_revocation,
    plan_access_changes,
)
from strongbox.roles.access.stored_revocations import encode_revocations, split_crl
from strongbox.roles.tls.host.revocation_file import index_crl_lines
from strongbox.roles.tls.revocation_plan import RevocationPlan, RevocationScope

_ENTRY = RevocationEntry("CN=orders,OU=clients,O=pay", "a1")


def _make_crl(number, count=1):
    serials = "".join(f"{serial:037x}" for serial in range(count))
    return f"crl BANK ab12 MAA= 1700000000 {number} 1700086400 37 {serials}"


def _make_plan(*crls, **fields):
    scope = RevocationScope("pay", Path(), Path(), [], [], [])
    now = datetime.datetime.now(datetime.UTC)
    return RevocationPlan(scope, now, crls=index_crl_lines(crls), **fields)


def test_parts_of_a_crl_fit_into_acls_and_have_all_its_serials():
    crl = _make_crl(1, count=5000)
    parts = split_crl(crl)
    assert all(index_crl_lines([part]) and len(part) < 30_000 for part in parts)
    assert "".join(part.rpartition(" ")[2] for part in parts) == crl.rpartition(" ")[2]


def test_crl_is_stored_only_while_a_broker_is_away():
    plan = _make_plan(_make_crl(1), entries={_ENTRY})
    assert stored_revocations.list_required_acls(plan, False) == encode_revocations([_ENTRY])
    both = encode_revocations([_ENTRY, _make_crl(1)])
    assert stored_revocations.list_required_acls(plan, True) == both


def test_folder_with_an_old_crl_removes_no_newer_one():
    stored = encode_revocations([_ENTRY, *map(_make_crl, (1, 2, 3))])
    outdated = stored_revocations.find_outdated_crl_parts(_make_plan(_make_crl(2)), stored)
    assert outdated == encode_revocations([_make_crl(1)])


def test_old_clone_keeps_an_entry_that_a_host_has():
    stored = encode_revocations([_ENTRY, _make_crl(1), "forged"])
    unlisted = stored_revocations.find_unlisted_entries(_make_plan(on_hosts={str(_ENTRY)}), stored)
    assert unlisted == encode_revocations(["forged"])


def test_complete_acls_spare_the_entries_but_no_other_acl_of_their_principals():
    (acl,) = encode_revocations([_ENTRY])
    allowing = acl._replace(allows=True)
    assert is_stored_revocation(acl)
    found = ObservedAccess(acls=frozenset({acl, allowing}))
    changes = plan_access_changes(found, DesiredAccess(complete=frozenset({"acls"})))
    assert changes.old_acls == [allowing]
