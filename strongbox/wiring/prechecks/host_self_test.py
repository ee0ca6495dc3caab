"""Tests on a new host the programs and names that the run relies on, before a disk is formatted.

Each test uses the role's own script, template or options, so it cannot differ from the real use.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator, Mapping, Sequence

from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.file_plan import PathKind
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.operations import barrier
from strongbox.engine.path_queries import get_path_states
from strongbox.engine.run_options import get_run_options
from strongbox.roles.common.host.os_feature_trials import TRIAL_UNIT, SelfTest
from strongbox.roles.metrics import files as metrics
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.volumes import scripts
from strongbox.roles.volumes.header_digest_check import DECLARED
from strongbox.roles.volumes.host.block_device import ONLY_THIS_KEY, WITH_FILES
from strongbox.roles.volumes.host.volume_setup import FORMAT, KEY, STORE_TOKEN
from strongbox.services.java_service import UNIT_TEMPLATES, load_role_templates
from strongbox.wiring.host.self_test_runner import DEFAULT_FIX, JOURNAL_QUERY, require_self_tests
from strongbox.wiring.host_context import HostContext
from strongbox.wiring.prechecks.java_change_precheck import inspect_java_after_packages
from strongbox.wiring.prechecks.old_acls_precheck import announce_lifted_acls

#: Programs that none of our packages installs, and that a minimal image may lack.
REQUIRED = ("awk", "base64", "find", "grep", "sed", "setpriv", "sha256sum", "stdbuf", "tar")
REQUIRED_FOR_VOLUMES = ("blkid", "flock", "mount", "wipefs")
_LIMIT_S = 1800


def self_test_new_host(here: HostContext) -> None:
    """Run the self-tests on a host that is not set up yet. If one fails, no host continues.

    Call on every host once its packages are installed. A Java that came with them is inspected on
    existing hosts too, and a cluster that the host joins is asked for its ACLs.
    """
    here.get_role(MetricsHostRole).install_exporter()
    # Both paths were probed with all others, so a host that is set up costs no extra command.
    paths = (here.root, f"/etc/systemd/system/{here.node.unit}.service")
    path_states = get_path_states(paths)
    if all(path_states[path].kind is PathKind.ABSENT for path in paths):
        names = _name_resolution_self_test(here.node.common.hostname, _list_needed_names(here))
        execute_self_tests(
            name="Host: try its programs",
            trials=[*list_self_tests(here), names],
            unit=here.node.unit,
        )
    inspect_java_after_packages(here)
    announce_lifted_acls(here)
    barrier(name="wait for all hosts: new hosts are tested", label="new hosts are tried")


@operation()
def execute_self_tests(trials: Sequence[SelfTest], unit: str) -> Commands:
    """Run the self-tests on the host, and fail with a line for each that does not pass.

    + trials: the tests, none of which leaves anything on the host
    + unit: the host's service, for the test of the audit log's journal query
    """
    report_change(f"try {', '.join(item.what for item in trials)}, {JOURNAL_QUERY}")
    yield CallCommand(host_call(require_self_tests, [*trials], unit).within(_LIMIT_S))


def list_self_tests(here: HostContext) -> Iterator[SelfTest]:
    """Yield the self-tests for the features that the host is declared with."""
    volumes = () if here.volumes.settings.unencrypted else here.volumes.settings.layout.values()
    has_luks = any(item.encryption == "luks" for item in volumes)
    yield required_programs_self_test([*REQUIRED, *(REQUIRED_FOR_VOLUMES if volumes else ())])
    yield java_sandbox_self_test(here.node.unit, here.java)
    if volumes:
        yield start_guard_self_test()
    if has_luks:
        yield from (device_mapper_self_test(), cryptsetup_self_test())
    if exporter := here.get_role(MetricsHostRole).host:
        yield SelfTest(
            "node_exporter's options",
            "set metrics_archive to a current release of node_exporter",
            f"{metrics.exporter_command(exporter)} --version",
        )


def _list_needed_names(context: HostContext) -> dict[str, Sequence[str]]:
    """Return the names that the host's services connect to, each with its declared addresses.

    A skipped host may have lost its DNS record, and is left out.
    """
    cluster = context.cluster
    connections = (
        (cluster.zookeepers, [*cluster.zookeepers]),
        (cluster.controllers, [*cluster.controllers]),
        (cluster.brokers, [*cluster.brokers, *cluster.controllers, *cluster.zookeepers]),
        (cluster.connect_workers, [*cluster.connect_workers, *cluster.brokers]),
    )
    peers = {name for group, names in connections if context.node.name in group for name in names}
    nodes = (cluster.nodes[name] for name in sorted(peers - get_run_options().absent))
    return {node.common.hostname: node.common.addresses for node in nodes}


def _name_resolution_self_test(own: str, names: Mapping[str, Sequence[str]]) -> SelfTest:
    """Return the self-test that each name resolves, and not to another of the hosts.

    An address that is not declared passes, as hosts may have NAT or several networks. So does a
    loopback address for the host's `own` name, as services listen on all addresses.
    """
    owners = "".join(
        f"{shlex.quote(address)}) owner={shlex.quote(name)} ;; "
        for name, addresses in names.items()
        for address in addresses
    )
    script = f"""\
