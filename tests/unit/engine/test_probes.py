"""Probes, run on the local machine through the same code path as in a deploy."""

import ast
import json
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from pyinfra.api import Config, Inventory, State
from pyinfra.api.exceptions import OperationError
from pyinfra.context import ctx_config, ctx_host, ctx_inventory, ctx_state

import strongbox
from strongbox.engine.bundler import bundle_program
from strongbox.engine.call_format import HostCallError
from strongbox.engine.fact_cache import (
    add_to_next_prefetch,
    cached_probe_results,
    clear_fact_cache,
    get_cached_or_query,
    get_prefetched,
    make_probe_query,
    prefetch_calls,
    query_uncached,
    register_prefetch_queries,
)
from strongbox.engine.host.probe_helpers import is_port_listening
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host.text_file_probes import probe_properties_file
from strongbox.engine.host_calls import host_call
from strongbox.engine.probes import ProbeFact
from strongbox.roles.hardening.host.kernel_probe import (
    KernelState,
    probe_kernel_state,
    probe_systemd_config,
)
from strongbox.roles.hardening.host.permissions_probe import find_wrong_permission_files
from tests.support.engine.fact_cache import question as in_shell

PACKAGE = Path(strongbox.__file__).parent
PROGRAMS = sorted(path for path in PACKAGE.rglob("host/*.py") if not path.name.startswith("_"))
KEY = "vm.max_map_count"
KERNEL = make_probe_query(probe_kernel_state, [KEY], [], on_new_host=KernelState({KEY: "?"}))
LOOSE = make_probe_query(
    find_wrong_permission_files, [["/etc/passwd", "-perm", "/222"]], on_new_host=[]
)
BROKEN = make_probe_query(
    probe_kernel_state, ["net.ipv4.route.flush"], [], on_new_host=KernelState({})
)
SHELL = in_shell("echo from a shell")


@pytest.fixture
def here():
    """Yield pyinfra's state in the planning stage, with the local machine as the current host."""
    inventory, config = Inventory((["@local"], {})), Config()
    state = State(inventory, config)
    of = inventory.get_host("@local")
    with (
        ctx_state.use(state), ctx_inventory.use(inventory), ctx_config.use(config),
        ctx_host.use(of),
    ):  # fmt: skip
        yield state


def test_probe_returns_the_same_result_as_a_direct_call(here):
    seen = query_uncached(KERNEL, "@local")
    assert isinstance(seen, KernelState)
    assert seen.sysctl == probe_kernel_state([KEY], []).sysctl
    assert query_uncached(LOOSE, "@local") == ["/etc/passwd"]


def test_probe_arguments_may_exceed_the_128_kib_command_line_limit(here):
    """Linux limits an argument to 128 KiB, and sudo receives the whole command as one argument."""
    asked = make_probe_query(
        probe_properties_file, "/none", ["x" * 200_000], on_new_host={"no": "answer"}
    )
    assert query_uncached(asked, "@local") == {}


def test_prefetched_probes_run_in_one_python_process(here, monkeypatch):
    connects = type(here.inventory.get_host("@local").connector)
    ran, run = [], connects.run_shell_command

    def recorded(connector, command, **arguments):
        ran.append(str(command))
        return run(connector, command, **arguments)

    monkeypatch.setattr(connects, "run_shell_command", recorded)
    register_prefetch_queries(SHELL, KERNEL, BROKEN, LOOSE)
    assert (get_cached_or_query(LOOSE), get_cached_or_query(SHELL)) == (
        ["/etc/passwd"],
        ["from a shell"],
    )
    assert get_cached_or_query(KERNEL).sysctl == probe_kernel_state([KEY], []).sysctl
    assert (
        cached_probe_results(find_wrong_permission_files),
        cached_probe_results(probe_systemd_config),
    ) == ([["/etc/passwd"]], [])
    (command,) = ran
    assert command.count("python3 -I") == 1


def test_prefetched_calls_keep_their_results_although_one_fails(here):
    kernel, broken = (
        host_call(probe_kernel_state, [key], []) for key in (KEY, "net.ipv4.route.flush")
    )
    here.inventory.get_host("@local").data._sudo = False
    add_to_next_prefetch(LOOSE)
    prefetch_calls("@local", broken, kernel)
    assert get_prefetched(kernel, "@local").sysctl == probe_kernel_state([KEY], []).sysctl
    assert get_prefetched(broken, "@local") is None
    assert cached_probe_results(find_wrong_permission_files) == [["/etc/passwd"]]
    here.is_executing = True
    clear_fact_cache()
    assert get_prefetched(kernel, "@local") is None


