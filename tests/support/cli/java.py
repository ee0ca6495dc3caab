"""One JVM for the TLS programs of tests/data, as starting it takes longer than a handshake."""

import subprocess
from contextlib import contextmanager

from tests.support.execution.java_programs import java_command


class Jvm:
    """Starts on first use, and again after a failure."""

    process = None

    @contextmanager
    def run(self, program, *arguments):
        """Yield the output of a program, and assert that it ends normally. Give absolute paths."""
        self.process = self.process or subprocess.Popen(
            java_command("ProgramRunner.java"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        try:
            print(program, *arguments, sep="\t", file=self.process.stdin, flush=True)
            yield self.process.stdout
            assert self.process.stdout.readline() == "done\n"
        except BaseException:
            self.stop()
            raise

    def stop(self):
        process, self.process = self.process, None
        if process:
            process.kill()
            process.communicate()
