"""pyinfra operations that format, open and mount volumes by running the plan's steps on
the host.
"""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.compat.arguments import formerly
from strongbox.engine.fact_cache import Question, forget, read, recall
from strongbox.engine.operations import (
    Commands,
    known,
    once,
    refuse,
    settled,
    show_diff,
    showing_changes,
)
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.custody.protocol import CustodyError
from strongbox.roles.volumes import files, plan
from strongbox.roles.volumes.facts import volumes_question
from strongbox.roles.volumes.files import VolumeKeys, VolumesHost
from strongbox.roles.volumes.host.disk import CRYPTTAB, FSTAB, Looked, Seen
from strongbox.roles.volumes.keys import trust
from strongbox.roles.volumes.keys.executor import Life
from strongbox.roles.volumes.keys.runner import key_command
from strongbox.roles.volumes.plan import Action, Step, VolumeRefusal, Wanted, Why
from strongbox.roles.volumes.scripts import Script, key_line
from strongbox.roles.volumes.token import Token

#: The steps for a volume, or the message that refuses it.
Answer = list[Step] | str
_WHY = {Why.EMPTY: "empty", Why.INTERRUPTED: "interrupted", Why.WIPE_CONFIRMED: "wipe"}
# cryptsetup's command-line option for each crypttab option.
_OPEN_OPTIONS = {
    "discard": "--allow-discards",
    "no-read-workqueue": "--perf-no_read_workqueue",
    "no-write-workqueue": "--perf-no_write_workqueue",
}

_CLOSED = (
    "existing volumes are closed, so their data cannot be read: run pyinfra INVENTORY "
    "deploys/unlock.py first"
)


@formerly(keys="volumes")
def question(volumes: VolumesHost) -> Question[Looked]:
    return volumes_question(volumes)


def observe(volumes: VolumesHost) -> Looked:
    """Probe the current host and return the state of its volumes."""
    return known(read(question(volumes)), "the state of the volumes")


def _answers(volumes: VolumesHost, looked: Looked) -> dict[str, Answer]:
    """Return the steps or the refusal message for each volume of a host, by volume name."""
    if looked.blind:
        return {item.name: [Step(Action.LOOK, Why.NO_PYTHON)] for item in volumes.wanted}
    wanted, confirmed = volumes.wanted, volumes.settings.wipe_confirm
    disks = {item.name: looked.of(item.name) for item in wanted}
    plans = plan.plan_host(wanted, disks, volumes.ours, looked.verified_ebs, confirmed)
    results: dict[str, Answer] = {
        name: str(item) if isinstance(item, VolumeRefusal) else item for name, item in plans.items()
    }
    for volume in volumes.volumes:
        steps, disk = results[volume.volume], disks[volume.volume]
        if isinstance(steps, list) and disk.luks and disk.luks.uuid == volume.uuid:
            try:
                results[volume.volume] = _authenticated(volumes, volume, disk, steps)
            except OperatorError as error:
                results[volume.volume] = f"volume {volume.volume!r}: {error}"
    return results


def _authenticated(
    volumes: VolumesHost, volume: VolumeKeys, disk: Seen, steps: list[Step]
) -> list[Step]:
    """Authenticate a disk whose header has the volume's UUID, and return its steps, with a pinning
    step if needed.

    :raises OperatorError: if the header or the key backups are not authentic.
    """
    if any(step.action is Action.FORMAT for step in steps):
        trust.check_never_used(volume, disk.header, volumes.records)
    elif trust.needs_adoption(volume, disk.header, volumes.records):
        at = sum(step.action is Action.REPAIR for step in steps)
        return [*steps[:at], Step(Action.PIN, Why.UNPINNED), *steps[at:]]
    return steps


def planned(volumes: VolumesHost, looked: Looked) -> dict[str, list[Step]]:
    """Return the steps for each volume, by name. Stop the run if any volume is refused."""
    results = _answers(volumes, looked)
    refusals = [result for result in results.values() if isinstance(result, str)]
    if refusals:
        raise refuse("; ".join(refusals))
    return {name: result for name, result in results.items() if not isinstance(result, str)}


Hosts = Mapping[str, VolumesHost]


def refuse_while_locked(hosts: Hosts) -> None:
    """Stop the run during planning if a volume of any host is closed or refused.

    Data on a closed volume must not be mistaken for lost data. All hosts are checked, even with
    ``--limit``: what may start on one host depends on the data of the others.
    """
    # All hosts probe their own volumes in parallel first; the results are then combined.
    _answers_of(host.name, hosts)
    answers = once("volumes", lambda: {name: _answers_of(name, hosts) for name in sorted(hosts)})
    refused = [
        f"{name}: {answer}"
        for name, by_volume in answers.items()
        for answer in by_volume.values()
        if isinstance(answer, str)
    ]
    if refused:
        raise OperationError("\n    ".join([*refused, "Nothing was changed."]))
    locked = [name for name in sorted(hosts) if was_closed(name, hosts)]
    if locked:
        raise OperationError(f"{', '.join(locked)}: {_CLOSED}")


