"""The ``strongbox`` command line: lists the subcommands, each imported only when it runs."""

from __future__ import annotations

import click

from strongbox.cli.command_group import ListedCommand, SectionedGroup

_SECTIONS = {
    "Set up": [
        ListedCommand("new", "new:new",
                      "Create the folder for a new cluster."),
        ListedCommand("ca", "ca_commands:ca",
                      "Create and list the cluster's certificate authorities (CAs)."),
        ListedCommand("custody", "custody:custody",
                      "Manage the keys of the encrypted volumes and their backups."),
        ListedCommand("schedule", "schedule:schedule",
                      "Renew the hosts' certificates daily, with a systemd timer."),
        ListedCommand("ports", "ports:ports",
                      "Export the required connections for a firewall, as CSV."),
        ListedCommand("metrics", "metrics:metrics",
                      "Write the Prometheus configuration and a Grafana dashboard."),
        ListedCommand("readiness", "readiness:readiness",
                      "List what the cluster lacks for production."),
        ListedCommand("adopt", "adopt:adopt",
                      "Inspect an existing Kafka cluster before taking it over."),
    ],
    "Operate": [
        ListedCommand("run", "run:run",
                      "Run a deploy, which changes or checks the hosts."),
        ListedCommand("status", "status:status",
                      "Show the cluster's health, with a fix for each problem."),
        ListedCommand("drift", "deploy_commands:drift",
                      "Show what a deploy would change on the hosts."),
        ListedCommand("certs", "certs:certs",
                      "List all certificates and the days until they expire."),
        ListedCommand("connectors", "connectors:connectors",
                      "List, pause, resume or restart Kafka Connect connectors."),
        ListedCommand("mirror", "mirror:mirror",
                      "Configure MirrorMaker 2 between two clusters."),
    ],
    "Clients": [
        ListedCommand("clients", "clients:clients",
                      "Issue, list, renew and forget client bundles."),
        ListedCommand("access", "access:access",
                      "List principals with their authentication, ACLs and quotas."),
        ListedCommand("revoke", "revoke:revoke",
                      "Revoke certificates, or block a client's name."),
        ListedCommand("messages", "messages:messages",
                      "Manage end-to-end encryption of messages by applications."),
    ],
    "Audit": [
        ListedCommand("audit", "audit:audit",
                      "Search the audit log for reads, writes, changes and denials."),
        ListedCommand("evidence", "evidence:evidence",
                      "Summarise the stored compliance reports of a period."),
        ListedCommand("prove", "deploy_commands:prove",
                      "Crash brokers to test that no data leaks (staging only)."),
    ],
    "Reference": [
        ListedCommand("help", "manual:show_manual",
                      "Show or search the manual."),
        ListedCommand("commands", "reference_commands:commands",
                      "List or search all commands and deploys."),
        ListedCommand("settings", "reference_commands:settings",
                      "List or search the settings of inventories and group_data."),
        ListedCommand("checks", "reference_commands:checks",
                      "List or search the checks of a verification."),
        ListedCommand("refusals", "reference_commands:refusals",
                      "List or search the reasons why a disk is refused."),
        ListedCommand("completion", "completion:completion",
                      "Print the script for tab completion in a shell."),
    ],
}  # fmt: skip


def _print_version(context: click.Context, _: click.Parameter, is_requested: bool) -> None:
    if is_requested and not context.resilient_parsing:
        from strongbox import version

        click.echo(f"strongbox, version {version.get_running_version()}")
        context.exit()


@click.group(
    cls=SectionedGroup,
    sections=_SECTIONS,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@click.option(
    "--version", is_flag=True, is_eager=True, expose_value=False, callback=_print_version,
    help="Show the version and exit.",
)  # fmt: skip
def main() -> None:
    """Install and operate an encrypted Kafka cluster.

    Run the commands in the cluster's folder. They use its only inventory, unless -i or
    $STRONGBOX_INVENTORY names one. `strongbox help` lists the pages of the manual.

    \b
    Example, a new cluster on three hosts that you reach with ssh:
      mkdir payments && cd payments
      strongbox new . kafka1 kafka2 kafka3 --application orders
      strongbox run site              # install the cluster
      strongbox run access            # create the topic orders and its ACLs
      strongbox clients issue orders  # write the application's bundle
    """
    from strongbox.protocol.operator_attribution import set_operator_deploy_tag
    from strongbox.runtime.process_secrets import disable_core_dumps

    disable_core_dumps()
    context = click.get_current_context()
    context.with_resource(set_operator_deploy_tag(context.invoked_subcommand or ""))
