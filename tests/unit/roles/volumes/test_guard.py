"""The start guard, run by a shell with a fake /sys and /proc."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.roles.kafka import files as kafka_files
from strongbox.roles.volumes import scripts
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.roles.volumes.host.key_check_values import compute_check_value
from strongbox.roles.zookeeper import files as zookeeper_files
from strongbox.wiring import get_host_context

EBS = "vol-0123456789abcdef0"
RECIPIENT = "age1zxra6wa6x2nncsg6kl9drcfhyucw75uz8v9e2xwh5npqps9avu2qln0hjr"
AES = "crypt aes-xts-plain64 :64:logon:cryptsetup:0-d0 0 8:16 32768"
CRYPT = "CRYPT-LUKS2-0-strongbox-main"


@dataclass
class Host:
    """A simulated host below *root*, whose file system has the device number *number*."""

    root: Path
    number: str

    @property
    def mount(self) -> Path:
        return self.root / "srv/strongbox"

    @property
    def folder(self) -> Path:
        return self.mount / "kafka/data"

    def declare(self, line: str) -> None:
        (self.root / "etc/strongbox/volumes").write_text(f"# comment\n{line}\n")

    def device(self, **files: str) -> Path:
        """The device behind the mount point, with these attributes (``dm__uuid`` is dm/uuid)."""
        device = self.root / f"sys/dev/block/{self.number}"
        for name, text in files.items():
            path = device / name.replace("__", "/")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"{text}\n")
        device.mkdir(parents=True, exist_ok=True)
        return device

    def mounted(self, number: str = "", *, over: Path | None = None) -> None:
        """Mount the volume, and simulate a tmpfs over one of its folders."""
        entries = [
            "22 1 254:0 / / rw - ext4 /dev/r rw",
            f"36 35 {number or self.number} / {self.mount} rw,noatime shared:1 - xfs /dev/x rw",
        ]
        if over:
            entries.append(f"37 36 0:99 / {over} rw shared:2 - tmpfs tmpfs rw")
        text = "".join(f"{entry}\n" for entry in entries)
        (self.root / "proc/self/mountinfo").write_text(text)

    def table(self, *lines: str, number: str = "") -> None:
        """What dmsetup prints for a device."""
        text = "".join(f"0 8192 {line}\n" for line in lines)
        (self.root / f"table-{number or self.number}").write_text(text)

    def guard(self, *folders: Path) -> subprocess.CompletedProcess[str]:
        text = scripts.read_start_guard_script().decode()
        for path in ("/etc/strongbox", "/sys/", "/proc/self"):
            text = text.replace(path, f"{self.root}{path}")
        text = text.replace('stat -c %U "$verified"', "echo root")
        text = text.replace("dmsetup table -j", "dm").replace("systemd-run", "false")
        text = f'dm() {{ cat "{self.root}/table-$1:$3"; }}\n{text}'
        text = text.replace("/dev/$node", f"{self.root}/$node").replace("os.O_DIRECT", "0")
        script = self.root / "guard"
        script.write_text(text)
        names = [str(item) for item in folders or (self.folder,)]
        return subprocess.run(["sh", script, *names], capture_output=True, text=True, check=False)

    def refusal(self, *folders: Path) -> str:
        result = self.guard(*folders)
        assert result.returncode == 1, result
        assert result.stderr.startswith("strongbox guard: ") and result.stderr.count("\n") == 1
        return result.stderr


@pytest.fixture
def host(tmp_path: Path) -> Host:
    device = os.stat(tmp_path).st_dev  # noqa: PTH116
    made = Host(tmp_path.resolve(), f"{os.major(device)}:{os.minor(device)}")
    for folder in ("etc/strongbox", "sys/class/block", "sys/dev/block", "proc/self"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "proc/self/mountinfo").write_text("22 1 254:0 / / rw - ext4 /dev/root rw\n")
    made.folder.mkdir(parents=True)
    made.declare(f"luks {made.mount} strongbox-main")
    made.table(AES)
    return made


def test_mounted_luks_volume_passes(host: Host) -> None:
    host.device(dm__uuid=CRYPT, dm__name="strongbox-main")
    host.mounted()
    assert host.guard().returncode == 0
    assert host.guard(host.mount, host.folder).returncode == 0


def test_closed_volume_is_refused_as_unencrypted(host: Host) -> None:
    assert "would be unencrypted: strongbox-main is closed" in host.refusal()


def test_open_but_unmounted_volume_is_refused(host: Host) -> None:
    name = host.root / "sys/class/block/dm-0/dm/name"
    name.parent.mkdir(parents=True)
    name.write_text("strongbox-main\n")
    assert "strongbox-main is open but not mounted" in host.refusal()


def test_folder_outside_all_volumes_is_refused(host: Host) -> None:
    assert "is not on a declared volume" in host.refusal(host.root / "var/lib/kafka")
    assert "is not on a declared volume" in host.refusal(host.root / "srv/strongbox2/kafka")


def test_missing_volume_list_is_refused(host: Host) -> None:
    assert subprocess.run(["sh", host.root / "none"], check=False).returncode != 0
    (host.root / "etc/strongbox/volumes").unlink()
    assert "run `strongbox run site`" in host.refusal()


def test_device_without_dm_crypt_is_refused(host: Host) -> None:
    host.device(serial="disk0")
    host.mounted()
    assert "is not dm-crypt" in host.refusal()


def test_lvm_passes_only_if_all_its_devices_are_luks(host: Host) -> None:
    device = host.device(dm__uuid="LVM-x", dm__name="strongbox-main")
    (device / "slaves/dm-1/dm").mkdir(parents=True)
    (device / "slaves/dm-1/dm/uuid").write_text(f"{CRYPT}\n")
    host.mounted()
    assert host.guard().returncode == 0
    (device / "slaves/sdb").mkdir()
    assert "is not dm-crypt" in host.refusal()


@pytest.mark.parametrize(
    ("table", "is_strong"),
    [
        ([f"crypt aes-xts-plain64 {'0' * 128} 0 8:16 32768"], True),
        (["linear 250:7 0"], True),
        (["crypt cipher_null-ecb - 0 8:16 32768"], False),
        ([f"crypt capi:ecb(cipher_null)-plain {'0' * 128} 0 8:16 32768"], False),
        ([AES.replace(":64:", ":32:")], False),
        ([f"crypt aes-xts-plain64 {'0' * 64} 0 8:16 32768"], False),
        ([AES, "linear 8:16 0"], False),
        (["zero", AES], False),
        ([], False),
    ],
)
def test_active_mapping_must_use_aes_256_xts(host: Host, table: list[str], is_strong: bool) -> None:
    host.device(dm__uuid=CRYPT, dm__name="strongbox-main")
    host.mounted()
    host.table(*table)
    host.table(AES, AES, number="250:7")
    if is_strong:
        assert host.guard().returncode == 0
    else:
        assert "does not encrypt with AES-256-XTS" in host.refusal()


@pytest.fixture
def checked(host: Host) -> Host:
    """A host with a key check value. The files `plain` and `disk` are its devices."""
    host.declare(f"luks {host.mount} strongbox-main\nchecked strongbox-main id")
    host.device(dm__uuid=CRYPT, dm__name="strongbox-main", uevent="DEVNAME=plain")
    Host(host.root, "8:16").device(uevent="DEVNAME=disk")
    host.mounted()
    host.table(AES.replace("32768", "8"))
    plaintext, ciphertext = bytes(4096), os.urandom(4096)
    (host.root / "plain").write_bytes(plaintext)
    (host.root / "disk").write_bytes(os.urandom(4096) + ciphertext + os.urandom(4096))
    pins = host.root / "etc/strongbox/luks"
    pins.mkdir()
    (pins / "id.json").write_text(Pin("a1").to_json())
    (pins / "id.check").write_text(f"{compute_check_value(plaintext, ciphertext)} a1\n")
    assert host.guard().returncode == 0
    return host


@pytest.mark.parametrize(
    ("file", "content", "reason"),
    [
        ("plain", "x" * 4096, "is open with another volume key"),
        ("disk", "x" * 8192, "is open with another volume key"),
        ("disk", None, "cannot be read"),
        ("etc/strongbox/luks/id.check", None, "has no check value"),
        ("etc/strongbox/luks/id.check", "", "has no check value"),
        ("etc/strongbox/luks/id.json", None, "has no check value"),
        ("etc/strongbox/luks/id.json", Pin("b2").to_json(), "has no check value"),
    ],
    ids=["plaintext", "ciphertext", "no disk", "no record", "empty", "no pin", "retired key"],
)
def test_mapping_without_the_pinned_key_is_refused(checked: Host, file, content, reason) -> None:
    (checked.root / file).unlink()
    if content is not None:
        (checked.root / file).write_text(content)
    assert reason in checked.refusal()


def test_original_ciphertext_outside_the_mapping_does_not_authenticate_it(checked: Host) -> None:
    checked.table(AES.replace("32768", "16"))
    assert "is open with another volume key" in checked.refusal()


def test_new_key_of_a_running_reencryption_passes(checked: Host) -> None:
    (checked.root / "etc/strongbox/luks/id.json").write_text(Pin("b2", "a1").to_json())
    checked.table("linear 250:7 0")
    checked.table(AES.replace("32768", "8"), AES, number="250:7")
    assert checked.guard().returncode == 0


def test_guard_whose_child_is_terminated_exits_with_1(checked: Host, monkeypatch) -> None:
    """SuccessExitStatus=143 also applies to ExecStartPre."""
    program = checked.root / "sha256sum"
    program.write_text("#!/bin/sh\nkill -TERM $$\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(checked.root), prepend=":")
    assert checked.guard().returncode == 1


def test_other_mapping_at_the_mount_point_is_refused(host: Host) -> None:
    host.device(dm__uuid=CRYPT, dm__name="home")
    host.mounted()
    assert "a device other than /dev/mapper/strongbox-main" in host.refusal()


def test_other_file_system_over_the_folder_is_refused(host: Host) -> None:
    host.device(dm__uuid=CRYPT, dm__name="strongbox-main")
    host.mounted("250:99")
    assert "is on another file system" in host.refusal()


def unit_folders(role: str, tmp_path: Path) -> list[str]:
    """The guard's arguments in the unit of a host, which has its data on `main`."""
    archive = tmp_path / "archive.tgz"
    archive.touch()
    data = {
        "common_cluster": "canary",
        "custody_recipients": [RECIPIENT],
        "volumes_layout": {"main": {"device": "/dev/loop0", "min_gib": 1, "max_gib": 2}},
    }
    declared = {
        f"{kind}{number}": RawInventoryHost(
            (group,),
            data
            | {
                "common_hostname": f"{kind}{number}.example",
                "common_addresses": [f"10.77.0.{start + number}"],
                key: number,
                f"{kind}_archive": str(archive),
                f"{kind}_archive_sha512": "0" * 128,
            },
        )
        for kind, group, key, start in (
            ("zookeeper", "zookeepers", "zookeeper_id", 10),
            ("kafka", "brokers", "kafka_broker_id", 20),
        )
        for number in (1, 2, 3)
    }
    found = get_host_context(build_cluster(declared), f"{role}1")
    wanted = (
        kafka_files.render_broker_files(found.broker)
        if found.broker
        else zookeeper_files.render_zookeeper_files(found.zookeeper)  # type: ignore[arg-type]
    )
    (unit,) = [item for item in wanted if item.path.endswith(".service")]
    (line,) = [
        line for line in unit.content.decode().splitlines()  # type: ignore[union-attr]
        if line.startswith("ExecStartPre=+")
    ]  # fmt: skip
    return line.split()[1:]


