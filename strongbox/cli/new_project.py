"""``strongbox new``: creates the folder that holds a cluster's inventory, settings and deploys."""

from __future__ import annotations

from pathlib import Path

import click

from strongbox import project
from strongbox.cli.common import CliError


@click.command()
@click.argument("name")
@click.option("--on", "place", type=click.Choice([*project.EXAMPLES]), default="premises",
              show_default=True,
              help="Where the hosts run; selects the example inventory.")  # fmt: skip
def new(name: str, place: str) -> None:
    """Create the folder for a new cluster.

    The folder NAME gets an inventory and settings to fill in, a file for each deploy, and a README
    with the next steps. NAME is also the name of the cluster. Keep the folder in version control.

    In an existing folder (`strongbox new .`), the command adds missing files and changes no others.

    \b
    Examples:
      strongbox new payments
      strongbox new payments --on aws
    """
    folder = Path(name).resolve()
    existed = folder.exists()
    try:
        added = project.write(folder, place)
    except project.ProjectError as error:
        raise CliError(str(error)) from None
    except OSError as error:
        raise CliError(
            f"{error.filename}: {error.strerror}: choose another name, or another folder to run "
            "this in"
        ) from None
    if not added:
        click.echo(f"nothing to do: {folder.name} has every file")
    elif existed:
        click.echo("\n".join(["added:", *(f"  {path.relative_to(folder)}" for path in added)]))
    else:
        click.echo(f"{name}: {len(added)} files; what to do next is in {name}/README.md")
