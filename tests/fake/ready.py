"""A fork server for the pyinfra and strongbox commands, so that tests import them only once.

It reads one JSON request per line from stdin, runs it in a fork, and prints the exit code.
"""

import gc
import inspect
import json
import os
import sys
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path

import pyinfra_cli.main
import pyrage
from botocore import session
from pyinfra.api import arguments, connectors

import strongbox.cli
import strongbox.runtime.preflight
from strongbox import version
from strongbox.deploys import site  # noqa: F401 - preloads what most deploys import
from strongbox.engine import bundler
from strongbox.engine.settings import SettingsError
from strongbox.inventory.loader import read_cluster
from strongbox.roles.ebs import aws_client
from strongbox.runtime.process_secrets import exit_forked_process
from strongbox.services import lifecycle
from strongbox.wiring import shared_role_inputs
from tests.unit.tls_support import FastAge

ROLES = Path(strongbox.roles.__file__).parent
COMMANDS = {"pyinfra": pyinfra_cli.main.main, "strongbox": strongbox.cli.main}
# Modules that many runs import, besides those of `site`.
_PRELOADED = (
    "cli.ca_commands", "cli.certs_command", "cli.new_project", "cli.principal_revocation",
    "entry_points", "roles.evidence.deploy", "runtime.cli_host_queries", "wiring.role_checks",
    "wiring.verification_inputs",
)  # fmt: skip
_WITH_TEMPLATES = (
    "audit.files", "connect.files", "controller.files", "evidence.report", "kafka.files",
    "zookeeper.files",
)  # fmt: skip


def serve():
    """Fork for each request. Returns only in the child process, with the command's argv."""
    for line in sys.stdin:
        run = json.loads(line)
        if "AWS_EC2_METADATA_DISABLED" in run["variables"]:
            read_what_aws_offers()
        if (pid := os.fork()) == 0:
            for number, path in enumerate(run["files"]):
                os.dup2(os.open(path, os.O_WRONLY if number else os.O_RDONLY), number)
            sys.stdin = open(0, closefd=False)  # noqa: SIM115 - open until exit
            os.environ.update(run["variables"])
            os.chdir(run["cwd"])
            # Recorded hosts never change their answer, but a lab's replicas need time to catch up.
            if "STRONGBOX_LAB" not in run["variables"]:
                lifecycle.SETTLES_S = 0.0
            else:  # hosts record the version, so it must match that of runs that are not forked
                version.get_running_version.cache_clear()
            words = run["words"]
            return words
        print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), flush=True)
    sys.exit()


@cache
def read_what_aws_offers():
    """Load botocore's service models once in the parent process, as that is slow."""
    session.create_loader = cache(session.create_loader)
    for name in ("ec2", "kms", "sts"):
        session.Session().create_client(
            name, region_name="eu-central-1",
            aws_access_key_id="testing", aws_secret_access_key="testing",  # no credential lookup
        )  # fmt: skip


class Clock:
    """Replaces the ``time`` module in the AWS client: `sleep` only advances a simulated clock."""

    now = 0.0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


def main():
    try:
        COMMANDS[sys.argv[0]]()
    except SystemExit as exit:
        exit_forked_process(exit.code)
    exit_forked_process(0)


if __name__ == "__main__":
    aws_client.time = Clock()
    pyrage.passphrase = FastAge
    for module in _PRELOADED:
        import_module(f"strongbox.{module}")
    for module in _WITH_TEMPLATES:
        templates = import_module(f"strongbox.roles.{module}")._TEMPLATES
        for name in templates.list_templates(extensions=["j2"]):
            templates.get_template(name)
    # Do once the slow work that each run would repeat: pyinfra's lookups, loading an inventory and
    # the redaction rules, and bundling host programs.
    connectors.entry_points = cache(connectors.entry_points)
    arguments.all_global_arguments = cache(arguments.all_global_arguments)
    arguments.all_global_arguments()
    with suppress(SettingsError):  # the example has no custody_recipients
        read_cluster("inventories/onprem.py")
    shared_role_inputs._load_redaction_rules(None)
    for name in ("kafka/host/partition_state", "access/host/reconcile"):
        bundler.bundle_program(ROLES / f"{name}.py")
    version.get_running_version()  # runs git twice
    inspect.stack()  # indexes the files of all modules, which pyinfra needs to locate an error
    gc.freeze()  # so that each fork's garbage collector skips the inherited objects
    sys.argv = serve()
    main()
