"""Commands that issue bundles at the same time take turns."""

from contextlib import ExitStack

import click

from strongbox.operator_io.atomic_write import lock_folder
from strongbox.workflows.clients.issue_bundle import _wait_for_other_issuers
from tests.support.cli.client import site as site
from tests.support.roles.messages.bundles import INVENTORY


def test_issuing_waits_for_another_command_that_is_changing_the_anchor(site, monkeypatch):
    folder = site.cluster("cluster.py").ca_folder
    echo = click.echo
    with ExitStack() as other:
        other.enter_context(_wait_for_other_issuers(folder))
        other.enter_context(lock_folder(folder))

        def end_the_other_and_echo(*arguments, **options):
            other.close()
            echo(*arguments, **options)

        monkeypatch.setattr(click, "echo", end_the_other_and_echo)
        result = site.run("clients", "issue", "orders", *INVENTORY)
    assert result.exit_code == 0, result.output
    assert result.output.startswith("waiting for another command")
    assert site.bundle("orders", "keystore.pem").exists()
