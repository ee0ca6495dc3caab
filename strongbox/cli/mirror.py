"""``strongbox mirror``: configures MirrorMaker 2 to mirror topics both ways between clusters."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NoReturn

import click

from strongbox.cli.command_group import CliError
from strongbox.cli.common import inventory_option, json_option
from strongbox.cli.messages import run_module_and_exit
from strongbox.inventory.cluster import Cluster
from strongbox.roles.clients import client_bundle
from strongbox.workflows.mirror.cluster_folder import ClusterFolder
from strongbox.workflows.mirror.mirrormaker_config import (
    MIRROR_CLIENT,
    find_mirroring_warnings,
    print_missing_acls,
    require_distinct_names_and_topics,
    reset_resume_offset_files,
    write_mirror_files,
)


@click.command()
@inventory_option
@click.option(
    "--to",
    "other",
    required=True,
    metavar="INVENTORY",
    help="Inventory of the other cluster, which may be in its own folder.",
)
@click.option(
    "--out",
    default="mirror",
    show_default=True,
    type=click.Path(path_type=Path),
    help="Directory for the bundles and the configuration.",
)
@click.option(
    "--location",
    default="",
    help="Path of that directory on the MirrorMaker machine, for the paths in its files.",
)
@click.option(
    "--renew",
    is_flag=True,
    help="Replace the existing bundles and configuration. --location keeps its previous "
    "value unless it is given.",
)
@click.option(
    "--lag",
    "left",
    is_flag=True,
    help="Show the replication lag of each topic. If the source is down, show the "
    "time of the last mirrored message.",
)
@click.option(
    "--resume",
    is_flag=True,
    help="Set the offsets of a stopped MirrorMaker, so that it skips the messages that "
    "the target already has.",
)
@json_option
def mirror(
    inventory: str,
    other: str,
    out: Path,
    location: str,
    renew: bool,
    left: bool,
    resume: bool,
    as_json: bool,
) -> None:
    """Configure MirrorMaker 2 between two clusters.

    Writes client bundles and a configuration that mirrors the access_topics of each cluster to the
    other one, under the same names. After a failover, consumer groups resume from translated
    offsets. Encrypted topics stay encrypted. See `strongbox help disaster-recovery`.

    \b
    Examples (the second runs on the MirrorMaker machine, from Apache's Kafka archive):
      strongbox mirror -i inventories/payments.py --to inventories/standby.py
      bin/connect-mirror-maker.sh mirror/mirror.properties
      strongbox mirror -i inventories/payments.py --to inventories/standby.py --lag
    """
    if as_json and not left:
        raise click.UsageError("--json is for --lag: add that, or leave it out")
    folders = [ClusterFolder.of(inventory), ClusterFolder.of(other)]
    clusters = [folder.load() for folder in folders]
    require_distinct_names_and_topics(*clusters)
    for line in find_mirroring_warnings(clusters):
        click.echo(line, err=True)
    if location:
        location = client_bundle.resolve_bundle_install_path(out, location)
    if renew + left + resume > 1:
        raise CliError(
            "--renew, --lag and --resume cannot be combined: use one at a time (--renew replaces "
            "the bundles, --lag shows the lag, --resume sets MirrorMaker's offsets)"
        )
    if left or resume:
        offset_files = reset_resume_offset_files(clusters, folders, out) if resume else {}
        _run_mirror_progress_and_exit(clusters, out, offset_files, resume=resume, as_json=as_json)
    write_mirror_files(clusters, folders, out, location=location, renew=renew)
    print_missing_acls(clusters)


def _run_mirror_progress_and_exit(
    clusters: Sequence[Cluster],
    out: Path,
    offset_files: Mapping[str, tuple[str, str]],
    *,
    resume: bool,
    as_json: bool,
) -> NoReturn:
    """Run `mirror.progress` in a subprocess for ``--lag`` or ``--resume``, and exit with its exit
    code.
    """
    topics = {cluster.name: [*cluster.access_settings.topics] for cluster in clusters}
    files = {name: out / name / MIRROR_CLIENT / client_bundle.LIBRDKAFKA for name in topics}
    run_module_and_exit(
        "mirror.progress",
        dict.fromkeys(files.values(), "run the same command without --lag and --resume"),
        sides=[(name, str(file)) for name, file in files.items()],
        topics=topics,
        resume=resume,
        places=offset_files,
        as_json=as_json,
    )
