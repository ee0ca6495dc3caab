"""Validates the inventory and the options before pyinfra connects. config.py installs it.

Third-party deploys on inventories without strongbox's groups are not checked.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import click
from pyinfra import logger
from pyinfra.api.exceptions import ConnectError, PyinfraError
from pyinfra.connectors.ssh import SSHConnector

from strongbox.engine import approval, host_enrollment, host_identity, pyinfra_patches, run_session
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.next_steps import collect_next_steps, fail_at_end
from strongbox.engine.pyinfra_patches import Function
from strongbox.engine.run_options import get_run_options
from strongbox.engine.run_state import RunOptions, get_run_state
from strongbox.engine.settings import SettingsError
from strongbox.engine.ssh import client
from strongbox.engine.ssh.connector import StrongboxConnector
from strongbox.inventory import file_reader
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.deploy_target import list_target_hosts
from strongbox.inventory.loader import cluster_from_inventory
from strongbox.inventory.secret_files import keep_secrets_out_of_git
from strongbox.inventory.service_catalog import GROUPS
from strongbox.inventory.skipped_hosts import (
    find_reasons_not_to_skip,
    format_catch_up_step,
    format_skip_advice,
)
from strongbox.inventory.stored_confirmations import describe_stored_confirmations, read_host_data
from strongbox.operator_io.interrupts import exit_on_interrupt
from strongbox.operator_io.suggested_commands import format_option, rewrite_commands
from strongbox.protocol.operator_attribution import set_operator_deploy_tag
from strongbox.roles.kafka.harmful_properties import describe_harmful_properties
from strongbox.runtime import (
    approval_token,
    deploys_on_command_line,
    run_output_lines,
    run_reporter,
)
from strongbox.runtime.command_form import follow_command_line
from strongbox.runtime.deploy_startup import (
    announce_or_refuse_skipping,
    get_declared_cluster,
    require_identity_to_unlock,
)
from strongbox.runtime.empty_options import refuse_empty_options
from strongbox.runtime.host_selection import validate_selection
from strongbox.runtime.process_secrets import (
    disable_core_dumps,
    remove_passphrase_from_env,
)
from strongbox.runtime.run_reporter import RunReporter
from strongbox.runtime.terminal import print_message
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring.connectors import plugin_problems
from strongbox.wiring.shared_role_inputs import (
    archive_problems,
    authentication_problems,
    redaction_rule_problems,
    siem_file_problems,
)

INTERRUPTED = 130
_REPORTING_CONNECT_S = 10


class PreflightError(PyinfraError):
    """The run was refused before anything was changed."""


def install_pyinfra_hooks() -> None:
    """Install strongbox's pyinfra hooks: validation before connecting, the SSH client and the
    output.

    Also disables core dumps, and makes Ctrl-C exit with 130 instead of 0, and SIGTERM with 143.
    """
    disable_core_dumps()
    StrongboxConnector.install_client()
    file_reader.patch_inventory_reader()
    pyinfra_patches.speed_up_planning()
    pyinfra_patches.silence_duplicate_tracebacks()
    if pyinfra_patches.are_connect_and_plan_wrapped():
        return
    if context := click.get_current_context(silent=True):
        follow_command_line(context.params)
    reporter = run_reporter.install_run_output()
    at_exit = ExitStack()
    exit_on_interrupt(partial(_end_interrupted_run, reporter, at_exit))
    pyinfra_patches.wrap_connect_and_plan(
        lambda connect_all: partial(_check_and_connect, reporter, at_exit, connect_all),
        lambda plan: partial(_plan_and_report, reporter, plan),
    )


def _check_and_connect(
    reporter: RunReporter | None, at_exit: ExitStack, connect_all: Function, state: Any
) -> None:
    """Validate the run, and then let pyinfra connect. It replaces pyinfra's *connect_all*."""
    if reporter:
        state.add_callback_handler(reporter)
    context = click.get_current_context()
    operations = context.params["operations"]
    context.with_resource(set_operator_deploy_tag(Path(operations[0]).name if operations else ""))
    _register_final_messages(state, context, at_exit)
    deploys = deploys_on_command_line.load_deploy_needs(operations)
    get_run_state().has_hooks = True
    has_own_deploy = any(deploy.name for deploy in deploys)
    has_own_group = not state.inventory.groups.keys().isdisjoint(GROUPS)
    if has_own_deploy or has_own_group:
        _validate_options_and_inventory(state, deploys)
        if get_run_options().is_essential:
            _leave_out_unreachable_hosts(state, reporter)
    if reporter and state.should_raise_failed_hosts:
        state.should_raise_failed_hosts = reporter.wrap_failure_prompt(
            state.should_raise_failed_hosts
        )
    try:
        connect_all(state)
    except PyinfraError:
        if not state.failed_hosts:
            raise
        raise _make_unreachable_error(state, state.failed_hosts, reporter) from None


