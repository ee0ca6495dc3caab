"""``strongbox adopt``: inspects an existing cluster and prints the settings for taking it over."""

from __future__ import annotations

import json

import click

from strongbox.cli import adopt_query
from strongbox.cli.access import show_used
from strongbox.cli.adopt_compatibility import classes, declared, exposed, in_the_way
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.adoption.plan import weaker
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.moves.settings import MoveSettings
from strongbox.runtime.output_format import counted, duration

_NEW = 3  # for the estimate of the takeover's duration
_COPIES = KafkaSettings.model_fields["default_replication_factor"].default
_RATE = MoveSettings.model_fields["throughput_mib"].default


@click.command()
@click.argument("servers", metavar="HOST:PORT", default="")
@click.option("--topics", is_flag=True,
              help="Print the cluster's topics instead, as access_topics.")  # fmt: skip
@click.option("--applications", metavar="INVENTORY",
              help="List the clients that still use the plaintext ports of this inventory's "
              "brokers, and print the ACLs that they need, as access_acls.")  # fmt: skip
def adopt(servers: str, topics: bool, applications: str | None) -> None:
    """Inspect an existing Kafka cluster before taking it over.

    Reports what prevents a takeover and estimates its duration. Prints the settings for
    group_data/all.py with which new brokers join that cluster, for deploys/adopt.py. Changes
    nothing. See `strongbox help adopt`.

    HOST:PORT is a listener of the existing cluster that needs neither TLS nor authentication.

    \b
    Examples:
      strongbox adopt kafka1.example:9092 >>group_data/all.py
      strongbox adopt --topics kafka1.example:9092 >>group_data/all.py
      strongbox adopt --applications inventories/prod.py
    """
    if applications:
        show_used(applications, plaintext=True)
        return
    if not servers:
        raise click.UsageError(
            "give HOST:PORT of a broker of the existing cluster, such as kafka1.example:9092"
        )
    old = adopt_query.look(servers)
    mib = old.size / (1 << 20)
    click.echo(
        f"{counted(len(old.brokers), 'broker')}, {counted(len(old.settings), 'topic')} with "
        f"{mib / 1024:.1f} GiB, before replication",
        err=True,
    )
    if topics:
        text, notes = old.declaration()
        notes += filter(None, [old.hidden])
    elif problems := [*in_the_way(old.brokers), *filter(None, [old.refused, old.hidden])]:
        raise OperatorError("\n".join(problems))
    else:
        settings, senders = declared(old.brokers).items(), min(_NEW, len(old.brokers))
        text = "".join(f"{name} = {_python(value)}\n" for name, value in settings)
        notes = [
            f"copying {_COPIES} replicas to {_NEW} new brokers takes about "
            f"{duration(mib * _COPIES / senders / _RATE)} (move_throughput_mib {_RATE})",
            *old.down,
            *weaker(old.settings),
            *classes(old.brokers),
            *exposed(old.brokers),
        ]
    for line in notes:
        click.echo(f"  {line}", err=True)
    click.echo(text, nl=False)


def _python(value: object) -> str:
    """Return `value` as Python source, with one line for each entry of a dictionary."""
    if not isinstance(value, dict):
        return repr(value)
    lines = (f"    {json.dumps(key)}: {item!r},\n" for key, item in value.items())
    return f"{{\n{''.join(lines)}}}"
