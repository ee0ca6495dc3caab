"""``strongbox new`` with hosts: declares them, and creates the keys and CAs, all or nothing."""

from __future__ import annotations

import filecmp
import os
import secrets
import shlex
import shutil
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, chdir, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from strongbox.compliance.cryptoperiods import DATES_SETTING, today_utc
from strongbox.custody import age_identity
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io import atomic_write, git, prompts
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.printing import print_line
from strongbox.operator_io.secret_source import SecretSource
from strongbox.pki import ca_passphrase
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.services.release_lines import ZOOKEEPER_LINE
from strongbox.system.archive_spec import parse_sha512
from strongbox.wiring.shared_role_inputs import archive_problems
from strongbox.workflows.ca.create_cas import create_missing_cas
from strongbox.workflows.new import declaration, folder_template, kafka_archive, ssh_aliases
from strongbox.workflows.new.dialog import Dialog, format_proposal, list_brokers
from strongbox.workflows.new.kafka_archive import ArchiveSource
from strongbox.workflows.new.racks import choose_racks
from strongbox.workflows.new.ssh_target import SshTarget

_KEYS = Path("~/.config/strongbox")
_KNOWN_HOSTS = "known_hosts"
# What an existing folder must not have, and what it may have in another form.
_OF_A_CLUSTER = ("config.py", "inventories", "group_data", "deploys", "ca", "ca-trust", "custody")
_KEPT = ("README.md", ".gitignore", "requirements.txt", folder_template.LOCK, ssh_aliases.FILE)


@dataclass(frozen=True)
class _KeyFiles:
    """The operator's secrets, which are outside the folder.

    :param passphrase: None if the CA passphrase comes from the environment.
    """

    identity: Path
    passphrase: Path | None


def create_cluster(
    folder: Path,
    targets: Sequence[SshTarget],
    dialog: Dialog,
    *,
    known_hosts: Path | None,
    archive: str | None,
    sha512: str | None,
    identity: Path | None,
    passphrase_file: Path | None,
    application: str | None,
) -> None:
    folder_template.validate_cluster_name(folder.name)
    _reject_existing_cluster(folder)
    key_files = _choose_key_files(folder, identity=identity, passphrase_file=passphrase_file)
    dialog.validate_options()
    controllers = dialog.choose_controllers(targets)
    brokers = list_brokers(targets, controllers)
    racks = choose_racks(brokers, dialog.racks, can_ask=dialog.can_ask)
    source = _choose_archive(dialog, archive=archive, sha512=sha512)

    with _build_apart(folder) as (staging, undo):
        settings: dict[str, object] = {"kafka_archive": f"dist/{source.name}"}
        if dialog.uses_zookeeper:
            settings["zookeeper_archive"] = settings["kafka_archive"]
        if known_hosts:
            shutil.copyfile(known_hosts, staging / _KNOWN_HOSTS)
            targets = [replace(target, known_hosts=staging / _KNOWN_HOSTS) for target in targets]
            settings["ssh_known_hosts_file"] = _KNOWN_HOSTS
        hosts = _survey_and_confirm_hosts(folder.name, targets, controllers, racks, dialog)
        print_line(f"getting {source.places[0]}")
        source.fetch_into(staging / "dist")

        key_settings, key_notes = _provide_keys(key_files, undo)
        if not any(host.disks for host in hosts):  # verification would find no key for that date
            key_settings.pop(DATES_SETTING, None)
        files = declaration.render_files(folder.name, hosts, settings | key_settings)
        folder_template.write(staging, "premises", files)
        has_ssh_entries = _write_ssh_entries(staging, targets)
        with (staging / "group_data/all.py").open("a") as shared:
            shared.write(declaration.render_sizing(hosts))
        if application:
            _declare_application(staging / "group_data/all.py", application)
        _validate_and_create_cas(staging, f"inventories/{folder.name}.py")

    if has_ssh_entries:
        print_line(
            "note: the inventory relies on your SSH configuration: colleagues and CI runners need "
            f"the entries of {ssh_aliases.FILE} in their ~/.ssh/config"
        )
    layout = declaration.describe_layout(
        len(controllers), len(brokers), len(hosts), dialog.uses_zookeeper
    )
    _print_next_steps(folder, layout, key_notes, application)


