"""Each kind of destructive change is marked, and is made only with the token of its own plan."""

import ast
import re
from typing import NamedTuple

import pytest

from strongbox.engine.approval import compute_token
from strongbox.engine.call_format import NEW_HOST
from strongbox.operator_io.change import Change
from tests.fake.conftest import PROJECT, ended
from tests.support.aws.simulated import SimulatedAws
from tests.support.pki.tls import CLUSTER
from tests.support.recorded.connectors import workers
from tests.support.recorded.destructive import DestructiveSite
from tests.support.recorded.unapproved import READING_SCRIPTS, select_changing

__all__ = ["workers"]


class Kind(NamedTuple):
    """A kind of change. The method of `DestructiveSite` that has its name sets it up.

    :param function: the one in the source that marks the change.
    :param line: a part of the change's line.
    :param effect: part of a command, an AWS call or a new file's name, which shows that the
        operation got past the approval. Recorded hosts often cannot complete the run.
    :param count: the number of destructive changes in the plan.
    """

    function: str
    line: str
    effect: str
    count: int = 1


KINDS = {
    "deleted_acl": Kind("_list_access_changes", "- shop: Read topic orders", "apply_access"),
    "deleted_topic": Kind("_list_access_changes", "- topic orders, with all", "apply_access"),
    "shorter_topic_retention": Kind("_list_value_changes", "retention.ms=5", "apply_access"),
    "shorter_broker_retention": Kind(
        "_announce_broker_changes", "older than 7 days", "do-the-work"
    ),
    "fewer_service_logs": Kind("_announce_deleted_logs", "so far: 40 x 1 MiB", "do-the-work", 2),
    "smaller_service_logs": Kind("_announce_deleted_logs", "10 x 500 MiB", "do-the-work", 2),
    "shorter_audit_retention": Kind(
        "_announce_deleted_events", "older than 3 days (so far: 365 days)", "do-the-work"
    ),
    "smaller_audit_log": Kind("_announce_deleted_events", "10 GiB (so far: 50 GiB)", "do-the-work"),
    "deleted_connector": Kind("_list_connector_changes", "- connector old", "apply_connectors"),
    "removed_scram_credential": Kind(
        "_list_credential_changes", "remove the password of ann", "set_credentials"
    ),
    "wiped_disk": Kind("_list_volume_changes", "all its data is destroyed", "format_luks_volume"),
    "removed_keyslot": Kind("_log_and_run_key_steps", "remove keyslot 0", "read_header", 2),
    "deleted_key_backups": Kind("_log_and_run_key_steps", "delete older backups", "read_header", 2),
    "erased_volume": Kind("_log_and_run_key_steps", "erase the LUKS header", "read_header"),
    "discarded_volume_key": Kind("_log_and_run_key_steps", "discard the volume key", "read_"),
    "replaced_header": Kind("_update_header", "replace the LUKS header", "read_header", 4),
    "deleted_metadata_copy": Kind(
        "_delete_conflicting_copy", "copy of the metadata", "delete_metadata_log", 3
    ),
    "deleted_departed_service": Kind("remove_service", "keys of kafka-connect", "rm -r -f"),
    "unregistered_broker": Kind("unregister_drained_brokers", "remove kafka3", "relay_requests"),
    "deleted_ebs_volume": Kind("delete_replaced_volume", "delete vol-", "DeleteVolume"),
    "enlarged_ebs_volume": Kind("ensure_volumes_enlarged", "from 8 to 20 GiB", "ModifyVolume"),
    "emptied_controller": Kind("stop_and_wipe_controller", "empty its data folder", "-delete"),
    "upgraded_kraft_version": Kind("enable_dynamic_quorum", "kraft.version", "make_quorum_dynamic"),
    "removed_voters": Kind("remove_voters", "remove 91 from the voters", "remove_from_voters"),
    "retired_ca": Kind("_announce_retirement", "retires CA clients g1", "clients-g1.retired"),
    "retired_zookeeper_ca": Kind(
        "_announce_retirement", "zookeeper CA is retired", "zookeeper-g1.retired"
    ),
    "replaced_expired_ca": Kind(
        "_check_and_print_recovery_plan", "replaces CA clients", "clients-g1.retired"
    ),
    "retired_zookeeper_ca_in_recovery": Kind(
        "_announce_retirement", "zookeeper CA is retired", "zookeeper-g1.retired", 2
    ),
    "readmitted_host": Kind("refuse_revoked_hosts", "admits a host of that name", "do-the-work"),
    "finalised_migration": Kind("migrate_to_kraft", "finalises the migration", "do-the-work"),
    "finalised_takeover": Kind("adopt", "after this run, ", "do-the-work"),
}
OTHER_TOKEN = compute_token(CLUSTER, [Change("- topic other, with all its messages")])


@pytest.fixture
def cloud():
    with SimulatedAws().serve(speed=500) as made:
        yield made


@pytest.mark.parametrize("name", KINDS)
def test_change_is_marked_and_needs_the_token_of_its_plan(
    name, inventory, pyinfra, tmp_path, request
):
    kind, site = KINDS[name], DestructiveSite(inventory, tmp_path / "folder", request)
    words = getattr(site, name)()
    site.reply({"python3 -I": [NEW_HOST]} | READING_SCRIPTS)
    before, marked = site.read_folder(), rf"{re.escape(kind.line)}.* \(destructive\)"
    site.list_aws_changes()

    def run(*options):
        return pyinfra(inventory, *words, *options, cwd=site.folder, variables=site.variables)

    plan = run("--dry")
    assert re.search(marked, ended(plan, 0, f", {kind.count} destructive")), plan
    (token,) = re.findall(r"common_approve=(\w+)", plan.stdout)

    output = ended(run("-y", f"--data=common_approve={OTHER_TOKEN}"), 1, "not the approved ones")
    assert re.search(marked, output.partition("not the approved ones")[2]), output
    assert select_changing(site.list_commands()) == site.list_aws_changes() == []
    assert site.read_folder() == before

    approved = run("-y", f"--data=common_approve={token}")
    output = approved.stdout + approved.stderr
    assert not re.search("not the approved ones|plan lack|Traceback", output), output
    new_files = [it.name for it in site.read_folder().keys() - before.keys()]
    effects = [*select_changing(site.list_commands()), *site.list_aws_changes(), *new_files]
    assert any(kind.effect in it for it in effects), output + str([it[:60] for it in effects])


def _marks_a_change(node):
    if isinstance(node, ast.keyword):
        return node.arg == "is_destructive"
    return isinstance(node, ast.Name) and node.id == "warn_of_destructive_change"


def test_every_function_that_marks_a_change_has_a_row():
    texts = (path.read_text() for path in (PROJECT / "strongbox").rglob("*.py"))
    found = {
        node.name
        for text in texts
        if "destructive" in text
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.FunctionDef) and any(map(_marks_a_change, ast.walk(node)))
    }
    found -= {"report_change", "warn_of_destructive_change"}  # these only pass a change on
    found -= {"check_old_authorizer"}  # see test_old_acls.py
    found -= {"_revoke"}  # see test_revoked_hosts.py
    found -= {"_store"}  # see test_stored_revocations.py
    found -= {"report_downgrade", "postpone_if_unattended"}  # see test_own_approval.py
    assert found == {kind.function for kind in KINDS.values()}
