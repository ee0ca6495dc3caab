"""Running key operations in memory, for several test files."""

from __future__ import annotations

import atexit
import tempfile
from functools import cache
from pathlib import Path

from strongbox.roles.volumes.keys import plan
from strongbox.roles.volumes.keys.plan import Purpose
from tests.support.disks.simulated_volume import SimulatedVolume


def in_memory() -> tempfile.TemporaryDirectory[str]:
    shm = Path("/dev/shm")
    return tempfile.TemporaryDirectory(dir=shm if shm.is_dir() else None)


def run(
    volume: SimulatedVolume,
    rotate: frozenset[Purpose] = frozenset(),
    kill: frozenset[int] = frozenset(),
) -> list[str]:
    """Do a whole run, and check that its steps are those that were planned."""
    _, seen = volume.make_executor().fetch_header_and_keys()
    goal = plan.compute_target_key_epochs(seen, rotate, kill)
    listed = [str(step) for step in plan.plan_all_key_steps(seen, goal)]
    done = [str(step) for step in volume.make_executor().run_key_steps_until_done(goal)]
    assert done == listed
    return done


@cache
def _complete_volume() -> SimulatedVolume:
    folder = in_memory()
    atexit.register(folder.cleanup)
    volume = SimulatedVolume.formatted(Path(folder.name))
    run(volume)
    return volume


def copy_complete_volume(folder: str | Path) -> SimulatedVolume:
    """Return a volume after its first run, with its key backups in *folder*."""
    return _complete_volume().copy(folder)