def _reject_existing_cluster(folder: Path) -> None:
    if found := [name for name in _OF_A_CLUSTER if os.path.lexists(folder / name)]:
        raise OperatorError(
            f"{folder} already has {', '.join(found)}: choose another name, or add the hosts to "
            "its inventory (see `strongbox help scaling`)"
        )


def _choose_key_files(
    folder: Path, *, identity: Path | None, passphrase_file: Path | None
) -> _KeyFiles:
    """Return the files that the options name, or else the default ones."""
    is_passphrase_set = _take_passphrase_from_environment()
    identity = _locate_key_file(identity or _KEYS / f"{folder.name}.age", folder)
    if passphrase_file or not is_passphrase_set:
        default = _KEYS / f"{folder.name}.passphrase"
        passphrase_file = _locate_key_file(passphrase_file or default, folder)
    if identity == passphrase_file:
        raise OperatorError("--identity and --passphrase-file name the same file: use two")
    return _KeyFiles(identity=identity, passphrase=passphrase_file)


def _choose_archive(dialog: Dialog, *, archive: str | None, sha512: str | None) -> ArchiveSource:
    version = kafka_archive._ZOOKEEPER_VERSION if dialog.uses_zookeeper else kafka_archive.VERSION
    line = ZOOKEEPER_LINE
    if dialog.uses_zookeeper and (problem := line.describe_end_of_life(today_utc())):
        print_line(
            f"warning: ZooKeeper needs Kafka {line.name}, which {problem}: without --zookeeper, "
            f"you get Kafka {kafka_archive.VERSION} with KRaft",
            err=True,
        )
    if archive is None and dialog.can_ask:
        question = f"Kafka's archive, as a file or URL (Enter downloads {version})"
        archive = prompts.ask(question, "", show_default=False).strip() or None
    source = ArchiveSource.choose(archive, sha512, version)
    source.require_available()
    return source


def _survey_and_confirm_hosts(
    name: str,
    targets: Sequence[SshTarget],
    controllers: Collection[str],
    racks: Mapping[str, str],
    dialog: Dialog,
) -> list[declaration.NewHost]:
    """Read the hosts over SSH, and have the operator choose the disks and confirm the result."""
    surveys = {target: dialog.survey(target) for target in targets}
    named = dialog.name_hosts(surveys, controllers)
    named = [replace(host, rack=racks.get(host.target.name, "")) for host in named]
    with_disks = [dialog.choose_disks(host, surveys[host.target].disks) for host in named]
    dialog.confirm_weaker_settings(with_disks)
    print_line(format_proposal(with_disks))
    if dialog.can_ask and not prompts.confirm(f"Create {name} with these hosts?", default=True):
        raise OperatorError("nothing was created")
    return with_disks


def _provide_keys(files: _KeyFiles, undo: ExitStack) -> tuple[dict[str, object], list[str]]:
    """Create the key files that are missing. Return their settings, and a line about each file."""
    identity = files.identity
    is_identity_new = not identity.exists()
    notes = [_provide_key_file("age identity", identity, age_identity.create_age_identity, undo)]
    recipients = age_identity.load_age_identities(SecretSource(file=str(identity))).recipients
    settings: dict[str, object] = {
        "custody_recipients": {
            f"operator {number}": recipient for number, recipient in enumerate(recipients, 1)
        },
        "custody_identity_file": _shorten_home(identity),
    }
    if is_identity_new:
        settings[DATES_SETTING] = dict.fromkeys(recipients, str(today_utc()))
    if files.passphrase:
        notes.append(_provide_key_file("CA passphrase", files.passphrase, _create_passphrase, undo))
        settings["tls_passphrase_file"] = _shorten_home(files.passphrase)
    return settings, notes


def _write_ssh_entries(staging: Path, targets: Sequence[SshTarget]) -> bool:
    """Copy what the hosts need from the operator's SSH configuration; return if there was any."""
    entries = ssh_aliases.render_ssh_entries({target: target.resolve() for target in targets})
    if entries:
        (staging / ssh_aliases.FILE).write_text(entries, errors="surrogateescape")
    return bool(entries)


def _validate_and_create_cas(staging: Path, inventory: str) -> None:
    with chdir(staging):
        cluster = read_cluster(inventory)
        remove_passphrase_from_env(cluster)
        if problems := archive_problems(cluster):
            raise OperatorError("\n".join(problems))
        create_missing_cas(cluster)


