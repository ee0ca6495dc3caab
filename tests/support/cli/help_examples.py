"""Every example in a `--help` runs as printed.

The first example of `strongbox --help` creates a cluster's folder. Each other help gets a copy of
it, with what `_GIVEN` and `_PREPARED` add, and its examples run there in order:

- `new` runs to its end on a terminal. The hosts' answers are simulated.
- Commands that need no host run to their end.
- Deploys and commands that query hosts pass their checks of options, settings and inventory, and
  start to connect. The connection fails.
- Commands that speak Kafka's protocol run until they would connect.

tests/fake/cli/test_help_examples.py runs these cases in a process of their own.
"""

import datetime
import hashlib
import io
import json
import re
import shlex
import shutil
import tarfile
import uuid
from pathlib import Path
from types import SimpleNamespace

import pyrage
import pytest
from click import testing
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, pkcs7

from strongbox.cli import command_reference, main
from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.custody.recovery_key_format import generate_recovery_key
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io import prompts
from strongbox.workflows.new.host_survey import SURVEY_SCRIPT
from strongbox.workflows.new.ssh_target import SshTarget
from tests.fake.conftest import PROJECT, forked_run
from tests.fake.conftest import ready as ready
from tests.support.cli.help import run
from tests.support.pki import company_ca
from tests.support.pki.tls import FastAge
from tests.support.roles.audit.events import FILE as AUDIT_LOG

HELPS = [
    *(entry.name for entry in command_reference.list_command_help()[1:]),
    *(f"strongbox run {name}" for name in list_packaged_deploys()),
]
#: Their examples exclude each other, so each gets a folder of its own.
_ALTERNATIVES = ("strongbox new", "strongbox clients issue")
_OVER_SSH = re.compile(
    r"strongbox (run|prove|drift|status|certs|access|connectors|revoke|adopt --applications"
    r"|audit(?! check \w))\b"
)
_OVER_KAFKA = re.compile(r"strongbox (adopt|messages (keys|disable)|mirror .* --lag)\b")
_OTHER_PROGRAMS = ("aws kms ", "bin/connect-mirror-maker.sh ")
_HOSTS = ("kafka1", "kafka2", "kafka3", "controller1", "zk1", "zk2", "zk3", "a", "b", "my-vm")
_ARCHIVES = ("kafka_2.13-4.4.0.tgz", "kafka_2.13-3.9.2.tgz")
_KMS_KEY = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
_BILLING, _ADMIN = "strongbox clients issue billing", "strongbox clients issue admin --operator"
_MESSAGES = {
    "messages_topics": {
        "orders": {"keys": ["vault:transit/orders"], "writers": ["orders"], "readers": ["billing"]}
    },
    "messages_vault_address": "https://127.0.0.1:1",
    "messages_vault_token_file": "/etc/billing/token",
}
#: The settings and the earlier commands that the examples of a help presuppose.
_GIVEN = {
    "ca import": ["strongbox ca request"],
    "ca policy": [{"tls_ca_key_service": {"aws_kms": "eu-central-1"}}],
    "clients forget": [_BILLING],
    "clients renew": [_BILLING],
    "custody policy": [{"custody_kind": "aws-kms", "custody_kms_key": _KMS_KEY}],
    "messages": [_MESSAGES, _ADMIN],
    "messages disable": [_MESSAGES, _ADMIN],
    "messages keys": [_MESSAGES, _ADMIN],
    "messages policy": [_MESSAGES],
    "messages settings": [_MESSAGES, _BILLING],
    "metrics": [{"metrics_port": 9100}],
    "revoke": [_BILLING, "strongbox clients renew billing"],
}


class ReachedKafkaError(Exception):
    """Raised in place of a connection to a broker."""


def _reach_kafka(*_arguments, **_options):
    raise ReachedKafkaError


def list_examples(command):
    """Return the example lines that a command's ``--help`` prints, without a cron job's prefix."""
    shown = testing.CliRunner().invoke(main, [*command.split()[1:], "--help"], terminal_width=200)
    (block,) = re.findall(r"(?m)^  Examples?\b.*:\n((?:    .*\n)+)", shown.stdout)
    lines = (re.sub(r"^.* && \.venv/bin/| +#.*", "", line).strip() for line in block.splitlines())
    return [line for line in lines if not line.startswith(_OTHER_PROGRAMS)]


def _answer_script(target, script):
    addresses = {name: f"192.0.2.{number}" for number, name in enumerate(_HOSTS, 1)}
    if script != SURVEY_SCRIPT:
        return "".join(f"resolves {name}.example.com {it}\n" for name, it in addresses.items())
    disks = [{"kname": name, "type": "disk", "size": 100 << 30} for name in ("sdb", "sdc")]
    return (
        f"name {target.name}.example.com\naddress {addresses[target.name]}\n"
        "link /dev/disk/by-id/ata-B /dev/sdb\nlink /dev/disk/by-id/ata-C /dev/sdc\n"
        f"disks\n{json.dumps({'blockdevices': disks})}\n"
    )


