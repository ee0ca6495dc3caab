"""Facts and runs for the fact cache, for several test files."""

from typing import override

from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import FactProcessError
from pyinfra.api.facts import FactBase

from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.facts import lines_before_sentinel
from strongbox.engine.host.probe_dispatcher import END
from strongbox.engine.host.shell_command import ShellResult
from tests.support.hosts.call_replies import answer
from tests.support.roles.kafka.operations import NAMES, Run

ONE, TWO = NAMES[:2]


class ScriptOutput(FactBase[list[str] | None]):
    """A fact that returns the output lines of a shell script."""

    @override
    def command(self, script):
        return StringCommand(f"{script}\necho {END}")

    @override
    def process(self, output):
        if "nonsense" in output:
            raise FactProcessError("cannot be understood")
        return lines_before_sentinel(output)


def question(script):
    return HostQuery(ScriptOutput, {"script": script})


def batch_reply(*outputs):
    return [answer(ShellResult(0, output, ""))[0] for output in outputs] + [END]


TOGETHER = batch_reply(f"it is\n{END}\n", f"it was\n{END}\n")


def run(*, executing, together=TOGETHER):
    outputs = {"run_shell": "\n".join(together), "now": f"it is\n{END}", "then": f"it was\n{END}"}
    return Run(dict.fromkeys(NAMES, outputs), executing=executing)


def step(made, name, number):
    """Return a context in which the named host is executing operation `number`."""
    made.state.inventory.get_host(name).executing_op_hash = str(number)
    return made.on(name)
