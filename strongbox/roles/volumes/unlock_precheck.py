"""Finds out that the operator cannot unlock a volume, before a run asks for anything."""

from __future__ import annotations

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.custody.protocol import CustodyError, WrappedKey
from strongbox.custody.settings import CustodySettings
from strongbox.engine.run_options import get_run_options
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.operations import _get_cached_volume_plans
from strongbox.roles.volumes.plan import VolumeAction
from strongbox.roles.volumes.step_commands import RECOVERY_KEY_ADVICE


def require_age_identity(volumes: VolumesHost, settings: CustodySettings) -> None:
    """Refuse to unlock the current host's volumes without an age identity that opens them.

    No key is unwrapped, and no key service is contacted.
    """
    if keys := _list_keys_to_unwrap(volumes):
        holders = load_key_holders(volumes, settings)
        # A key that was wrapped for former recipients may open with an identity that is not listed.
        if not holders and all(map(volumes.custody().is_current, keys)):
            raise _make_error(
                "the age identity is not in custody_recipients: use that of a listed recipient"
            )


def load_key_holders(volumes: VolumesHost, settings: CustodySettings) -> tuple[str, ...]:
    """Return as whom the operator would unlock, or refuse the run if the identity is missing."""
    if settings.identity_command and get_run_options().dry:  # the command may prompt
        return volumes.custody().holders()
    try:
        return volumes.custody().opened_as()
    except CustodyError as error:
        raise _make_error(str(error)) from None


def _list_keys_to_unwrap(volumes: VolumesHost) -> list[WrappedKey]:
    plans = _get_cached_volume_plans(host.name, {host.name: volumes})
    return [
        step.token.wrapped
        for steps in plans.values()
        if isinstance(steps, list)
        for step in steps
        if step.action is VolumeAction.OPEN and step.token and step.token.wrapped
    ]


def _make_error(problem: str) -> OperationError:
    return OperationError(
        f"no volume was unlocked: {problem.removesuffix('.')}. {RECOVERY_KEY_ADVICE}"
    )