def _register_final_messages(state: Any, context: click.Context, at_exit: ExitStack) -> None:
    """Have the run end with its next steps, and then with the errors of `fail_at_end`."""
    steps = collect_next_steps(state)
    at_exit.callback(_print_next_steps, state, steps)
    context.call_on_close(partial(_exit_for_failures, get_run_state().failures))
    context.call_on_close(at_exit.close)


def _plan_and_report(
    reporter: RunReporter | None, plan: Function, state: Any, *arguments: Any, **options: Any
) -> Any:
    """Let pyinfra plan the run, then show the plan and ask for approval. It replaces *plan*."""
    if reporter:
        reporter.start_reporting()
    try:
        can_diff, *rest = plan(state, *arguments, **options)
    except ConnectError:  # hosts outside --limit are connected only when the deploy begins
        if get_run_state().cluster is None:
            raise
        absent = get_run_options().absent
        down = [host for host in state.inventory if not (host.connected or host.name in absent)]
        raise _make_unreachable_error(state, down, reporter) from None
    except host_identity.HostIdentityError as error:
        if get_run_state().cluster is None:
            raise
        cluster, deploys = get_declared_cluster(), get_run_options().deploys
        advice = format_skip_advice(cluster, deploys, error.reasons).removeprefix(". ")
        raise PreflightError(f"{error}\n    {advice}".rstrip()) from None
    if (exit_code := get_run_state().exit_code) is not None:
        sys.exit(exit_code)
    if reporter:
        return reporter.show_plan_and_confirm(can_diff), *rest
    if get_run_state().cluster is not None:  # single roles arrange for this themselves
        approval_token.print_token_or_require_approval()
    return can_diff, *rest


def _end_interrupted_run(reporter: RunReporter | None, at_exit: ExitStack) -> None:
    if reporter:
        reporter.print_failures()
        reporter.print_outcome()
    client.kill_pending_proxies()
    at_exit.close()


def _print_next_steps(state: Any, steps: Sequence[str]) -> None:
    """Print what the operator must do after this run, if it got as far as applying changes."""
    if steps and state.is_executing:
        text = "\n    ".join(["to do next:", *steps])
        print_message(rewrite_commands(text), "yellow")


def _exit_for_failures(failures: Sequence[str]) -> None:
    """Print the errors of `fail_at_end`, and fail a run that would exit with 0."""
    failures = [*failures, *approval.describe_postponed_changes()]
    if failures:
        print_message(rewrite_commands("\n    ".join(["incomplete:", *failures])), "red")
        ending = sys.exception()
        if ending is None or (isinstance(ending, SystemExit) and not ending.code):
            sys.exit(1)


def _leave_out_unreachable_hosts(state: Any, reporter: RunReporter | None) -> None:
    """Connect, and skip the hosts that are down, if Kafka can run on the others.

    For a renewal, a host that does not prove its identity is down too.
    """
    cluster, options = get_declared_cluster(), get_run_options()
    hosts = [host for host in state.inventory if host.name not in options.absent]
    state.pool.map(lambda host: host.connect(), hosts)
    down = [host for host in hosts if not host.connected]
    unproven: dict[str, host_identity.HostIdentityError] = {}
    if all(deploy.name != "unlock" for deploy in options.deploys):
        unproven = run_session.find_unproven_hosts(
            [host for host in hosts if host.connected and not host_identity.is_confirmed(host)]
        )
    if not (down or unproven):
        return
    cluster = replace(cluster, lost=frozenset([*unproven, *(host.name for host in down)]))
    absent = cluster.excluded_down_hosts
    selected = [host for host in hosts if host.name not in absent and state.is_host_in_limit(host)]
    if not selected or find_reasons_not_to_skip(cluster, [DeployNeeds(kafka=True)], absent):
        if down:
            raise _make_unreachable_error(state, down, reporter)
        raise PreflightError(str(host_enrollment.merge_refusals([*unproven.values()])))
    run = get_run_state()
    run.cluster, run.options = cluster, replace(options, absent=absent)
    state.limit_hosts = selected
    _report_hosts_left_out(unproven, [host.name for host in down], reporter)
    fail_at_end(format_skip_advice(cluster, options.deploys, ()).removeprefix(". "))
    fail_at_end(format_catch_up_step(cluster, options.deploys, is_essential=True))


