"""Tries a service's JVM options and configuration beside its running process. Runs on the host."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from strongbox.engine.host.probe_helpers import CallError, read_file_lines

_TRIAL_S = 600
_NOISE = re.compile(
    r"\[|log4j:|SLF4J|WARNING:|.* VM warning: |Error: (Could not create|A fatal exception)"
    r"|\s+at |\s*\.\.\. \d+ more|$"
)
_EXCEPTION = re.compile(r'^(Exception in thread "main" |Caused by: )?([\w.$]+(Exception|Error): )?')
# Java names the first option that it rejects.
_REJECTED_OPTION = re.compile(r"VM option '[+-]?(\w+)")
_UNSET_VARIABLES = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "CLASSPATH",
                    "RUNTIME_DIRECTORY")  # fmt: skip


@dataclass(frozen=True)
class ConfigCheck:
    """A service's declared configuration, and how to try it.

    :param java: the program and its options.
    :param software: Kafka's folder.
    :param folder: the service's folder for temporary files.
    :param main: the service's main class.
    :param source: the text of StartTrial.java.
    :param heap_mib: the heap that the service takes when it starts.
    :param classes: the folder of strongbox's classes, which are tried too if it exists.
    :param new_properties: the properties that strongbox does not know, and Kafka must.
    """

    java: tuple[str, ...]
    software: str
    folder: str
    user: str
    main: str
    heap_mib: int
    properties: bytes = field(repr=False)
    source: bytes = field(repr=False)
    classes: str = ""
    new_properties: tuple[str, ...] = ()


def find_config_error(check: ConfigCheck) -> str:
    """Return why the service would not start with its configuration and JVM options.

    It is empty if it would, or if Kafka or Java is not installed yet.

    :raises CallError: if Java comes to no result in time.
    """
    is_installed = Path(check.software, "libs").is_dir() and shutil.which(check.java[0])
    if not is_installed or not Path(check.folder).is_dir():
        return ""
    problems, java = [find_memory_shortage(check.heap_mib)], [*check.java]
    while True:
        problems.append(error := _run_trial(check, java))
        # Without the option that Java rejected, it gets to the next problem.
        rejected = _REJECTED_OPTION.search(error)
        rest = [it for it in java if not (rejected and re.match(rf"-XX:[+-]?{rejected[1]}\b", it))]
        if rest == java:
            return "; ".join(filter(None, problems))
        java = rest


def find_memory_shortage(heap_mib: int, proc: str = "/proc") -> str:
    """Return a message if the kernel would refuse to give Java its heap; else an empty string."""
    text = "\n".join(read_file_lines(f"{proc}/meminfo"))
    total_mib = sum(map(int, re.findall(r"(?m)^(?:Mem|Swap)Total: +(\d+)", text))) >> 10
    always_grants = read_file_lines(f"{proc}/sys/vm/overcommit_memory") == ["1"]
    if always_grants or heap_mib <= total_mib:
        return ""
    return f"a heap of {heap_mib} MiB is more than the host's memory, {total_mib} MiB"


def _run_trial(check: ConfigCheck, java: list[str]) -> str:
    # If memory runs out, the kernel ends the trial and not the service.
    expendable = ["sh", "-c", 'echo 1000 >/proc/self/oom_score_adj; exec "$@"', "sh"]
    as_service = [
        "setpriv", f"--reuid={check.user}", f"--regid={check.user}", "--init-groups",
        "--no-new-privs", "--bounding-set=-all", "--inh-caps=-all",
    ]  # fmt: skip
    variables = {name: value for name, value in os.environ.items() if name not in _UNSET_VARIABLES}
    # In memory, so that the trial also works on a full disk. Java takes a file of another name only
    # with --source, which needs a file that runtimes without the JDK may lack.
    with TemporaryDirectory(prefix="strongbox-trial-", dir="/run") as folder:
        (source := Path(folder, "StartTrial.java")).write_bytes(check.source)
        source.chmod(0o644)
        source.parent.chmod(0o755)
        program = [str(source), check.main, *check.new_properties]
        class_path = f"{check.software}/libs/*"
        if check.classes and Path(check.classes).is_dir():
            class_path += f":{check.classes}"
        try:
            done = subprocess.run(
                [*expendable, *as_service, *java, "-cp", class_path, *program],
                input=check.properties,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                cwd=check.folder,
                env=variables | {"TMPDIR": check.folder},
                umask=0o077,
                timeout=_TRIAL_S,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise CallError(
                f"Java did not finish trying the new configuration in {_TRIAL_S} s: check the "
                "host's load, then run again"
            ) from None
    output = done.stdout.decode(errors="replace")
    if "trial ended" in output.splitlines():
        return "; ".join(re.findall(r"(?m)^trial failed: (.{0,500})", output))
    return summarize_config_error(output) or (
        f"Java ended with status {done.returncode} and no message; the host may lack memory"
    )


def summarize_config_error(output: str) -> str:
    """Return the error with which Java ended, as one line; empty if it printed none."""
    messages = [line for line in output.splitlines() if not _NOISE.match(line)]
    return " ".join(_EXCEPTION.sub("", line) for line in messages[:2])[:500]
