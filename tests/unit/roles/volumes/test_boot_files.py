from __future__ import annotations

import ast
import json
import os
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.endpoint_provider import EndpointProvider
from botocore.loaders import Loader

from strongbox.custody.aws_regions import REGION, regional_kms_endpoint
from strongbox.custody.settings import CustodySettings
from strongbox.engine.file_plan import ManagedFile, PathKind, PathState
from strongbox.engine.settings import SettingsError
from strongbox.roles.volumes.boot import files, operations, unlock_key_server
from strongbox.roles.volumes.boot.files import BootUnlockConfig
from strongbox.roles.volumes.settings import VolumesSettings
from tests.support.aws.fake_kms import KEY, OTHER_KEY

DEVICES = {"main": "/dev/disk/by-id/nvme-A", "data1": "/dev/disk/by-id/nvme-B"}


def of_kms(imds: str = "", **more: Any) -> BootUnlockConfig:
    settings = {"custody_kind": "aws-kms", "custody_kms_key": KEY} | more
    custody = CustodySettings.load(settings).boot_unwrap_config(
        "payments", "kafka1.example.test", imds
    )
    assert custody is not None
    return BootUnlockConfig("payments", "kafka1.example.test", DEVICES, custody)


SERVICE = of_kms()
LISTENING = {
    **dict.fromkeys(files.OWN_PATHS, PathState(PathKind.FILE)),
    files.ENABLED: PathState(PathKind.LINK),
    files.TARGET_ENABLED: PathState(PathKind.LINK),
    files.SOCKET: PathState(PathKind.OTHER),
}


def file(path: str, of: BootUnlockConfig = SERVICE) -> ManagedFile:
    (found,) = [item for item in files.render_boot_unlock_files(of) if item.path == path]
    assert isinstance(found, ManagedFile)
    return found


def load(of: BootUnlockConfig, folder: Path) -> unlock_key_server.KeyServiceConfig:
    path = folder / "key-service.json"
    path.write_bytes(file(files.CONFIG, of).content)
    path.chmod(int(file(files.CONFIG, of).mode, 8))
    return unlock_key_server.load_config(str(path))


def test_unlock_service_loads_the_generated_config(tmp_path: Path) -> None:
    config = load(SERVICE, tmp_path)
    assert (config.cluster, config.host) == ("payments", SERVICE.host)
    assert config.volumes == {
        f"strongbox-{name}": unlock_key_server.BootVolume(name, device)
        for name, device in DEVICES.items()
    }
    assert config.custody["settings"] == {
        "kms_keys": [KEY],
        "kms_endpoints": {KEY: ["https://kms.eu-central-1.amazonaws.com"]},
        "imds_endpoint": "",
    }


def in_region(region: str) -> str:
    return KEY.replace("eu-central-1", region)


def test_custom_kms_endpoint_applies_only_to_keys_of_its_region() -> None:
    endpoint, former = "https://vpce-1.kms.eu-central-1.vpce.amazonaws.com", in_region("eu-west-1")
    of = of_kms(custody_kms_endpoint=f"{endpoint}/", custody_kms_old_keys=[OTHER_KEY, former])
    assert of.custody.settings["kms_keys"] == [KEY, OTHER_KEY, former]
    assert of.custody.settings["kms_endpoints"] == {
        KEY: [endpoint],
        OTHER_KEY: [endpoint],
        former: ["https://kms.eu-west-1.amazonaws.com"],
    }


def test_ipv6_only_host_also_gets_the_dual_stack_kms_endpoint() -> None:
    settings = of_kms("http://[fd00:ec2::254]").custody.settings
    assert settings["imds_endpoint"] == "http://[fd00:ec2::254]"
    assert settings["kms_endpoints"][KEY] == [
        "https://kms.eu-central-1.amazonaws.com",
        "https://kms.eu-central-1.api.aws",
    ]