def test_prefetch_that_reaches_its_time_limit_raises(here):
    here.inventory.get_host("@local").data._sudo = False
    with pytest.raises(OperationError, match="no result within the time limit of 1 s"):
        prefetch_calls("@local", host_call(run_shell, "sleep 5", "").within(1))


def test_added_probe_joins_a_single_registered_one(here):
    register_prefetch_queries(KERNEL)
    add_to_next_prefetch(LOOSE)
    get_cached_or_query(KERNEL)
    assert cached_probe_results(find_wrong_permission_files) == [["/etc/passwd"]]


def test_failing_probe_raises_with_the_host_and_the_cause(here):
    why = r"@local: .*kernel_state failed: PermissionError: .* denied: '/proc/sys/net/ipv4"
    with pytest.raises(OperationError, match=why):
        query_uncached(BROKEN, "@local")


@pytest.mark.parametrize(
    ("python", "there", "executing", "message"),
    [
        ("", False, False, KernelState({KEY: "?"})),
        ("minimal", False, False, KernelState({KEY: "?"})),  # a Python without the json module
        (
            "",
            False,
            True,
            "python3 is not installed on the host: run `strongbox run site` to install it",
        ),
        ("", True, False, None),
        ("fails", False, False, None),  # a failure of unknown cause gets no default result
    ],
)
def test_default_result_for_a_host_without_python_is_used_only_while_planning(
    here, tmp_path, monkeypatch, python, there, executing, message
):
    tools, software = tmp_path / "tools", tmp_path / "software"
    tools.mkdir()
    for name in ("sh", "timeout", "uname"):
        (tools / name).symlink_to(f"/bin/{name}")
    if python:
        works = "*json*) exit 0 ;;" if python == "fails" else ""
        script = f'#!/bin/sh\ncase "$*" in *stdin*) exit 1 ;; {works} esac; exit 1\n'
        (tools / "python3").write_text(script)
        (tools / "python3").chmod(0o755)
    if there:
        software.mkdir()
    here.is_executing = executing
    fact = ProbeFact()
    command = fact.command(KERNEL.arguments["asked"]).get_raw_value()
    done = subprocess.run(
        ["/bin/sh", "-c", command.replace("/opt/strongbox", str(software))],
        env={"PATH": str(tools)}, input="x" * 10**6, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert ("install it, then run again" in done.stderr) == there
    assert (done.returncode == 0) == (message is not None)
    found = fact.process(done.stdout.splitlines()) if done.returncode == 0 else None
    assert (str(found) if isinstance(found, HostCallError) else found) == message


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ('{"answer": {"sysctl": 5}}', "unexpected output from the host: sysctl: Input should be "),
        ('{"problem": "OSError: away"}', "OSError: away"),
        ("Welcome to kafka1", "unexpected output from the host: Welcome to kafka1: Invalid JSON"),
        ("{}", "unexpected output from the host: "),
    ],
)
def test_malformed_probe_output_gives_an_error_with_the_reason(line, why):
    assert str(KERNEL.arguments["asked"].parse_result(line)).startswith(why)


def load(*paths):
    """Load the programs as a host does, each in its own namespace. Return the exit status."""
    sent = json.dumps({str(path): bundle_program(path) for path in paths}) + "\n[]\n"
    dispatcher = bundle_program(PACKAGE / "engine/host/probe_dispatcher.py")
    words = [sys.executable, "-I", "-S", "-c", dispatcher]
    return subprocess.run(words, input=sent, text=True, check=False).returncode


@pytest.fixture(scope="module")
def all_programs_load():
    """If they do not, each test loads its own program, so that only the faulty ones fail."""
    return load(*PROGRAMS) == 0


@pytest.mark.parametrize("path", PROGRAMS, ids=lambda path: str(path.relative_to(PACKAGE)))
def test_probe_programs_parse_as_python_3_9_and_load_without_site_packages(path, all_programs_load):
    ast.parse(bundle_program(path), feature_version=(3, 9))
    assert all_programs_load or load(path) == 0


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_listening_port_is_found_among_others_but_a_connection_is_not(family):
    address = ("127.0.0.1" if family is socket.AF_INET else "::1", 0)
    with ExitStack() as held:
        servers = [
            held.enter_context(socket.create_server(address, family=family)) for _ in range(50)
        ]
        client = held.enter_context(socket.create_connection(servers[0].getsockname()[:2]))
        assert all(is_port_listening(it.getsockname()[1]) for it in servers)
        if family is socket.AF_INET:  # an IPv6 connection may have the port of an IPv4 listener
            assert not is_port_listening(client.getsockname()[1])