@pytest.mark.parametrize("role", ["kafka", "zookeeper"])
def test_mount_below_a_service_folder_is_refused(role: str, host: Host, tmp_path: Path) -> None:
    names = unit_folders(role, tmp_path)
    root = f"/srv/strongbox/{role}"
    assert {root, *(f"{root}/{name}" for name in ("data", "logs", "tmp", "tls"))} <= set(names)
    folders = [Path(f"{host.root}{name}") for name in names]
    for folder in folders:
        folder.mkdir(parents=True, exist_ok=True)
    host.device(dm__uuid=CRYPT, dm__name="strongbox-main")
    host.mounted()
    assert host.guard(*folders).returncode == 0
    for below in (*folders[1:], folders[1] / "topic-0", folders[1] / "a/b"):
        host.mounted(over=below)
        refused = host.refusal(*folders)
        assert f"another file system mounted below it, on {below}: unmount that" in refused
    host.mounted(over=Path(f"{folders[0]}2/data"))
    assert host.guard(*folders).returncode == 0


def test_missing_folder_is_refused(host: Host) -> None:
    host.device(dm__uuid=CRYPT, dm__name="strongbox-main")
    host.mounted()
    assert "does not exist" in host.refusal(host.mount / "kafka/tmp")


def test_symlink_out_of_the_volume_is_refused(host: Host) -> None:
    host.device(dm__uuid=CRYPT, dm__name="strongbox-main")
    host.mounted()
    outside = host.root / "var"
    outside.mkdir()
    (host.mount / "link").symlink_to(outside)
    assert "is not on a declared volume" in host.refusal(host.mount / "link")


def test_ebs_volume_passes_only_if_mounted_verified_and_the_declared_one(host: Host) -> None:
    host.declare(f"ebs {host.mount} {EBS}")
    assert "is not mounted" in host.refusal()
    device = host.device(device__serial=EBS.replace("-", ""))
    host.mounted()
    assert "is not verified as encrypted" in host.refusal()
    verified = host.root / "etc/strongbox/ebs-verified"
    verified.write_text(f"{EBS}1 arn:aws:kms:x\n")
    assert "is not verified as encrypted" in host.refusal()
    verified.write_text(f"vol-1 arn:aws:kms:x\n{EBS} arn:aws:kms:x\n")
    assert host.guard().returncode == 0
    (device / "device/serial").write_text("vol0ffffffffffffffff\n")
    assert "is not the EBS volume" in host.refusal()
