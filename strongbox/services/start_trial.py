"""Builds the trial that tells whether a Java service would start with its new files. Pure.

The command and the configuration are read from the files that the host is about to get, so the
trial is the same for every service and cannot differ from its start.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from pathlib import Path

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.services.host.config_check import ConfigCheck, find_config_error
from strongbox.services.java_service import JavaServiceHost
from strongbox.services.jvm_option_validation import parse_heap_mib

_SOURCE = Path(__file__).parents[1] / "java/trial/StartTrial.java"
# The service is still running: the trial must not write its files, or take its memory. With
# --enable-preview, Java would not compile the trial.
_LEFT_OUT = re.compile(
    r"-Dlog4j|-Xlog:|-Xm[sn]|-XX:((Initial|Min)HeapSize|((Max)?New|Old)Size|\w*Error\w*File"
    r"|ReplayDataFile|LogFile|ArchiveClassesAtExit|DumpLoadedClassList)="
    r"|-XX:\+AutoCreateSharedArchive|--enable-preview"
)
_ADDED = (
    "-Xms32m", "-XX:SoftMaxHeapSize=128m", "-XX:-AlwaysPreTouch", "-XX:-UseLargePages",
    "-Xshare:auto", "-XX:TieredStopAtLevel=1", "-XX:-UseBASE64Intrinsics", "-Dlog4j2.level=OFF",
)  # fmt: skip


def build_start_trial(
    node: JavaServiceHost, files: Iterable[ManagedDirectory | ManagedFile]
) -> ConfigCheck:
    """Return the trial of a service with its declared files, which include its unit."""
    contents = {item.path: item.content for item in files if isinstance(item, ManagedFile)}
    unit = contents[f"/etc/systemd/system/{node.layout.service}.service"].decode()
    (line,) = re.findall(r"(?m)^ExecStart=(.*)", unit.replace("\\\n", " "))
    _launch, _logs, java, *words, main, configuration = (
        re.sub(r"([%$])\1", r"\1", word) for word in shlex.split(line)
    )
    class_path = next(at for at, word in enumerate(words) if word == "-cp" or word[0] == "@")
    options = [word for word in words[:class_path] if not _LEFT_OUT.match(word)]
    return ConfigCheck(
        java=(java, *options, *_ADDED),
        software=node.software,
        folder=node.layout.tmp,
        user=node.layout.service,
        main=main,
        heap_mib=parse_heap_mib(node.settings.heap),
        properties=contents[configuration],
        source=_SOURCE.read_bytes(),
        classes=node.log.directory,
        new_properties=node.new_properties,
    )


def make_start_trial_probe(
    node: JavaServiceHost, files: Iterable[ManagedDirectory | ManagedFile]
) -> HostQuery[str]:
    """Return the probe for why a service would not start with its declared files."""
    return make_probe_query(find_config_error, build_start_trial(node, files), on_new_host="")