def _report_hosts_left_out(
    unproven: Mapping[str, host_identity.HostIdentityError],
    down: Sequence[str],
    reporter: RunReporter | None,
) -> None:
    for name, refusal in sorted(unproven.items()):
        if refusal.pins[name].claims_locked:
            fail_at_end(f"{name} says that it is locked, and was left out")
        else:
            fail_at_end(f"{name} was left out: {refusal.format_line(name)}")
    for name in sorted(down):
        error_lines = reporter.causes.get(name, ()) if reporter else ()
        cause = "".join(f" ({line})" for line in error_lines)
        fail_at_end(f"{name} cannot be reached{cause}, and was left out")


def _validate_options_and_inventory(state: Any, deploys: Sequence[DeployNeeds]) -> None:
    """Validate the options and the inventory, and store the declared cluster in the `RunState`.

    :raises PreflightError: if an option or the inventory is refused.
    """
    params = click.get_current_context().params
    _refuse_unusable_options(params, deploys)
    refuse_empty_options(state.inventory)
    _set_response_to_failed_hosts(state, params, deploys)
    is_essential = _is_essential_run(state.inventory, deploys)
    cluster = _load_valid_cluster(state, params, deploys, is_essential=is_essential)
    validate_selection(state.inventory, params)
    for line in describe_stored_confirmations(state.inventory):
        logger.warning(line)
    if any(deploy.archive is ArchiveNeed.FILE for deploy in deploys) and not is_essential:
        _warn_of_harmful_properties(cluster)
    is_unlock = [deploy.name for deploy in deploys] == ["unlock"]
    only_warn = _is_verification(deploys) or is_unlock or is_essential
    keep_secrets_out_of_git(cluster, state.inventory, only_warn)
    if any(deploy.removes_brokers for deploy in deploys):
        lost = _find_unreachable_leaving_hosts(state, cluster.any_host.move.off)
        cluster = replace(cluster, lost=lost)
    _store_cluster_and_options(state, cluster, params, deploys, is_essential=is_essential)
    if cluster.excluded_down_hosts:
        _deselect_skipped_hosts(state, cluster)


def _refuse_unusable_options(params: Mapping[str, Any], deploys: Sequence[DeployNeeds]) -> None:
    """Refuse the options of pyinfra, and the lists of deploys, that would not work as expected."""
    for option, reason in (
        ("no_wait", "it exits with 0 even when every host failed"),
        ("serial", "the deploys order hosts themselves and make them wait for each other"),
    ):
        if params.get(option):
            raise PreflightError(
                f"--{option.replace('_', '-')} cannot be used here: {reason}; leave it out"
            )
    _refuse_dry_as_value(params)
    operations = params["operations"]
    if deploys_on_command_line.parse_deploy_name(operations) and len(operations) > 1:
        raise PreflightError(
            f"nothing may follow {operations[0]}, a deploy given by its module name: "
            "run one deploy at a time, and pass settings with --data KEY=VALUE"
        )
    for deploy in deploys:
        if deploy.sets_exit_code and len(deploys) > 1:
            raise PreflightError(f"`{deploy.command}` sets the exit code of the run: run it alone")
        if deploy.no_dry_run and params.get("dry"):
            raise PreflightError(
                f"`{deploy.command}` {deploy.no_dry_run} and has no dry run: leave out "
                "--dry, and run it only in a lab or in staging"
            )


def _refuse_dry_as_value(params: Mapping[str, Any]) -> None:
    """Refuse a real run that was meant as a preview: an option without a value has taken --dry."""
    for name, value in params.items():
        items = value if isinstance(value, tuple) else (value,)
        if name != "operations" and {"--dry", "--dry-run"}.intersection(items):
            option = f"--{name.replace('_', '-')}"
            raise PreflightError(f"{option} has no value, as --dry is an option: give it one")


def _is_verification(deploys: Sequence[DeployNeeds]) -> bool:
    """Return whether the run reports a host that is down, instead of stopping for it."""
    return any(deploy.reports_down_hosts for deploy in deploys)


def _set_response_to_failed_hosts(
    state: Any, params: Mapping[str, Any], deploys: Sequence[DeployNeeds]
) -> None:
    # Without -y, pyinfra asks whether to continue without a failed host. A single command can, but
    # a deploy would stop at its next barrier. A verification continues, and reports the host.
    if _is_verification(deploys):
        pyinfra_patches.patch(state, "should_raise_failed_hosts", lambda _: False)
        state.config.CONNECT_TIMEOUT = min(state.config.CONNECT_TIMEOUT, _REPORTING_CONNECT_S)
    elif deploys_on_command_line.is_deploy_invocation(params["operations"]):
        pyinfra_patches.patch(state, "should_raise_failed_hosts", None)


