"""Retired from `strongbox.roles.evidence.model`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from strongbox.compat.retired.evidence_mappings import convert_inspection
from strongbox.compat.retired.released_calls import initialize
from strongbox.compat.retired.withdrawn import WithdrawnError
from strongbox.compat_support.former_argument_names import accepts_former_args
from strongbox.roles.evidence.model import ExpectedHost


@dataclass(frozen=True)
class Talk:
    name: str
    port: int
    authority: str
    frames: tuple[bytes, ...]


_OPTIONAL_FIELDS = (
    "issuers", "renew_fraction", "guard", "ports", "sysctls", "texts", "role_checks", "broker",
    "weaker",
)  # fmt: skip


def _kernel_settings_error() -> WithdrawnError:
    return WithdrawnError(
        "Declared.sysctls (with the file contents in Declared.texts)",
        "the hardening role's checks no longer read it",
        "roles.hardening.plan.get_desired_sysctls",
    )


class RetiredExpectedHost:
    @accepts_former_args(questions="role_checks", further="other_services")
    def __init__(self, *given: Any, **named: Any) -> None:
        named |= zip(_OPTIONAL_FIELDS, given[13:], strict=False)
        if named.pop("sysctls", None) or named.pop("texts", None):
            raise _kernel_settings_error()  # a check would pass without having compared them
        initialize(ExpectedHost, self, *given[:13], **named)

    @property
    def sysctls(self) -> Mapping[str, str]:
        raise _kernel_settings_error()


class RetiredHostInspection:
    _convert_mappings = convert_inspection
