"""Gives an entry point, in another project's run, what config.py and `begin_deploy` give a cluster.

Only the current host is locked, and the project's own operations stay as they are.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, ParamSpec

import pyinfra
from gevent.lock import BoundedSemaphore
from pyinfra import host, inventory, logger, state
from pyinfra.api import deploy
from pyinfra.api.arguments_typed import PyinfraOperation
from pyinfra.api.operation import operation
from pyinfra.connectors.local import LocalConnector
from pyinfra.connectors.ssh import SSHConnector
from pyinfra.connectors.sshuserclient.client import get_ssh_config
from pyinfra.context import ctx_host

from strongbox.engine import host_enrollment, host_identity, pyinfra_patches
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_distro, host_error, is_host_lock_lost, require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import SessionError, get_run_options
from strongbox.engine.run_session import lock_single_host, relock_after_reboot, report_downgrade
from strongbox.engine.run_state import RunOptions, get_connection_state, get_run_state
from strongbox.engine.ssh.known_hosts import load_known_hosts
from strongbox.entry_points.host.service_probe import has_python
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.secret_files import keep_secrets_out_of_git
from strongbox.pki import ca_passphrase
from strongbox.runtime import confirmation_prompt
from strongbox.runtime.approval_token import print_token_or_require_approval
from strongbox.runtime.command_form import follow_command_line
from strongbox.runtime.empty_options import refuse_empty_options
from strongbox.runtime.host_selection import match_hosts, validate_selection
from strongbox.runtime.process_secrets import disable_core_dumps

P = ParamSpec("P")
_GIT_LOCK = BoundedSemaphore()
# pyinfra has a deploy's data at hand while it plans or executes the deploy's operations.
_MARKER = "_strongbox_entry_point"
_BY_APPLYING = "apply a role, without check_only, with {}"
# The roles run as root and stop at the first failure, whatever the project's defaults are.
_FIXED_ARGUMENTS = {
    "_sudo_user": "", "_use_sudo_login": False, "_su_user": "", "_su_password": "", "_doas": False,
    "_dzdo": False, "_get_pty": False, "_shell_executable": "sh", "_chdir": "", "_stdin": "",
    "_success_exit_codes": [0], "_ignore_errors": False, "_continue_on_error": False, "_retries": 0,
    "_run_once": False,
}  # fmt: skip


def entry_point(name: str) -> Callable[[Callable[P, None]], PyinfraOperation[P]]:
    """Return pyinfra's ``@deploy`` for a function that calls `begin_role`."""
    return deploy(name, data_defaults={_MARKER: True})


def begin_role(read_only: bool = False, is_essential: bool = False) -> None:
    """Check the run's options and the current host's SSH key, test sudo, and lock the host.

    :param read_only: take no lock, as in a dry run.
    :param is_essential: the role unlocks or renews, which an older strongbox may do unapproved.
    """
    once_per_run("options", _read_run_options)
    target: Any = inventory.get_host(host.name)
    is_local = isinstance(target.connector, LocalConnector)
    target.current_deploy_kwargs.update(
        _FIXED_ARGUMENTS, _sudo=not is_local or target.data.get("_sudo", True)
    )
    exclusive = not (read_only or get_run_options().dry)
    _prepare_pin(target, _BY_APPLYING if read_only else host_identity.BY_REPEATING)
    once_per_run(f"session of {host.name}, {exclusive}", lambda: _open_session(target, exclusive))
    report_downgrade([target], is_change=not (read_only or is_essential))
    if not read_only:
        plan_and_recheck("Lock", lambda: _keep_lock(target))
        host_enrollment.plan_enrollment()


def protect_secret_files(cluster: Cluster, only_warn: bool) -> None:
    """Keep the secret files that the current host's data names out of Git."""
    with _GIT_LOCK:  # hosts are planned in parallel, and would each add the same rule
        keep_secrets_out_of_git(cluster, [inventory.get_host(host.name)], only_warn)


def _read_run_options() -> None:
    if get_run_state().cluster is not None:
        raise SessionError(
            "this inventory declares a whole cluster, whose roles `strongbox run site` applies: "
            "use the entry points in a project without strongbox's config.py or Kafka's groups"
        )
    disable_core_dumps()
    pyinfra_patches.replace_interrupt_handler()  # if strongbox was imported before pyinfra set it
    ca_passphrase.pop_passphrase_from_environ(ca_passphrase.DEFAULT_VARIABLE)
    pyinfra_patches.silence_duplicate_tracebacks()
    if pyinfra.is_cli:
        confirmation_prompt._replace_pyinfra_prompts()
    options = _parse_command_line()
    follow_command_line(options)
    for option, reason in (
        ("no_wait", "it exits with 0 even when every host failed"),
        ("serial", "the roles rely on pyinfra's order; give your own operations _serial=True"),
    ):
        if options.get(option):
            raise SessionError(
                f"--{option.replace('_', '-')} cannot be used here: {reason}; leave it out"
            )
    validate_selection(inventory, options)
    if "skip_hosts" in inventory.get_override_data():  # type: ignore[no-untyped-call]
        raise SessionError("skip_hosts is for a whole cluster's deploys: use --exclude here")
    refuse_empty_options(inventory)
    get_run_state().options = RunOptions(
        dry=bool(options.get("dry")),
        json=bool(options.get("json_output")),
        yes=bool(options.get("yes")),
    )
    if pyinfra.is_cli:
        # Also with -y, to find destructive changes in time.
        pyinfra_patches.always_plan(host.state, lambda: _is_in_entry_point(host))
        pyinfra_patches.call_after_plan(print_token_or_require_approval)