def _is_essential_run(inventory: Any, deploys: Sequence[DeployNeeds]) -> bool:
    """Return whether the run only unlocks or renews, and so stops for fewer problems."""
    if any(deploy.has_own_steps for deploy in deploys):
        return False
    return all(
        deploy.is_essential(read_host_data(host)) for deploy in deploys for host in inventory
    )


def _load_valid_cluster(
    state: Any, params: Mapping[str, Any], deploys: Sequence[DeployNeeds], *, is_essential: bool
) -> Cluster:
    """Return the declared cluster, and take the CA passphrase out of the environment.

    :raises PreflightError: with all problems of the inventory, one on each line.
    """
    cluster, problems = None, []
    try:
        cluster = cluster_from_inventory(
            state.inventory, params["inventory"], is_essential=is_essential
        )
    except SettingsError as error:
        problems += str(error).splitlines()
    problems += find_lax_host_key_checking(state.inventory)
    is_verification = _is_verification(deploys)
    advice = host_identity.BY_UNLOCKING if is_verification else host_identity.BY_REPEATING
    pin_problems = host_identity.prepare_pinned_hosts(state.inventory, advice)
    problems += [problem for problem in pin_problems if problem not in problems]
    if cluster is None:
        raise _make_inventory_error(problems)

    if is_verification:
        if cluster.excluded_down_hosts:
            logger.warning(
                "a verification skips no host, and reports those that are down: to leave a host "
                "out, use --exclude HOST"
            )
        cluster = replace(cluster, skips_hosts=False)
    remove_passphrase_from_env(cluster)
    for line in _find_configuration_problems(cluster, params, deploys):
        if is_essential:  # it writes no configuration
            logger.warning(line)
        else:
            problems.append(line)
    problems += redaction_rule_problems(cluster)  # they also mask the log of a failed start
    problems += _find_skipped_host_problems(cluster, state, deploys)
    problems += _find_enrollment_problems(cluster, state, is_read_only=is_verification)
    for deploy in deploys:
        problems += deploy.find_problems(cluster)
    if problems:
        raise _make_inventory_error(problems)
    return cluster


def _find_configuration_problems(
    cluster: Cluster, params: Mapping[str, Any], deploys: Sequence[DeployNeeds]
) -> list[str]:
    """Return the problems of the archives, plugins, logins and SIEM files that hosts would get."""
    need = _find_archive_need(params["operations"], deploys, dry=bool(params.get("dry")))
    problems = archive_problems(cluster, need) + plugin_problems(cluster, need)
    problems += authentication_problems(cluster)
    if need is not ArchiveNeed.NOTHING:
        problems += siem_file_problems(cluster)
    return problems


def _make_inventory_error(problems: Sequence[str]) -> PreflightError:
    lines = "\n".join(f"    {problem}" for problem in problems)
    return PreflightError(f"the inventory was refused, no host was contacted:\n{lines}")


def _store_cluster_and_options(
    state: Any,
    cluster: Cluster,
    params: Mapping[str, Any],
    deploys: Sequence[DeployNeeds],
    *,
    is_essential: bool,
) -> None:
    run = get_run_state()
    run.cluster = cluster
    run.options = RunOptions(
        dry=bool(params.get("dry")),
        json=bool(params.get("json_output")),
        absent=cluster.excluded_down_hosts,
        deploys=tuple(deploys),
        after_locking=partial(announce_or_refuse_skipping, cluster),
        before_fingerprint=partial(require_identity_to_unlock, cluster),
        is_essential=is_essential,
        yes=bool(params.get("yes")),
    )
    is_deploy = deploys_on_command_line.is_deploy_invocation(params["operations"])
    has_plan = is_deploy and not any(deploy.sets_exit_code for deploy in deploys)
    if has_plan and not approval.is_unattended_essential_run():
        state.check_for_changes = True  # with -y, pyinfra would find no destructive change in time


def _deselect_skipped_hosts(state: Any, cluster: Cluster) -> None:
    state.limit_hosts = [
        host
        for host in state.inventory
        if host.name not in cluster.excluded_down_hosts and state.is_host_in_limit(host)
    ]
    if not state.limit_hosts:
        raise PreflightError("every selected host is skipped: select at least one other")


def _warn_of_harmful_properties(cluster: Cluster) -> None:
    configs = (broker.kafka.config for broker in cluster.brokers.values() if broker.kafka)
    warnings = (line for config in configs for line in describe_harmful_properties(config))
    for line in dict.fromkeys(warnings):
        logger.warning(line)


