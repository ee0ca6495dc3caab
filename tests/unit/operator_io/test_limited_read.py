"""No file on the operator's machine is read without a limit."""

import re
from pathlib import Path

import pytest

import strongbox
from strongbox.operator_io.limited_read import MIB, FileTooLargeError, read_file

PACKAGE = Path(strongbox.__file__).parent
# These read only files of the package or the kernel, or they run on hosts.
UNLIMITED = """
    cli/deploy_catalog
    cli/manual custody/aws_regions custody/backend_support engine/bundler engine/file_operations
    operator_io/disk_cache pki/ca_passphrase protocol/connection roles/connectors/plugins
    roles/ebs/facts roles/hardening/heap_dump_destination roles/metrics/files
    roles/metrics/monitoring_config roles/redaction/redactor_sources roles/volumes/boot/files
    roles/volumes/boot/open_at_boot roles/volumes/boot/unlock_key_server roles/volumes/locked_notice
    roles/volumes/scripts/__init__ services/broker_defaults services/kafka_config_validation
    services/start_trial version workflows/new/folder_template workflows/new/pipelines
""".split()  # noqa: SIM905


def test_file_at_the_limit_is_read_and_a_larger_one_is_refused_by_name(tmp_path):
    (file := tmp_path / "input").write_bytes(b"x" * MIB)
    assert read_file(file, MIB) == b"x" * MIB
    file.write_bytes(b"x" * (MIB + 1))
    with pytest.raises(FileTooLargeError, match=f"^{file} is larger than 1 MiB: check"):
        read_file(file, MIB)


def test_endless_device_is_refused_like_any_unreadable_file():
    with pytest.raises(OSError, match="/dev/zero") as caught:
        read_file(Path("/dev/zero"))
    assert caught.value.strerror == "it is larger than 32 MiB"


def test_no_other_module_reads_a_whole_file_without_a_limit():
    found = {
        str(path.relative_to(PACKAGE).with_suffix(""))
        for path in PACKAGE.rglob("*.py")
        if not {"host", "standalone", "_libraries"} & {*path.relative_to(PACKAGE).parts}
        and re.search(r"\.read_(bytes|text)\(", path.read_text())
    }
    assert found == {*UNLIMITED}