def _is_in_entry_point(target: Any) -> bool:
    return _MARKER in target.get_deploy_data()


def _parse_command_line() -> dict[str, Any]:
    if not pyinfra.is_cli:
        return {}
    from pyinfra_cli.cli import cli

    # click's own context belongs to the main greenlet.
    return dict(cli.make_context("pyinfra", sys.argv[1:], resilient_parsing=True).params)


def list_excluded_hosts() -> set[str]:
    return match_hosts(inventory, _parse_command_line().get("exclude") or ())


def connect_to_peer(peer: Any) -> None:
    """Connect to a host that is only read, and that may be outside ``--limit``."""
    _require_strict_checking(peer)  # first, or pyinfra would add its key to known_hosts
    _check_jump_hosts(peer)
    _prepare_pin(peer, host_identity.BY_REPEATING)
    peer.connect(reason="its keys are compared", show_errors=False, raise_exceptions=True)
    with ctx_host.use(peer):
        _secure_connection(peer)
        if host_identity.is_confirmed(peer):  # its own turn may come later, or never
            lock_single_host(peer, not get_run_options().dry)


def _prepare_pin(target: Any, how_to_confirm: str) -> None:
    if problems := host_identity.prepare_pinned_hosts([target], how_to_confirm):
        if target.connected:  # pyinfra may be forwarding the agent
            target.connector.disconnect()
        raise SessionError("\n    ".join(problems))


def _secure_connection(target: Any) -> None:
    if isinstance(target.connector, SSHConnector):
        _require_known_host_key(target)
        _check_jump_hosts(target)
        get_connection_state(target).is_channel_used = lambda: _is_in_entry_point(target)


def _open_session(target: Any, exclusive: bool) -> None:
    _secure_connection(target)
    lock_single_host(target, exclusive)
    host_distro()  # refuses an unsupported one
    if not require_fact(
        get_cached_or_query(make_probe_query(has_python, on_new_host=False)), "Python"
    ):
        raise host_error("python3 is needed to inspect it: install that in an earlier run")


def _require_strict_checking(target: Any) -> None:
    from strongbox.runtime.preflight import find_lax_host_key_checking  # it imports every role

    if problems := find_lax_host_key_checking([target]):
        raise SessionError(
            f"{problems[0]}. Do so also if known_hosts has a key: pyinfra may just have added it"
        )


def _require_known_host_key(target: Any) -> None:
    """Refuse a host whose SSH key pyinfra may have accepted unchecked. It has connected already,
    but strongbox has sent nothing.
    """
    _require_strict_checking(target)
    client = target.connector.client
    if client:  # pyinfra ignores @revoked
        key = client.get_transport().get_remote_server_key()
        if where := load_known_hosts(_list_known_hosts_files(target)).find_revocation(key):
            raise host_error(
                f"{where} revokes the key that the host presents: give the host a new SSH host "
                "key, and put that into known_hosts"
            )


def _check_jump_hosts(target: Any) -> None:
    """Refuse a jump host whose key may be unchecked.

    pyinfra may have logged in there already, but strongbox has sent nothing.
    """
    if not isinstance(target.connector, SSHConnector):
        return
    data = target.connector.data
    if not (config := get_ssh_config(data["ssh_config_file"])):
        return
    route = [data["ssh_hostname"] or target.name]
    for name in route:
        options = config.lookup(name)
        if name != route[0] and options.get("stricthostkeychecking", "yes") not in ("yes", "ask"):
            raise SessionError(
                f"pyinfra accepts an unknown key of the jump host {name}: set "
                "`StrictHostKeyChecking yes` for it in the SSH configuration, and check its key. "
                "Do so also if known_hosts has one: pyinfra may just have added it"
            )
        hops = options.get("proxyjump", "none").split(",")
        route += {it.rpartition("@")[2].partition(":")[0] for it in hops} - {"none", *route}


def _list_known_hosts_files(target: Any) -> tuple[str, ...]:
    """Return the files in which a cluster's run would find a revocation of the host's key."""
    data = target.connector.data
    config = get_ssh_config(data["ssh_config_file"])
    options = config.lookup(data["ssh_hostname"] or target.name) if config else {}
    files = (
        data["ssh_known_hosts_file"],
        *options.get("userknownhostsfile", "~/.ssh/known_hosts").split(),
        *options.get("globalknownhostsfile", "/etc/ssh/ssh_known_hosts").split(),
    )
    return tuple(str(Path(file).expanduser()) for file in files if file and file != "none")


def _keep_lock(target: Any) -> None:
    """Take the lock again if one of the project's operations has reconnected, as after a reboot."""
    if not (state.is_executing and is_host_lock_lost(target)):
        return
    lock = get_connection_state(target).require_lock()
    if lock.channel.get_transport() is target.connector.client.get_transport():
        raise host_error(
            "this run's lock is gone, so another run may be active: make sure that none is, then "
            "run again"
        )
    _require_known_host_key(target)
    relock_after_reboot(target)


def plan_and_recheck(name: str, check: Callable[[], object]) -> None:
    """Call a function that may refuse the host now, before any change, and again at this point of
    the execution, when the project's earlier operations have run.
    """
    check()
    _recheck(name=name, check=check)


@operation()
def _recheck(check: Callable[[], object]) -> Commands:
    if state.is_executing:
        check()
    yield from ()


@operation()
def tell_operator(list_steps: Callable[[], Iterable[str]]) -> Commands:
    """Warn of what the operator has to do to the service, which strongbox leaves alone."""
    for line in list_steps():
        host.log(line, logger.warning)
    yield from ()