def was_closed(name: str, hosts: Hosts) -> bool:
    """Return whether the named host had an existing but closed volume, or a refused one, when the
    run was planned.
    """
    return any(
        isinstance(answer, str) or plan.needs_unlocking(answer)
        for answer in _answers_of(name, hosts).values()
    )


def deviations(name: str, hosts: Hosts) -> list[str]:
    """Return one line for each volume of the named host that differs from the declaration."""
    findings = []
    for volume, answer in _answers_of(name, hosts).items():
        if isinstance(answer, str):
            findings.append(answer)
        elif answer:
            findings.append(f"volume {volume!r}: {'; '.join(map(str, answer))}")
    return findings


def _answers_of(name: str, hosts: Hosts) -> dict[str, Answer]:
    """Return the steps or the refusal for each volume of the named host, computed once per run."""
    volumes = hosts[name]
    if volumes.settings.unencrypted:
        return {}

    def probe_and_plan() -> dict[str, Answer]:
        observed = known(recall(question(volumes), name), f"the state of the volumes of {name}")
        return _answers(volumes, observed)

    return once(f"volumes of {name}", probe_and_plan)


def being_set_up(volumes: VolumesHost) -> dict[str, Action]:
    """Return the current host's volumes whose LUKS header this run will write first, with the
    action.

    The action is FORMAT or REPAIR, or LOOK if the host cannot be probed yet. Until then, those
    disks do not show which keys they will have.
    """
    if volumes.settings.unencrypted:
        return {}
    steps = planned(volumes, known(recall(question(volumes)), "the state of the volumes"))
    return {
        name: action
        for name, volume_steps in steps.items()
        for action in (Action.LOOK, Action.REPAIR, Action.FORMAT)
        if action in {step.action for step in volume_steps}
    }


@operation()
def mounted_volumes(volumes: VolumesHost, set_up: bool = True) -> Commands:
    """Format, open and mount each declared volume as needed, and update fstab and crypttab.

    A disk is formatted only if it is certainly empty or its wipe was confirmed; see
    `roles.volumes.plan`. Keys are created or unwrapped only at execution, never during planning.

    + set_up: whether new volumes may be set up; otherwise only existing ones are opened
    """
    observed = settled(
        question(volumes),
        "the state of the volumes",
        lambda seen: any(planned(volumes, seen).values()) or bool(_blocks(volumes, seen)),
    )
    steps, blocks = planned(volumes, observed), _blocks(volumes, observed)
    new = [name for name, volume_steps in steps.items() if plan.is_first_setup(volume_steps)]
    if not set_up:
        blocks = {}
        for name in new:
            host.log(f"volume {name!r} was never set up: skipped; run deploys/site.py for it")
            steps[name] = []
    if not any(steps.values()) and not blocks:
        host.noop("volumes are mounted")
        return
    forget()
    if showing_changes():
        _describe(volumes, observed, steps, blocks)
    if not state.is_executing:
        yield StringCommand("true")  # planning only needs to know that something will change
        return
    if set_up and any(map(plan.needs_unlocking, steps.values())):
        raise refuse(_CLOSED)  # a host without python3 could not report this earlier
    if set_up and new:
        # Otherwise the service would start unchecked at the next boot, on an empty volume.
        yield StringCommand(
            f"! systemctl is-enabled --quiet {volumes.unit} 2>/dev/null || "
            f"systemctl disable --quiet {volumes.unit}"
        )
    interim_blocks = _without_new(volumes, observed, steps)
    for path, lines in interim_blocks.items():
        yield _block(path, lines)
    for volume in volumes.wanted:
        yield from _do(volumes, volume, observed.volumes[volume.name], steps[volume.name])
    blocks |= {
        path: lines for path, lines in _lines(volumes, observed).items() if path in interim_blocks
    }
    for path, lines in blocks.items():
        yield _block(path, lines)


def _describe(
    volumes: VolumesHost,
    looked: Looked,
    steps: Mapping[str, list[Step]],
    blocks: Mapping[str, list[str]],
) -> None:
    for item in volumes.wanted:
        for line in plan.described(item, steps[item.name], looked.of(item.name)):
            host.log(line)
    for path, lines in blocks.items():
        host.log(f"{path}: update the entries of the volumes")
        if state.config.DIFF:
            show_diff(path, looked.blocks.get(path, []), lines)