def test_kms_endpoint_matches_boto3_in_every_region() -> None:
    loader = Loader()
    rules = loader.load_service_model("kms", "endpoint-rule-set-1")
    provider = EndpointProvider(rules, loader.load_data("partitions"))
    session = boto3.session.Session()
    regions = [
        region
        for partition in session.get_available_partitions()
        for region in session.get_available_regions("ec2", partition)
    ]
    assert {"eu-central-1", "cn-north-1", "us-gov-west-1", "eusc-de-east-1"} <= set(regions)
    for region in regions:
        assert REGION.fullmatch(region)
        for dual in (False, True):
            asked = {"Region": region, "UseDualStack": dual, "UseFIPS": False}
            assert (
                regional_kms_endpoint(region, dual_stack=dual)
                == provider.resolve_endpoint(**asked).url
            )


def test_unlock_files_are_writable_only_by_root_and_the_config_is_private() -> None:
    assert file(files.CONFIG).mode == "600"
    for item in files.render_boot_unlock_files(SERVICE):
        assert (item.owner, item.group) == ("root", "root")
        assert not int(item.mode, 8) & 0o022


def test_unlock_config_is_independent_of_volume_order() -> None:
    other = replace(SERVICE, volumes=dict(reversed(DEVICES.items())))
    assert file(files.CONFIG).content == file(files.CONFIG, other).content
    assert json.loads(file(files.CONFIG).content)


def test_unlock_program_imports_only_the_standard_library() -> None:
    tree = ast.parse(file(files.PROGRAM).content)
    modules = {
        name.split(".")[0]
        for node in ast.walk(tree)
        for name in (
            [alias.name for alias in node.names]
            if isinstance(node, ast.Import)
            else [node.module or ""]
            if isinstance(node, ast.ImportFrom)
            else []
        )
    }
    assert modules <= sys.stdlib_module_names


def directives(path: str) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for line in file(path).content.decode().splitlines():
        key, _, value = line.partition("=")
        if value or line.endswith("="):
            found.setdefault(key, []).append(value)
    return found


def test_unlock_service_unit_is_sandboxed() -> None:
    unit = directives(files.SERVICE_UNIT)
    expected = {
        "CapabilityBoundingSet": "",
        "DeviceAllow": "block-* r",
        "DevicePolicy": "closed",
        "LimitCORE": "0",
        "MemoryDenyWriteExecute": "yes",
        "MemorySwapMax": "0",
        "NoNewPrivileges": "yes",
        "PrivateTmp": "yes",
        "ProtectSystem": "strict",
        "RestrictAddressFamilies": "AF_INET AF_INET6 AF_UNIX",
        # By default both go to the socket of standard input, which carries the key.
        "StandardOutput": "journal",
        "StandardError": "journal",
    }
    assert {key: unit[key] for key in expected} == {key: [value] for key, value in expected.items()}
    assert unit["ExecStart"] == [f"/usr/bin/python3 -I {files.PROGRAM}"]


def test_unlock_socket_is_root_only_and_starts_before_cryptsetup() -> None:
    unit = directives(files.SOCKET_UNIT)
    assert unit["ListenStream"] == [files.SOCKET]
    assert unit["SocketMode"] == ["0600"]
    assert unit["DirectoryMode"] == ["0700"]
    assert unit["Accept"] == ["yes"]
    assert "cryptsetup-pre.target" in unit["Before"][0].split()
    assert unit["Wants"] == ["cryptsetup-pre.target"]


@pytest.mark.parametrize("path", [files.ENABLED, files.TARGET_ENABLED, files.SOCKET])
def test_socket_counts_as_listening_only_if_present_and_enabled(path: str) -> None:
    assert files.is_unlock_socket_listening(LISTENING)
    assert not files.is_unlock_socket_listening(LISTENING | {path: PathState(PathKind.ABSENT)})


def test_installed_paths_list_only_the_unlock_services_own_files() -> None:
    assert files.find_installed_unlock_paths(LISTENING) == list(files.OWN_PATHS)
    gone = dict.fromkeys(files.STATE_PATHS, PathState(PathKind.ABSENT))
    assert (
        files.find_installed_unlock_paths(gone | {files.TARGET_ENABLED: PathState(PathKind.LINK)})
        == []
    )