def _write_archives(folder):
    for name in _ARCHIVES:
        with tarfile.open(folder / name, "w:gz") as tar:
            tar.addfile(tarfile.TarInfo(f"kafka/libs/{name[:-4]}.jar"), io.BytesIO())
        digest = hashlib.sha512((folder / name).read_bytes()).hexdigest()
        (folder / f"{name}.sha512").write_text(digest)


class Shell:
    """An operator's terminal, whose home is `root`."""

    def __init__(self, root, ready, patch):
        self.root, self.ready, self.patch = root, ready, patch
        self.contact = root / "contact"
        for folder in (".ssh", ".config/fish/completions"):
            (root / folder).mkdir(parents=True, exist_ok=True)
        # An attempt to connect leaves this file, and reaches no network.
        (root / ".ssh/config").write_text(f"Host *\n ProxyCommand touch {self.contact}\n")
        patch.setenv("HOME", str(root))
        patch.chdir(root)
        patch.setattr(pyrage, "passphrase", FastAge)
        patch.setattr(testing._NamedTextIOWrapper, "isatty", lambda _: True, raising=False)
        patch.setattr(prompts, "confirm", lambda *_, **__: True)
        patch.setattr(prompts, "ask", self._answer)
        patch.setattr(SshTarget, "run_script", _answer_script)
        patch.setattr(
            "strongbox.workflows.adopt.existing_cluster.inspect_existing_cluster", _reach_kafka
        )
        patch.setattr("strongbox.cli.messages.subprocess", SimpleNamespace(run=_reach_kafka))

    def _answer(self, prompt, default=None, **_):
        if prompt.startswith("Kafka's archive"):
            return str(next(self.root / it for it in _ARCHIVES if it[11:-4] in prompt))
        return "sdb" if prompt.startswith("Disks") else default

    def type(self, line):
        if found := re.fullmatch(r"mkdir (\w+) && cd \1", line):
            Path(found[1]).mkdir()
            self.patch.chdir(found[1])
            return
        # pyinfra keeps the code of each file that this process has read, by its relative path.
        self.patch.setattr("pyinfra_cli.util.PYTHON_CODES", {})
        command, _, file = line.partition(" >")
        assert command.startswith("strongbox "), line
        if _OVER_SSH.match(command):
            self._run_until_ssh(command)
            return
        if command.startswith("strongbox schedule"):  # it must install nothing on this machine
            self.patch.setattr("strongbox.cli.schedule._SYSTEMD", self.root / "no systemd")
            assert "does not run systemd" in run(command.removeprefix("strongbox ")).output
            return
        result = run(command.removeprefix("strongbox "))
        if _OVER_KAFKA.match(command):
            assert isinstance(result.exception, ReachedKafkaError), f"{line}\n{result.output}"
            return
        # These report a result: a new cluster lacks things, and the stored report is incomplete.
        is_result = result.exit_code == 2 if " readiness" in line else "\npage: " in result.stdout
        assert result.exit_code == 0 or is_result, f"{line}\n{result.output}{result.exception!r}"
        if file:
            assert result.stdout
            Path(file).expanduser().write_text(result.stdout)

    def _run_until_ssh(self, command):
        if command.startswith("strongbox run "):  # which would start a new Python, slowly
            printed = run(f"{command.removeprefix('strongbox ')} --print-command")
            assert printed.exit_code == 0, f"{command}\n{printed.output}"
            command = printed.stdout
        self.contact.unlink(missing_ok=True)
        variables = {"HOME": str(self.root)}
        result = forked_run(self.ready, self.root, shlex.split(command), variables, cwd=Path.cwd())
        output = f"{command}\n{result.stdout}{result.stderr}"
        assert self.contact.exists() and "Traceback" not in output, output


def _declare(settings, file="group_data/all.py"):
    with Path(file).open("a") as declared:
        declared.writelines(f"{key} = {value!r}\n" for key, value in settings.items())


def _sign_requests(shell):
    shell.patch.setattr(company_ca, "NOW", datetime.datetime.now(datetime.UTC))
    company = company_ca.CompanyCa()
    for file in Path("ca-requests/payments").glob("*.csr"):
        chain = company.sign(x509.load_pem_x509_csr(file.read_bytes()))
        Path(f"{file.stem}.p7b").write_bytes(pkcs7.serialize_certificates([*chain], Encoding.DER))


def _write_request():
    key = ec.generate_private_key(ec.SECP256R1())
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=billing"))
    Path("billing.csr").write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM))


