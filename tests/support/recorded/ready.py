"""A fork server for the pyinfra and strongbox commands, so that tests import them only once.

It reads one JSON request per line from stdin, runs it in a fork, and prints the process ID and
then the exit code.
"""

import gc
import inspect
import json
import os
import shutil
import sys
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path

import pyinfra_cli.main
import pyrage
from botocore import session
from pyinfra.api import Config, arguments, connectors

import strongbox.cli
from strongbox import deploys, version
from strongbox.engine import bundler
from strongbox.engine.call_codec import get_reply_adapter
from strongbox.engine.settings import SettingsError
from strongbox.engine.ssh import config as ssh_config
from strongbox.inventory import secret_files
from strongbox.inventory.cluster import ROLES
from strongbox.inventory.loader import read_cluster
from strongbox.pki.certificate_profiles import CaName
from strongbox.roles.ebs import aws_client
from strongbox.roles.redaction import redactor_sources
from strongbox.roles.redaction.rules import redact_log_text
from strongbox.runtime.process_secrets import exit_forked_process
from strongbox.services import lifecycle
from strongbox.wiring import shared_role_inputs
from strongbox.workflows.status import observation
from tests.support.pki.tls import FastAge, make_authority

PACKAGE = Path(strongbox.__file__).parent
COMMANDS = {
    "pyinfra": pyinfra_cli.main.main,
    "strongbox": strongbox.cli.main,
    "-c": lambda: exec(sys.argv.pop(1), {"__name__": "__main__"}),
}
# Modules that runs import late, besides strongbox's own.
_PRELOADED = (
    "_strptime", "encodings.idna", "encodings.utf_8_sig", "gevent.resolver.thread",
    "gevent.threadpool", "pydantic._internal._serializers", "rich._emoji_codes",
)  # fmt: skip
# Folders and modules that an ordinary run does not import.
_NOT_PRELOADED = {
    "docs", "new", "standalone", "templates", "disable_key", "key_usage", "progress",
}  # fmt: skip
_WITH_TEMPLATES = (
    "roles.audit.files", "roles.connect.files", "roles.controller.files", "roles.kafka.files",
    "roles.metrics.files", "roles.zookeeper.files", "workflows.verify.report",
)  # fmt: skip


def serve():
    """Fork for each request. Returns only in the child process, with the command's argv."""
    for line in sys.stdin:
        run = json.loads(line)
        if "AWS_EC2_METADATA_DISABLED" in run["variables"]:
            read_what_aws_offers()
        modes = (os.O_RDONLY, os.O_WRONLY, os.O_WRONLY)
        files = [*map(os.open, run["files"], (mode | os.O_NOCTTY for mode in modes), strict=True)]
        pid = os.fork()
        for number, file in enumerate(files):
            if pid == 0:
                os.dup2(file, number)
            os.close(file)
        if pid == 0:
            sys.stdin = open(0, closefd=False)  # noqa: SIM115 - open until exit
            os.environ.update(run["variables"])
            os.chdir(run["cwd"])
            # Recorded hosts never change their answer, but a lab's replicas need time to catch up.
            if "STRONGBOX_LAB" not in run["variables"]:
                lifecycle.SETTLES_S = observation.RELOAD_S = 0
            else:  # hosts record the version, so it must match that of runs that are not forked
                version.get_running_version.cache_clear()
            words = run["words"]
            return words
        print(pid, flush=True)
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


def import_current_modules():
    """Import and yield the modules of strongbox that a run may load."""
    for path in sorted(PACKAGE.rglob("[!_]*.py")):
        parts = path.relative_to(PACKAGE).with_suffix("").parts
        if parts[0] == "deploys":  # an import would put the module in place of the function
            getattr(deploys, path.stem)
        elif _NOT_PRELOADED.isdisjoint(parts):
            yield import_module(".".join(["strongbox", *parts]))


def prepare_host_calls(module):
    """Parse a host module, and build the validators of its functions' replies."""
    bundler.list_available_names(Path(module.__file__))
    for name, function in inspect.getmembers(module, inspect.isfunction):
        if function.__module__ == module.__name__ and not name.startswith("_"):
            with suppress(Exception):  # no run calls a function whose result cannot be sent
                get_reply_adapter(function)


def load_code():
    """Import the modules, and compile the templates and validators, that runs would load."""
    for module in _PRELOADED:
        import_module(module)
    for module in import_current_modules():
        if ".host." in module.__name__:
            prepare_host_calls(module)
    for module in _WITH_TEMPLATES:
        templates = import_module(f"strongbox.{module}")._TEMPLATES
        for name in templates.list_templates(extensions=["j2"]):
            templates.get_template(name)
    for settings in ROLES:
        settings.model_rebuild()


def fill_caches():
    """Do once what is slow the first time, and each run would repeat."""
    connectors.entry_points = cache(connectors.entry_points)
    arguments.all_global_arguments = cache(arguments.all_global_arguments)
    arguments.all_global_arguments()
    Config(REQUIRE_PYINFRA_VERSION=">=3")
    with suppress(SettingsError):  # the example has no custody_recipients
        read_cluster("inventories/onprem.py")
    secret_files.list_secret_paths(Path())
    secret_files.list_shared_paths(Path())
    redact_log_text("", shared_role_inputs._load_redaction_rules(None))
    for log4j, major in ((1, 3), (2, 4)):
        redactor_sources._read_sources_and_scripts(log4j, major)
    for name in ("kafka/host/partition_state", "access/host/reconcile"):
        bundler.bundle_program(PACKAGE / f"roles/{name}.py")
    certificate = make_authority(CaName.CLUSTER)[0].certificate
    certificate.verify_directly_issued_by(certificate)
    ssh_config._read_default_algorithms(shutil.which("ssh"))
    version.get_running_version()  # runs git twice
    inspect.stack()  # indexes the files of all modules, which pyinfra needs to locate an error
    inspect.signature(len)  # compiles the patterns of Python's tokenizer


def main():
    try:
        COMMANDS[sys.argv[0]]()
    except SystemExit as exit:
        exit_forked_process(exit.code)
    exit_forked_process(0)


if __name__ == "__main__":
    aws_client.time = Clock()
    pyrage.passphrase = FastAge
    load_code()
    fill_caches()
    gc.freeze()  # so that each fork's garbage collector skips the inherited objects
    sys.argv = serve()
    main()