class Machine:
    """A folder that simulates a host's root, with a systemctl that only records its arguments."""

    def __init__(self, root: Path) -> None:
        self.root = root
        for path in files.OWN_PATHS:
            self.path(path).parent.mkdir(parents=True, exist_ok=True)
            self.path(path).touch()
        tools = root / "bin"
        tools.mkdir()
        (tools / "systemctl").write_text(f'#!/bin/sh\necho "$@" >>{root}/calls\n')
        (tools / "systemctl").chmod(0o755)

    def path(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def run(self, script: str, given: str = "") -> subprocess.CompletedProcess[str]:
        for folder in ("/etc/", "/run/", "/usr/local/"):
            script = re.sub(f"(?<![a-z]){folder}", f"{self.root}{folder}", script)
        path = f"{self.root}/bin:{os.defpath}"
        return subprocess.run(
            ["sh", "-c", script],
            input=given, env={"PATH": path}, capture_output=True, text=True, check=False,
        )  # fmt: skip

    @property
    def systemctl_calls(self) -> list[str]:
        file = self.root / "calls"
        return file.read_text().splitlines() if file.exists() else []


LINE = f"strongbox-main UUID=1 {files.SOCKET} luks,_netdev,nofail\n"


@pytest.mark.parametrize("crypttab", [LINE, f"# old\nswap /dev/sdb none\n{LINE}"])
def test_unlock_service_is_not_removed_while_crypttab_uses_it(
    tmp_path: Path, crypttab: str
) -> None:
    machine = Machine(tmp_path)
    machine.path("/etc/crypttab").write_text(crypttab.replace("/run/", f"{tmp_path}/run/"))
    result = machine.run(operations._REMOVE)
    assert result.returncode == 1
    assert (
        "would stay closed after a reboot, so the boot unlock service was not removed"
        in result.stderr
    )
    assert machine.systemctl_calls == []
    assert all(machine.path(path).exists() for path in files.OWN_PATHS)


@pytest.mark.parametrize("crypttab", [None, "", f"#{LINE}", "strongbox-main UUID=1 none noauto\n"])
def test_unlock_service_is_removed_when_crypttab_does_not_use_it(
    tmp_path: Path, crypttab: str | None
) -> None:
    machine = Machine(tmp_path)
    if crypttab is not None:
        machine.path("/etc/crypttab").write_text(crypttab.replace("/run/", f"{tmp_path}/run/"))
    result = machine.run(operations._REMOVE)
    assert result.returncode == 0, result.stderr
    assert not any(machine.path(path).exists() for path in files.OWN_PATHS)
    assert machine.systemctl_calls == [
        "disable --now --quiet strongbox-key.socket",
        "stop strongbox-key@*.service",
        "daemon-reload",
    ]


def test_truncated_host_credential_does_not_replace_the_sealed_one(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    creds, sealed = tmp_path / "bin/systemd-creds", machine.path(SERVICE.sealed_credential_path)
    creds.write_text('#!/bin/sh\nfor file; do :; done\ncat >"$file"\n')
    creds.chmod(0o755)
    command = operations.build_systemd_creds_seal_command(SERVICE, b"a secret")
    script, given = command.get_raw_value(), command.connector_arguments["_stdin"]
    assert machine.run(script, given).returncode == 0
    for arrived in ("", given[:4]):
        result = machine.run(script, arrived)
        assert result.returncode == 1 and "was truncated" in result.stderr
        assert sealed.read_text() == "a secret"


@pytest.mark.parametrize(
    "url",
    ["http://169.254.169.254.example.test", "https://169.254.169.254", "http://10.0.0.1", "imds"],
)
def test_invalid_imds_address_is_refused(url: str) -> None:
    with pytest.raises(SettingsError, match="volumes_unlock_imds: is not the address"):
        VolumesSettings.load({"volumes_unencrypted": True, "volumes_unlock_imds": url})