def _take_passphrase_from_environment() -> bool:
    """Return whether the CA passphrase is set, and keep it from ssh's environment."""
    is_set = bool(os.environ.get(ca_passphrase.DEFAULT_VARIABLE))
    ca_passphrase.pop_passphrase_from_environ(ca_passphrase.DEFAULT_VARIABLE)
    return is_set


def _locate_key_file(path: Path, folder: Path) -> Path:
    path = Path(os.path.abspath(path.expanduser()))  # noqa: PTH100  # a link keeps its name
    if path.resolve().is_relative_to(folder):
        raise OperatorError(
            f"{path} would be committed with the folder: choose a file outside it, with "
            "--identity and --passphrase-file"
        )
    return path


def _shorten_home(path: Path) -> str:
    """Return the path for a setting. Each operator has a different home directory."""
    return str("~" / path.relative_to(Path.home()) if path.is_relative_to(Path.home()) else path)


def _provide_key_file(
    kind: str, path: Path, create: Callable[[Path], object], undo: ExitStack
) -> str:
    """Create a key file unless it exists, and return a line about it."""
    if path.exists():
        return f"{_shorten_home(path)}: the {kind}, which existed"
    create(path)
    undo.callback(path.unlink)
    return f"{_shorten_home(path)}: the new {kind}"


def _create_passphrase(path: Path) -> None:
    path.parent.mkdir(0o700, parents=True, exist_ok=True)
    atomic_write.create_atomically(path, f"{secrets.token_urlsafe(32)}\n".encode())


def _declare_application(file: Path, name: str) -> None:
    access = {
        "access_topics": {name: {"partitions": 6}},
        "access_acls": {name: {"produces": [name], "consumes": [name]}},
    }
    with file.open("a") as settings:
        settings.write(
            "\n# `strongbox run access` applies these: see `strongbox help topics-acls-quotas`.\n"
        )
        settings.write(declaration.render_assignments(access))


@contextmanager
def _build_apart(folder: Path) -> Iterator[tuple[Path, ExitStack]]:
    """Yield a folder whose files are moved into `folder` at the end, and what undoes a failure."""
    with ExitStack() as undo:
        _make_folders(folder, undo)
        with TemporaryDirectory(prefix=".new-", dir=folder) as temporary:
            (staging := Path(temporary, folder.name)).mkdir()
            yield staging, undo
            for source in sorted(staging.rglob("*")):
                _move_entry(source, folder / source.relative_to(staging), undo)
        undo.pop_all()


def _move_entry(source: Path, target: Path, undo: ExitStack) -> None:
    if source.is_dir():
        _make_folders(target, undo, source.stat().st_mode)
    elif os.path.lexists(target):
        _accept_existing(source, target)
    else:
        undo.callback(target.unlink, missing_ok=True)
        source.rename(target)
    atomic_write.sync_folder(target.parent)


def _make_folders(folder: Path, undo: ExitStack, mode: int = 0o777) -> None:
    for path in reversed([item for item in (folder, *folder.parents) if not item.exists()]):
        path.mkdir(mode)
        undo.callback(_remove_if_empty, path)


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()


def _accept_existing(new: Path, existing: Path) -> None:
    if filecmp.cmp(new, existing, shallow=False):
        return
    if new.suffix == ".sha512":  # Apache's has another format
        with suppress(ValueError):
            if parse_sha512(read_file(existing).decode(), "", new.stem) in read_file(new).decode():
                return
    if new.name not in _KEPT:
        raise OperatorError(f"{existing} exists with other content: move it away, then run again")
    if new.name != git.IGNORE_FILE:  # which gets the rules that it lacks
        print_line(f"{existing.name} exists, and is kept as it is")


def _print_next_steps(
    folder: Path, layout: str, notes: Sequence[str], application: str | None
) -> None:
    steps = [] if folder == Path.cwd() else [f"cd {shlex.quote(os.path.relpath(folder))}"]
    steps.append("strongbox run site  # add --dry --diff for a preview")
    if application:
        steps += ["strongbox run access", f"strongbox clients issue {application}"]
    steps.append("strongbox readiness  # what production still needs")
    print_line(f"{folder.name} ({layout}) and its CAs are created; no host was changed. Back up:")
    print_line(
        "\n".join([*(f"  {line}" for line in notes), "next:", *(f"  {step}" for step in steps)])
    )
