"""Prepares a host for any role: packages, service accounts, folders."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from strongbox.engine.archive_operations import ensure_archive_installed
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.package_operations import ensure_packages_and_accounts
from strongbox.system.archive_spec import Archive


@dataclass(frozen=True)
class HostPrerequisites:
    """The packages, service accounts and folders that a host needs before its services
    are set up.
    """

    packages: Sequence[str]
    accounts: Sequence[str]
    directories: Sequence[ManagedDirectory]
    paths: Sequence[str]  # all paths that later operations of the run inspect


def install_packages_and_accounts(base: HostPrerequisites) -> None:
    """Install the packages and create the service accounts that volumes and their folders depend
    on.
    """
    ensure_packages_and_accounts(
        name="Host: packages and service accounts",
        packages=base.packages,
        accounts=base.accounts,
    )


def create_host_folders(base: HostPrerequisites) -> None:
    """Create the services' folders. The volumes must be mounted by now."""
    ensure_files_and_folders(name="Host: folders", wanted=base.directories)


def install_software_archive(archive: Archive) -> None:
    """Unpack an archive beside the installed ones. Running processes keep the software they started
    with.
    """
    ensure_archive_installed(name="Host: software", archive=archive)