set -- {shlex.join(names)}; missing= wrong=
for name; do getent ahosts "$name" | awk '!seen[$1]++ {{print $1}}' >"$name" & done; wait
for name; do
  [ -s "$name" ] || missing="$missing $name"
  while read -r address; do
    case $address in {owners}127.* | ::1) owner={shlex.quote(own)} ;; *) owner=$name ;; esac
    [ "$owner" = "$name" ] || {{ wrong=1; echo "$name resolves to $address, which is $owner" >&2; }}
  done <"$name"
done
[ -z "$missing" ] || echo "cannot resolve$missing" >&2
[ -z "$missing$wrong" ]"""
    fix = (
        "give each name its host's address in DNS or in every host's /etc/hosts, or correct a new "
        "host's common_hostname and common_addresses"
    )
    return SelfTest("the lookup of the hosts' names", fix, script)


def required_programs_self_test(names: Sequence[str]) -> SelfTest:
    """Return the self-test that the named programs are installed."""
    script = (
        f'missing=; for name in {shlex.join(names)}; do command -v "$name" || '
        'missing="$missing $name"; done; [ -z "$missing" ] || '
        '{ echo "not installed:$missing" >&2; exit 1; }'
    )
    return SelfTest("the search for required programs", "install their packages", script)


def java_sandbox_self_test(unit: str, java: str) -> SelfTest:
    """Return the self-test that Java starts inside the service's systemd sandbox."""
    folder = f"/run/{TRIAL_UNIT}"
    template = load_role_templates(UNIT_TEMPLATES).get_template("sandbox.j2")
    service = (
        f"User={unit}\nRuntimeDirectory={TRIAL_UNIT}\n"
        f"ExecStart=/bin/sh -c 'exec {java} -Xmx32m -XX:-UsePerfData "
        "-XX:-UseBASE64Intrinsics -version'\n"
        + template.render(writable=[folder], layout={"tmp": folder})
    )
    fix = "check common_java, and allow what the message names, such as user namespaces"
    return SelfTest("Java in the service's sandbox", fix, service=service, like=unit)


def start_guard_self_test() -> SelfTest:
    """Return the self-test that the start guard, the script that keeps services off unencrypted
    disks, rejects an unencrypted folder.

    The test lists its own tmpfs as an encrypted volume, so that the script gets as far as looking
    for the block device.
    """
    text = (
        scripts.read_start_guard_script()
        .decode()
        .replace(f"declared={DECLARED}\n", "declared=declared\n")
    )
    script = (
        'mount=$(stat -c %m .); echo "luks $mount trial" >declared\n'
        f'output=$(sh -c {shlex.quote(text)} guard "$PWD" 2>&1) || :\n'
        'case $output in *"no block device was found"* | *"is not dm-crypt"*) ;;\n'
        '*) echo "${output:-it accepted an unencrypted folder}" >&2; exit 1 ;; esac'
    )
    return SelfTest("the start guard", DEFAULT_FIX, script)


def device_mapper_self_test() -> SelfTest:
    """Return the self-test that dmsetup runs the way the pre-start encryption check calls it to
    read a volume's cipher.

    That check uses a systemd scope, because it runs under the unit's device policy.
    """
    fix = "use a kernel with device-mapper; in a container, set volumes_unencrypted"
    return SelfTest("dmsetup", fix, "systemd-run --quiet --collect --scope dmsetup table")


def cryptsetup_self_test() -> SelfTest:
    """Return the self-test that formats a small file as LUKS2 with a throwaway key."""
    token = json.dumps({"type": "strongbox-trial", "keyslots": []})
    steps = (
        f'cryptsetup() {{ {shlex.join(WITH_FILES)} cryptsetup "$@"; }}',
        "head -c 64 /dev/urandom >key; truncate -s 20M disk",
        f"{shlex.join(FORMAT)} --sector-size 4096 disk <key",
        f"echo {shlex.quote(token)} | {shlex.join(STORE_TOKEN)} disk",
        f"cryptsetup open --test-passphrase {shlex.join((*ONLY_THIS_KEY, *KEY))} disk <key",
        "cryptsetup luksDump --dump-json-metadata disk",
    )
    fix = "install cryptsetup 2.4 or later, on a kernel with AES-XTS"
    return SelfTest("cryptsetup's options", fix, "\n".join(steps))
