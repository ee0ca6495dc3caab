"""A run's requests to Kafka name its operator and deploy."""

from __future__ import annotations

import click
import pytest
from click.testing import CliRunner

from strongbox import cli
from strongbox.protocol import kafka_api
from strongbox.protocol.operator_attribution import set_operator_deploy_tag
from strongbox.roles.access.client_usage_log import filter_application_usage
from strongbox.roles.access.host.usage_log import UsageRecord


@pytest.fixture(autouse=True)
def operator(monkeypatch):
    monkeypatch.setenv("LOGNAME", "anna@corp.example.com")
    monkeypatch.delenv("STRONGBOX_RUN", raising=False)


def test_client_id_names_the_operator_and_deploy_only_during_the_run():
    with set_operator_deploy_tag("access.py"):
        assert b"strongbox:anna@corp.example.com:access.py" in kafka_api.describe_acls_request()
    assert b"\0\x09strongbox" in kafka_api.describe_acls_request()


def test_client_id_of_a_host_program_has_no_shell_syntax():
    with set_operator_deploy_tag("my deploy: $(new).py"):
        client_id = kafka_api.request_client_id()
    assert client_id == "strongbox:anna@corp.example.com:my_deploy____new_.py"


def test_cli_subcommand_is_named_in_the_client_id(monkeypatch):
    command = click.Command("revoke", callback=lambda: click.echo(kafka_api.request_client_id()))
    monkeypatch.setitem(cli.main.commands, "revoke", command)
    printed = CliRunner().invoke(cli.main, ["revoke"]).output
    assert printed == "strongbox:anna@corp.example.com:revoke\n"


def test_strongbox_client_ids_are_excluded_from_application_usage():
    uses = [
        UsageRecord(0, "ANONYMOUS", "OLD", "192.0.2.1", client, "", "READ", "TOPIC", "orders")
        for client in ("strongbox", "strongbox:anna:adopt.py", "strongbox-shop")
    ]
    assert filter_application_usage(uses, ()) == uses[2:]
