"""Runs Python code that needs pyinfra's CLI, which monkey-patches the standard library.

One process imports all modules of strongbox, and forks for each piece of code. So each
starts from the same state.
"""

import atexit
import json
import subprocess
import sys
from functools import cache
from pathlib import Path

_PROJECT = Path(__file__).parents[3]
_SERVER = """
import pyinfra_cli
import io, json, os, sys, traceback
from importlib import import_module
from pathlib import Path

for path in sorted(Path("strongbox").rglob("[!_]*.py")):
    if {"new", "templates"}.isdisjoint(path.parts):
        import_module(".".join(path.with_suffix("").parts))

for request in sys.stdin:
    code, stdin, *sys.argv[1:] = json.loads(request)
    if not (child := os.fork()):
        try:
            sys.stdin = io.StringIO(stdin)
            exec(code, {"__name__": "__main__"})
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    print(f"\\0{os.waitpid(child, 0)[1]}")
"""


def run_preloaded(code, *arguments, stdin=""):
    """Run code as ``python -W error -c`` does, and return its stdout and stderr together.

    The code runs in the project's folder with an empty environment. It must raise no exception,
    not even `SystemExit`.
    """
    server, output = _start_server(), ""
    try:
        print(json.dumps([code, stdin, *map(str, arguments)]), file=server.stdin, flush=True)
        for line in server.stdout:
            text, is_last, status = line.partition("\0")
            output += text
            if is_last:
                break
        else:
            raise EOFError(output)
    except BaseException:
        _start_server.cache_clear()  # the next caller must not get the rest of this output
        raise
    assert int(status) == 0, output
    return output


@cache
def _start_server():
    server = subprocess.Popen(
        [sys.executable, "-u", "-W", "error", "-c", _SERVER], cwd=_PROJECT, env={}, text=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    )  # fmt: skip
    atexit.register(_stop, server)
    return server


def _stop(server):
    server.kill()
    server.wait()
