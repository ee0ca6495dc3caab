"""Has Kafka itself read what is declared for a running broker, before any file is replaced."""

from __future__ import annotations

import base64
import re

from pyinfra.api.command import QuoteString, StringCommand
from typing_extensions import override

from strongbox.roles.common.facts import END, Fact
from strongbox.roles.common.kafka_node import PROVIDER
from strongbox.roles.common.readings import Question
from strongbox.roles.kafka.files import properties
from strongbox.roles.kafka.layout import USER, BrokerHost

_NOISE = re.compile(r"\[|log4j:|SLF4J|\s+at |\s*\.\.\. \d+ more|$")
_EXCEPTION = re.compile(r'^(Exception in thread "main" |Caused by: )?([\w.$]+(Exception|Error): )?')


class Verdict(Fact[str]):
    """Why a broker does not start with what is declared; empty when it does, or cannot be tried
    yet."""

    @override
    def command(self, node: BrokerHost) -> StringCommand:
        folder, software = node.layout.tmp, node.software
        options = " ".join(("-XX:+UseG1GC", "-Xmx64m", *node.settings.jvm_options))
        java = (
            f"{node.common.java} {options} -XX:-UsePerfData -XX:-CreateCoredumpOnCrash "
            f"-Dorg.apache.kafka.automatic.config.providers={PROVIDER}"
        )
        declared = base64.b64encode(properties(node)).decode()
        # `info` reads a configuration as a broker does, and then looks at its folders.
        script = (
            f"cd {folder} && file=$(mktemp) && echo {declared} | "
            # On a full disk it would miss what it has lost.
            'base64 -d >"$file" || { rm "$file"; exit; }; '
            f'said=$(timeout 120 {java} -cp "{software}/libs/*" '
            'kafka.tools.StorageTool info --config "$file" 2>&1); rm "$file"; '
            'case $said in *"Found log director"*) ;; *) printf "%s\\n" "$said" ;; esac'
        )
        return StringCommand(
            # The run may install either. site/java.py refuses a Java that it does not install.
            f"[ ! -d {software}/libs ] || ! command -v {node.common.java} >/dev/null ||",
            f"TMPDIR={folder} setpriv --reuid={USER} --regid={USER}",
            "--init-groups --no-new-privs --bounding-set=-all --inh-caps=-all sh -c",
            QuoteString(f"umask 077; {script}"), f"; echo; echo {END}",
        )  # fmt: skip

    def read(self, lines: list[str]) -> str:
        said = [line for line in lines if not _NOISE.match(line)]
        return " ".join(_EXCEPTION.sub("", line) for line in said[:2])


def question(node: BrokerHost) -> Question[str]:
    return Question(Verdict, {"node": node})