def _blocks(volumes: VolumesHost, looked: Looked) -> dict[str, list[str]]:
    """Return the desired lines of strongbox's block in fstab and crypttab, for each file where they
    differ.
    """
    lines = _lines(volumes, looked)
    return {path: new for path, new in lines.items() if new != looked.blocks.get(path, [])}


def _lines(volumes: VolumesHost, looked: Looked) -> dict[str, list[str]]:
    """Return the desired lines of strongbox's block in fstab and crypttab, by file path."""
    rotational = {item.name: looked.of(item.name).rotational for item in volumes.wanted}
    return {FSTAB: files.fstab(volumes), CRYPTTAB: files.crypttab(volumes, rotational)}


def _without_new(
    volumes: VolumesHost, looked: Looked, steps: Mapping[str, list[Step]]
) -> dict[str, list[str]]:
    """Return the fstab and crypttab blocks that list a volume about to be set up, without those
    lines.

    The lines remain from a replaced disk, and match the new one too. After a reboot during the
    setup, they would open and mount a volume that may still be formatted again.
    """
    new_sources = {
        source
        for item in volumes.wanted
        if item.is_luks and plan.is_first_setup(steps[item.name])
        for source in (item.mapping, f"/dev/mapper/{item.mapping}")
    }
    filtered = {
        path: [line for line in lines if line.split(" ")[0] not in new_sources]
        for path, lines in looked.blocks.items()
    }
    return {path: lines for path, lines in filtered.items() if lines != looked.blocks[path]}


def _do(volumes: VolumesHost, item: Wanted, seen: Seen, steps: list[Step]) -> Commands:
    key: str | None = None  # of a volume that is formatted in this run, base64
    device = item.settings.device
    new_label = plan.new_label(item.name)
    for step in steps:
        match step.action:
            case Action.REPAIR:
                yield _script("repair", device, item.uuid)
            case Action.PIN:
                volume = next(keys for keys in volumes.volumes if keys.volume == item.name)
                yield key_command(volume, volumes, Life.authenticate)
            case Action.CLOSE:
                yield _script("close", device, item.uuid, new_label, item.mapping)
            case Action.FORMAT:
                key, token = _new_key(volumes, item)
                low, high = item.settings.min_gib * plan.GIB, item.settings.max_gib * plan.GIB
                yield _script(
                    "format", _WHY[step.why], device, item.uuid, new_label, item.mapping,
                    seen.serial, str(round(low)), str(round(high)),
                    stdin=f"{key}\n{token.to_json()}",
                )  # fmt: skip
            case Action.OPEN:
                key = key or _key(volumes, item, step.token)
                flags = plan.flags(item.settings, seen.rotational)
                options = [_OPEN_OPTIONS[flag] for flag in flags]
                yield _script("open", device, item.uuid, item.mapping, *options, stdin=key)
            case Action.MAKE_FILESYSTEM:
                luks = (new_label, item.mapping, item.settings.filesystem, "-")
                ebs = ("-", "-", item.settings.filesystem, item.uuid)
                yield _script("mkfs", device, item.uuid, *(luks if item.is_luks else ebs))
            case Action.MOUNT | Action.REMOUNT:
                source = f"/dev/mapper/{item.mapping}" if item.is_luks else device
                yield _script("mount", item.name, source, item.mount, item.settings.filesystem)
            case Action.FINISH:
                kind = item.settings.filesystem
                yield _script("finish", device, item.uuid, item.label, item.mapping, kind)


def _new_key(volumes: VolumesHost, item: Wanted) -> tuple[str, Token]:
    try:
        key, wrapped = volumes.custody().new_key(volumes.context(item.name))
    except CustodyError as error:
        raise refuse(
            f"volume {item.name!r}: its machine key could not be created: {error}"
        ) from None
    return key_line(key), Token(0, 1, wrapped)


def _key(volumes: VolumesHost, item: Wanted, token: Token | None) -> str:
    assert token is not None and token.wrapped is not None
    try:
        key = volumes.custody().unwrap(token.wrapped, volumes.context(item.name))
    except CustodyError as error:
        raise refuse(f"volume {item.name!r} stays closed: {error}") from None
    return key_line(key)


def _block(path: str, lines: list[str]) -> StringCommand:
    return _script("block", path, str(len(lines)), stdin="\n".join(lines))


def _script(name: str, *arguments: str, stdin: str = "") -> StringCommand:
    """Return the command for a step of the host program. Pass secrets only as *stdin*, which no
    process list or output shows.
    """
    return StringCommand(Script(name, arguments).command, _stdin=stdin)
