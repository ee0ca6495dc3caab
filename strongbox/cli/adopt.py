"""``strongbox adopt``: inspects an existing cluster and prints the settings for taking it over."""

from __future__ import annotations

import json

import click

from strongbox.cli.access import print_acl_usage
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.adoption.plan import find_durability_warnings
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.moves.settings import MoveSettings
from strongbox.runtime.run_output_lines import format_duration
from strongbox.workflows.adopt import existing_cluster
from strongbox.workflows.adopt.compatibility import (
    _describe_old_properties,
    derive_new_broker_settings,
    find_cluster_join_problems,
    find_old_broker_cves,
    find_plugin_warnings,
)

_ASSUMED_NEW_BROKERS = 3  # for the estimate of the takeover's duration
_REPLICATION_FACTOR = KafkaSettings.model_fields["default_replication_factor"].default
_THROUGHPUT_MIB = MoveSettings.model_fields["throughput_mib"].default


@click.command()
@click.argument("servers", metavar="HOST:PORT", default="")
@click.option(
    "--topics", is_flag=True, help="Print the cluster's topics instead, as access_topics."
)
@click.option(
    "--applications",
    metavar="INVENTORY",
    help="List the clients that still use the plaintext ports of this inventory's "
    "brokers, and print the ACLs that they need, as access_acls.",
)
def adopt(servers: str, topics: bool, applications: str | None) -> None:
    """Inspect an existing Kafka cluster before taking it over.

    Reports what prevents a takeover and estimates its duration. Prints the settings for
    group_data/all.py with which new brokers join that cluster, for `strongbox run adopt`. Changes
    nothing. See `strongbox help adopt`.

    HOST:PORT is a listener of the existing cluster that needs neither TLS nor authentication.

    \b
    Examples:
      strongbox adopt kafka1.example:9092 >joins.py
      strongbox adopt --topics kafka1.example:9092 >topics.py
      strongbox adopt --applications inventories/payments.py
    """
    if applications:
        print_acl_usage(applications, plaintext=True)
        return
    if not servers:
        raise click.UsageError(
            "give HOST:PORT of a broker of the existing cluster, such as kafka1.example:9092"
        )
    old = existing_cluster.inspect_existing_cluster(servers)
    mib = old.single_replica_total_bytes / (1 << 20)
    click.echo(
        f"{count_with_noun(len(old.brokers), 'broker')}, "
        f"{count_with_noun(len(old.settings), 'topic')} "
        f"with {mib / 1024:.1f} GiB, before replication",
        err=True,
    )
    if topics:
        text, notes = old.render_access_topics_setting()
        notes += filter(None, [old.unreadable_topics_message])
    elif problems := [
        *find_cluster_join_problems(old.brokers),
        *filter(None, [old.refused, old.unreadable_topics_message]),
    ]:
        raise OperatorError("\n".join(problems))
    else:
        settings, senders = (
            derive_new_broker_settings(old.brokers).items(),
            min(_ASSUMED_NEW_BROKERS, len(old.brokers)),
        )
        text = "".join(f"{name} = {_format_python_literal(value)}\n" for name, value in settings)
        notes = [
            f"copying {_REPLICATION_FACTOR} replicas to {_ASSUMED_NEW_BROKERS} new brokers takes "
            f"about {format_duration(mib * _REPLICATION_FACTOR / senders / _THROUGHPUT_MIB)} "
            f"(move_throughput_mib {_THROUGHPUT_MIB})",
            *old.down_broker_warnings,
            *find_durability_warnings(old.settings),
            *_describe_old_properties(old.brokers),
            *find_plugin_warnings(old.brokers),
            *find_old_broker_cves(old.brokers),
        ]
    for line in notes:
        click.echo(f"  {line}", err=True)
    click.echo(text, nl=False)


def _format_python_literal(value: object) -> str:
    """Return `value` as Python source, with one line for each entry of a dictionary."""
    if not isinstance(value, dict):
        return repr(value)
    lines = (f"    {json.dumps(key)}: {item!r},\n" for key, item in value.items())
    return f"{{\n{''.join(lines)}}}"