def _find_archive_need(
    operations: Sequence[str], deploys: Sequence[DeployNeeds], dry: bool
) -> ArchiveNeed:
    """Return what the run needs of the archives, which a fresh clone does not have."""
    needs = {deploy.archive for deploy in deploys} - {ArchiveNeed.NOTHING}
    if not needs or not deploys_on_command_line.is_deploy_invocation(operations):
        return ArchiveNeed.NOTHING
    return ArchiveNeed.DIGEST if dry or ArchiveNeed.FILE not in needs else ArchiveNeed.FILE


def _find_unreachable_leaving_hosts(state: Any, leaving: Sequence[str]) -> frozenset[str]:
    """Return the unreachable hosts among the brokers that are being removed (`leaving`). They can
    be removed from the cluster anyway.
    """
    unreachable = set()
    for host in map(state.inventory.get_host, leaving):
        host.connect(show_errors=False)
        if not host.connected:
            print_message(
                f"{host.name} cannot be reached: its partitions will be copied from other brokers"
            )
            unreachable.add(host.name)
    return frozenset(unreachable)


def _make_unreachable_error(
    state: Any, hosts: Iterable[Any], reporter: RunReporter | None
) -> PreflightError:
    """Return an error that names the unreachable hosts, and how to skip them if the deploy
    can.

    pyinfra's own message gives only a percentage.
    """
    names = sorted(host.name for host in hosts)
    causes = {name: reporter.causes.get(name, ()) if reporter else () for name in names}
    message = run_output_lines.format_abort_message(causes, "cannot be reached", False)
    if get_run_state().cluster is not None:
        message += format_skip_advice(get_declared_cluster(), get_run_options().deploys, names)
    return PreflightError(message)


def _find_skipped_host_problems(
    cluster: Cluster, state: Any, deploys: Sequence[DeployNeeds]
) -> list[str]:
    """Return a problem for each setting or option that skips hosts in a deploy that does not allow
    it.
    """
    problems = []
    if cluster.any_host.move.off and not all(deploy.removes_brokers for deploy in deploys):
        problems.append("move_off is for `strongbox run move-partitions` only")
    if skipped := cluster.excluded_down_hosts:
        setting = next(key for key, names in cluster.excluded_hosts_by_setting.items() if names)
        reasons = find_reasons_not_to_skip(cluster, deploys, skipped)
        problems += [f"{setting}: {reason}" for reason in reasons]
    problems += [
        f"{name} is the host that `{deploy.command}` is to work on, but --limit or --exclude "
        "leaves it out: remove that option"
        for deploy in deploys
        for name in list_target_hosts(cluster, deploy)
        if not state.is_host_in_limit(state.inventory.get_host(name))
    ]
    return problems + [
        f"`{deploy.command}` works on all hosts, so --limit and --exclude cannot be used: "
        "skip a host that is down with --data skip_hosts=HOST"
        for deploy in deploys
        if deploy.no_limit and state.limit_hosts is not None
    ]


def _find_enrollment_problems(cluster: Cluster, state: Any, is_read_only: bool) -> list[str]:
    """Return a problem if this run would not enroll a host that the command line confirms."""
    confirmed = host_identity.list_confirmed_hosts(state.inventory)
    setting = host_identity.CONFIRM_SETTING
    if confirmed and is_read_only:
        given = ",".join(host_identity.list_confirmations(state.inventory))
        fix = host_identity.BY_UNLOCKING.format(format_option(setting, given))
        return [f"{setting}: a verification pins no host: {fix}"]
    return [
        f"{setting}: {name} is skipped, so it cannot be pinned: leave it out of one of the lists"
        for name in confirmed
        if name in cluster.excluded_down_hosts
    ]


def find_lax_host_key_checking(inventory: Any) -> list[str]:
    """Return problems that name the SSH hosts without strict host key checking.

    pyinfra's default trusts the first key that it sees, and overrides ``~/.ssh/config``.
    """
    weaker: dict[str, list[str]] = {}
    for host in inventory:
        if isinstance(host.connector, SSHConnector):
            checking = host.connector.data["ssh_strict_host_key_checking"]
            if checking != "yes":
                weaker.setdefault(checking, []).append(host.name)
    return [
        f"{', '.join(sorted(names))}: ssh_strict_host_key_checking is {checking!r}, so another "
        'machine could impersonate the host: set it to "yes" in group_data/all.py, and put the '
        "host's key into known_hosts: get it with ssh-keyscan, and compare its fingerprint "
        "(ssh-keygen -lf) with the one on the host's console"
        for checking, names in weaker.items()
    ]
