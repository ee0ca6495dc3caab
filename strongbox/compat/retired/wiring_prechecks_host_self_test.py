"""Retired from `strongbox.wiring.prechecks.host_self_test`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.compat.retired.engine_bundler import bundled_program_command
from strongbox.engine.operations import Commands, report_change
from strongbox.roles.common.host.os_feature_trials import SelfTest
from strongbox.wiring.host.self_test_runner import DEFAULT_FIX, JOURNAL_QUERY


def _program_command(name: str, *arguments: str) -> str:
    return bundled_program_command(Path(__file__).with_name(f"{name}.py"), 1800, *arguments)


@operation()
def retired_execute_self_tests(trials: Sequence[SelfTest]) -> Commands:
    report_change(f"try {', '.join(item.what for item in trials)}")
    payload = json.dumps([asdict(item) for item in trials])
    yield StringCommand(_program_command("roles_common_host_os_feature_trials"), _stdin=payload)


def journal_query_self_test(unit: str) -> SelfTest:
    script = _program_command("wiring_host_journalctl_query_check", unit)
    return SelfTest(JOURNAL_QUERY, DEFAULT_FIX, script)