def _back_up_recovery_key(_shell):
    custody = read_cluster("inventories/payments.py").any_host.custody
    context = KeyContext("payments", "kafka1.example.com", "main", "recovery")
    KeyBackupStore(custody.records_dir, custody.create_key_wrapper()).save_recovery_key(
        context, str(uuid.uuid4()), 1, generate_recovery_key().passphrase
    )


def _export_audit_log(shell):
    shutil.copy(AUDIT_LOG, "siem-export.jsonl")
    shell.type("strongbox audit check siem-export.jsonl --save checkpoints.txt")


def _store_reports(_shell):
    report = "evidence/payments/2026-12-18T060000Z"
    shutil.copytree(PROJECT / "tests/data/released" / report, report)


def _add_inventory(name, **settings):
    def add(_shell):
        hosts = Path("inventories/payments.py").read_text()
        Path(f"inventories/{name}.py").write_text(hosts)
        shutil.copy("group_data/payments.py", f"group_data/{name}.py")
        _declare({"common_cluster": name, **settings}, f"group_data/{name}.py")

    return add


def _add_standby(shell):
    _add_inventory("standby", access_topics={}, access_acls={})(shell)
    shell.type("strongbox ca init -i inventories/standby.py")


def _use_zookeeper(shell):
    """Replace the folder with that of a cluster with ZooKeeper, and declare its controllers."""
    shell.patch.chdir(shell.root)
    shutil.rmtree("payments")
    shell.type("strongbox new payments zk1 zk2 zk3 kafka1 kafka2 kafka3 --zookeeper")
    shell.patch.chdir("payments")
    host = {"common_hostname": "controller1.example.com", "controller_id": 1001}
    _declare({"controllers": [("controller1", host | {"volumes_unencrypted": True})]},
             "inventories/payments.py")  # fmt: skip


def _add_worker(_shell):
    host = {"common_hostname": "connect1.example.com", "volumes_unencrypted": True}
    _declare({"connect": [("connect1", host)]}, "inventories/payments.py")


_add_staging = _add_inventory("staging", evidence_allow_crashes=True)
#: What writes the files that the examples of a help presuppose.
_PREPARED = {
    "audit check": _export_audit_log,
    "ca import": _sign_requests,
    "connectors": _add_worker,
    "custody recover": _back_up_recovery_key,
    "evidence": _store_reports,
    "mirror": _add_standby,
    "prove": _add_staging,
    "run connectors": _add_worker,
    "run migrate-to-kraft": _use_zookeeper,
    "run prove": _add_staging,
}


@pytest.fixture(scope="module")
def first_home(tmp_path_factory, ready):
    """A home in which the example of `strongbox --help` has run."""
    root = tmp_path_factory.mktemp("home")
    _write_archives(root)
    with pytest.MonkeyPatch.context() as patch:
        shell = Shell(root, ready, patch)
        for line in list_examples("strongbox"):
            shell.type(line)
    return root


@pytest.fixture
def shell(first_home, tmp_path, ready, monkeypatch):
    made = Shell(shutil.copytree(first_home, tmp_path / "home"), ready, monkeypatch)
    monkeypatch.chdir("payments")
    return made


def test_first_example_is_that_of_the_readme_and_ends_with_a_bundle(first_home):
    readme = re.sub(" +#.*", "", (PROJECT / "README.md").read_text()).splitlines()
    assert [line for line in list_examples("strongbox") if line not in readme] == []
    assert (first_home / "payments/clients/orders/librdkafka.properties").is_file()


@pytest.mark.parametrize("command", [it for it in HELPS if it not in _ALTERNATIVES])
def test_examples_run_in_order(shell, command):
    name = command.removeprefix("strongbox ")
    for given in _GIVEN.get(name, ()):
        (_declare if isinstance(given, dict) else shell.type)(given)
    if name in _PREPARED:
        _PREPARED[name](shell)
    for line in list_examples(command):
        shell.type(line)


@pytest.mark.parametrize("line", list_examples("strongbox new"))
def test_each_example_of_new_runs(shell, line):
    """Only `strongbox new .` is for an existing cluster's folder."""
    if not line.startswith("strongbox new . "):
        shell.patch.chdir(shell.root)
        shutil.rmtree("payments")
    shell.type(line)


@pytest.mark.parametrize("line", list_examples("strongbox clients issue"))
def test_each_example_of_clients_issue_runs(shell, line):
    _declare({"kafka_listeners": {"PARTNERS": {"port": 9095}}})
    _write_request()
    shell.type(line)


@pytest.mark.parametrize(
    "line",
    [
        "strongbox ports -i inventories/prod.py",
        "strongbox status inventories/prod.py",
        "strongbox run move-partitions --move-off kafka9",
        "strongbox messages keys",
    ],
)
def test_example_that_is_refused_is_noticed(shell, line):
    with pytest.raises(AssertionError):
        shell.type(line)
