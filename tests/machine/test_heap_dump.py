"""The heap dump script, with gdb and a real JVM."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from strongbox.roles.hardening import heap_dump_destination
from tests.support.execution.speed import JAVA

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
_PROGRAM = """
public class Service {
    static String kept = "canary-".repeat(3);

    public static void main(String[] arguments) throws Exception {
        System.gc();
        do {
            System.out.println("serving");
        } while (System.in.read() >= 0);
    }
}
"""


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    """A JVM with a heap of 1 GiB, of which it uses little."""
    source = tmp_path_factory.mktemp("service") / "Service.java"
    source.write_text(_PROGRAM)
    # In the same JVM, the compiler's classes would prolong the extraction.
    subprocess.run([*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", source], check=True)
    options = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:TieredStopAtLevel=1"]
    with subprocess.Popen(
        ["java", *options, "-cp", source.parent, "Service"],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0,
    ) as process:  # fmt: skip
        assert process.stdout.readline() == b"serving\n"
        yield process
        process.kill()


def _dump(service, folder, java="java", edit=lambda script: script):
    script = heap_dump_destination.SCRIPT.replace(
        "/etc/systemd/system/strongbox-heap-dump", str(folder / "remover")
    )
    root = folder / "kafka"
    root.mkdir()
    systemctl = f'systemctl() {{ [ "$1" != show ] || echo {service.pid}; }}'
    arguments = ["kafka", root, root / "dump/kafka.hprof", "60", java, "false", "false"]
    arguments.append(heap_dump_destination.COPY_PROGRAM)
    result = subprocess.run(
        ["sh", "-c", f"{systemctl}\n{edit(script)}", "heap-dump", *arguments],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    service.stdin.write(b"?")
    assert service.stdout.readline() == b"serving\n"
    return result


def _shorten_extraction_limit(script):
    return script.replace('"${minutes}m" sh', "3 sh")


def _measure_page_tables_kib(service):
    return int(re.search(r"VmPTE:\s+(\d+)", Path(f"/proc/{service.pid}/status").read_text())[1])


def test_heap_is_dumped_without_mapping_unused_memory(service, tmp_path):
    before = _measure_page_tables_kib(service)
    result = _dump(service, tmp_path)
    assert result.returncode == 0, result.stderr
    (dump,) = (tmp_path / "kafka/dump").iterdir()
    content = dump.read_bytes()
    assert content.startswith(b"JAVA PROFILE") and b"canary-canary-canary-" in content
    assert _measure_page_tables_kib(service) - before < 256, "1 GiB would take 2048"


def test_extraction_that_does_not_end_is_stopped_and_leaves_nothing(service, tmp_path):
    java = tmp_path / "java"
    java.write_text('#!/bin/sh\n[ "$1" != -m ] || exec sleep 600\necho jdk.hotspot.agent@17\n')
    java.chmod(0o755)
    result = _dump(service, tmp_path, java, _shorten_extraction_limit)
    assert result.returncode == 1 and "raise hardening_heap_dump_minutes" in result.stderr
    assert not (tmp_path / "kafka/dump").exists()


def test_extraction_goes_on_while_it_writes_and_the_lifetime_begins_after_it(service, tmp_path):
    java = tmp_path / "java"
    write = 'for _ in $(seq 25); do sleep .2; echo >>"$6"; done'
    java.write_text(f'#!/bin/sh\n[ "$1" != -m ] || {write}\necho jdk.hotspot.agent@17\n')
    java.chmod(0o755)
    result = _dump(service, tmp_path, java, _shorten_extraction_limit)
    assert result.returncode == 0, result.stderr
    expires = int(re.search(r"-ge (\d+)", (tmp_path / "remover.service").read_text())[1])
    assert expires >= int((tmp_path / "kafka/dump/kafka.hprof").stat().st_mtime) + 3600
