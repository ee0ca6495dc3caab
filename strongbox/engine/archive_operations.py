"""Installs a software archive, such as Kafka's, after checking its digest."""

from __future__ import annotations

import secrets
import shlex

from pyinfra import host, logger, state
from pyinfra.api.command import (
    FileUploadCommand,
    StringCommand,
)
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error
from strongbox.engine.file_plan import (
    PathKind,
)
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import get_path_states, read_cached_paths_or_recheck
from strongbox.system.archive_spec import ZOOKEEPER, Archive, ArchiveError, verify_local_archive

# Redirects must stay on https too. A download that stalls for a minute is aborted.
_CURL = "curl --proto =https --fail --silent --show-error --location --speed-time 60"
# The trap drains stdin, as the sender of the jars sees the error only once all of them have been
# read.
_UNPACK = """\
set -eu; umask 022; work=; trap 'cat >/dev/null; rm -rf "$work" {upload}' EXIT
mkdir -p {base}; rm -rf {base}/.incoming.*
work=$(mktemp -d {base}/.incoming.XXXXXX)
{fetch}
echo '{sha512}  '"$work/archive" | sha512sum --check --quiet - || {{ \
echo 'SHA-512 is not the expected one: nothing was installed' >&2; exit 1; }}
mkdir "$work/dist"
{unpack}
test -e "$work/dist/{holds}" || {{ echo 'the archive has no {holds} in it' >&2; exit 1; }}
(cd "$work/dist" && {renew})
chmod 755 "$work/dist"; sync -f "$work/dist"
mv -T "$work/dist" {target}"""


@operation()
def ensure_archive_installed(archive: Archive) -> Commands:
    """Unpack a software archive into a folder named by its digest. A wrong digest installs nothing.

    + archive: a local path or URL, and its expected SHA-512
    """
    marker = archive.installed_marker_path
    # The folder appears by one rename after the digest was checked, so if it exists it is complete.
    seen = read_cached_paths_or_recheck([marker], lambda seen: seen[marker].kind is PathKind.ABSENT)
    if seen[marker].kind is not PathKind.ABSENT:
        if should_print_changes():
            _warn_of_old_zookeeper(archive)
        host.noop(f"{archive.directory} is installed")
        return
    check_archive_before_upload(archive)
    report_change(f"install {archive.source} into {archive.directory}")
    yield from install_archive_commands(archive)
    if state.is_executing:
        _warn_of_old_zookeeper(archive)


def check_archive_before_upload(archive: Archive) -> None:
    """Raise OperationError if a local archive is absent or has the wrong digest.

    A dry run only warns of an absent archive, so that it can report the drift.
    """
    if archive.is_absent and not state.is_executing:
        warning = f"{archive.source} is not on this machine: download it before you install it"
        once_per_run(warning, lambda: logger.warning(warning))
    elif not archive.is_url:
        try:
            once_per_run(f"digest of {archive.source}", lambda: verify_local_archive(archive))
        except ArchiveError as error:
            raise host_error(str(error)) from None


def install_archive_commands(archive: Archive) -> Commands:
    """Yield the commands that bring an archive to the host, check its digest and unpack it."""
    # A random name, and root checks the digest of its own copy: nobody can swap it in between.
    upload = f"/tmp/strongbox-{secrets.token_hex(8)}"  # noqa: S108
    if archive.is_url:
        url = shlex.quote(archive.source)
        # Through a pipe, as an AppArmor profile may refuse curl a file there, even an open one.
        fetch = (
            f'{{ {_CURL} {url} || : >"$work/failed"; }} | cat >"$work/archive"; '
            'test ! -e "$work/failed"'
        )
    else:
        yield FileUploadCommand(archive.source, upload)
        fetch = f'cp --no-preserve=all {upload} "$work/archive"; rm -f {upload}'
    script = _UNPACK.format(
        base=archive.install_base_dir,
        upload=upload,
        fetch=fetch,
        sha512=archive.sha512,
        unpack=archive.unpack_command,
        renew=archive.replace_zookeeper_jars_command,
        target=archive.directory,
        holds=archive.holds,
    )
    yield StringCommand(script, _stdin=archive.packed_zookeeper_jars)


def _warn_of_old_zookeeper(archive: Archive) -> None:
    """Warn if an archive that the host downloaded itself contains ZooKeeper 3.8.4, which cannot
    reload certificates and trusts reverse DNS.
    """
    jar = archive.old_zookeeper_jar
    if archive.is_url and get_path_states([jar])[jar].kind is PathKind.FILE:
        host.log(
            f"{jar} needs a restart to load new certificates, and trusts reverse DNS: download "
            f"{archive.source} to this machine and give its path, so that strongbox replaces the "
            f"jar with {ZOOKEEPER}",
            logger.warning,
        )
