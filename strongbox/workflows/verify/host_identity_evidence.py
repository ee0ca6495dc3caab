"""The checks of what a host's TPM protects: its identity, and its credential for unlocking."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import Any

from pyinfra import inventory

from strongbox.compliance.check_types import CheckResult, define_check
from strongbox.engine import sudo
from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.host.identity_files import IN_TPM
from strongbox.engine.host.sshd_probe import list_password_logins
from strongbox.engine.host.tpm_state import (
    TPM_FIXES,
    describe_tpm_fault,
    read_storage_key_digest,
    read_tpm_fault,
)
from strongbox.engine.host_calls import host_call
from strongbox.engine.host_identity import describe_copied_tpm
from strongbox.engine.operations import once_per_run
from strongbox.operator_io.text import count_with_noun
from strongbox.wiring.host_context import HostContext, get_host_context
from strongbox.workflows.readiness.gap_conditions import find_identity_place


def _is_pinned(context: HostContext) -> bool:
    return find_identity_place(context.node) is not None


def _list_sealed_pcrs(context: HostContext) -> Collection[int]:
    """Return the PCRs to which a host's keys are bound; none if it does not use its TPM."""
    pcrs = [16] if find_identity_place(context.node) == IN_TPM else []
    boot = context.boot_unlock_config
    if boot and boot.custody.by_identity and boot.sealed_by == "tpm2":
        pcrs += boot.pcrs
    return pcrs


def _read_storage_key(name: str) -> str:
    call = host_call(read_storage_key_digest)
    return once_per_run(f"storage key of {name}", lambda: call.run_on(inventory.get_host(name)))


def _read_storage_keys(context: HostContext) -> dict[str, str]:
    keys = {}
    for name in context.cluster.nodes.keys() - context.cluster_context.unavailable:
        if is_host_in_limit(name) and _list_sealed_pcrs(get_host_context(context.cluster, name)):
            with suppress(HostCallError):  # that host's own check reports it
                keys[name] = _read_storage_key(name)
    return keys


@define_check(
    "host.tpm",
    "The TPM is no copy of another host's, and no lockout, owner password or PCR 16 blocks it",
    "SC-12",
    where=_list_sealed_pcrs,
)
def _check_tpm(context: HostContext) -> CheckResult:
    call = host_call(read_tpm_fault, 16 in _list_sealed_pcrs(context))
    findings = []
    try:
        if (fault := call.run_on(inventory.get_host(context.name))) in TPM_FIXES:
            findings.append(describe_tpm_fault(fault))
        own = {context.name: _read_storage_key(context.name)}
    except HostCallError as error:
        return CheckResult(findings, "", unknown=[f"its TPM could not be read: {error.reason}"])
    keys = once_per_run("storage keys", lambda: _read_storage_keys(context)) | own
    findings += filter(None, [describe_copied_tpm(context.name, keys)])
    return CheckResult(
        findings, f"its state, and the storage keys of {count_with_noun(len(keys), 'TPM')}"
    )


@define_check(
    "host.sshd",
    "sshd on a pinned host does not accept the sudo password, which an impostor receives",
    "PCI 2.2.6",
    "CM-6",
    where=_is_pinned,
)
def _check_sshd(context: HostContext) -> CheckResult:
    host: Any = inventory.get_host(context.name)
    if not sudo.uses_password(host):
        return CheckResult([], "this verification has sent sudo no password")
    user = host.connector.client.get_transport().get_username()
    findings = [
        f"sshd lets {user} in with a password, which a copy of a root disk gets through sudo: set "
        f"`{option} no` in its configuration, and reload it"
        for option in host_call(list_password_logins, user).run_on(host)
    ]
    return CheckResult(findings, f"sshd's configuration for {user}")
