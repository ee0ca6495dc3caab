"""Commands that record a client end with what to commit."""

from strongbox.operator_io.git import run_git
from tests.support.cli.client import site
from tests.support.roles.messages.bundles import INVENTORY

__all__ = ["site"]


def test_client_commands_name_the_folders_to_commit_in_a_repository(site):
    assert "to do next" not in site.run("clients", "issue", "shop", *INVENTORY).output
    run_git(site.folder, "init")
    for command in ("issue", "billing2"), ("renew", "shop"), ("forget", "shop"):
        result = site.run("clients", *command, *INVENTORY)
        assert result.exit_code == 0, result.output
        assert "to do next:\n    commit ca/payments and ca-trust/payments" in result.stderr


def test_reminder_follows_the_error_of_a_refused_renewal(site):
    run_git(site.folder, "init")
    result = site.run("clients", "renew", "nobody", *INVENTORY)
    error, heading, _ = result.stderr.splitlines()
    assert (result.exit_code, heading) == (1, "to do next:") and error.startswith("strongbox: ")
