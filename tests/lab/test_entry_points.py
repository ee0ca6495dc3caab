"""The examples of docs/roles.md, in an empty project, on a Kafka that was installed by hand.

In this order: each test builds on the host that the one before has left.
"""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
from cryptography import x509

from lab import lifecycle, network
from lab.consoles import format_fingerprint_option
from lab.state import USER
from tests.fake.conftest import ended
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import changed
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.approval import run_approving
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.manual import entry_point_project as page
from tests.support.pki.company_ca import ISSUING
from tests.support.pki.tls import pem

pytestmark = [pytest.mark.own_kernel, takes_long]

HOST, SITE, VERIFY = "controller1", "deploys/site.py", "deploys/verify.py"
PROPERTIES, TLS = "/etc/kafka/server.properties", "/srv/strongbox/tls"
JAVA = "/usr/bin/java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp /opt/kafka/libs/*"
# The lab's image has Apache's archive unpacked, and nothing else of strongbox is used.
INSTALL = f"""
set -euf
mv "$(dirname "$(find /opt/strongbox -maxdepth 3 -name libs)")" /opt/kafka
rm -r /opt/strongbox
id kafka || useradd --system --user-group kafka
install -d -o kafka -g kafka /var/lib/kafka
mkdir /etc/kafka
cat >{PROPERTIES} <<.
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@localhost:9094
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9094
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
log.cleaner.enable=false
initial.broker.registration.timeout.ms=900000
log.dirs=/var/lib/kafka/data
.
cat >/etc/systemd/system/kafka.service <<.
[Service]
User=kafka
ExecStart={JAVA} -XX:+HeapDumpOnOutOfMemoryError -XX:+PrintFlagsFinal kafka.Kafka {PROPERTIES}
[Install]
WantedBy=multi-user.target
.
runuser -u kafka -- {JAVA} kafka.tools.StorageTool format -t b3RoZXItY2x1c3Rlci0wMQ -c {PROPERTIES}
systemctl enable --quiet --now kafka
"""
# What the warnings ask for.
MOVE_IN = f"""
set -eu
systemctl stop kafka
install -d -o kafka -g kafka /srv/strongbox/kafka
mv /var/lib/kafka/data /srv/strongbox/kafka/
sed -i 's|^log.dirs=.*|log.dirs=/srv/strongbox/kafka/data|; s|^listeners=.*|&,SSL://:9093|' \
    {PROPERTIES}
cat >>{PROPERTIES} <<.
ssl.keystore.location={TLS}/client.pem
ssl.truststore.location={TLS}/client-trust.pem
ssl.keystore.type=PEM
ssl.truststore.type=PEM
.
systemctl start kafka
"""
# strongbox's channel would set LC_ALL, and its roles run as root.
OWN_OPERATIONS = """
import io
from pyinfra import host
from pyinfra.facts.server import Command
from pyinfra.operations import files, server
from strongbox.entry_points import unlock_volumes

unlock_volumes()
LOOK = 'echo "$(id -un) ${LC_ALL:-none}"'
print("fact:", host.get_fact(Command, LOOK))
server.shell(f"{LOOK} >own; cat >>own", _stdin="given")
files.put(io.StringIO("uploaded"), "uploaded")
"""


@dataclass
class Project:
    cluster: Cluster
    folder: Path

    def command(self, *words):
        return [*network.inside(self.cluster.lab), sys.executable, "-m", *words]

    @property
    def options(self):
        variables = self.cluster.environment(HOME=str(self.folder.parent), **page.PASSPHRASE)
        return {"cwd": self.folder, "env": variables, "text": True}

    def run(self, *words):
        return subprocess.run(
            self.command(*words), stdin=subprocess.DEVNULL, capture_output=True, timeout=HANGS_S,
            check=False, **self.options,
        )  # fmt: skip

    def pyinfra(self, *words):
        return self.run("pyinfra", "inventory.py", *words)

    def ssh(self, script, stdin=""):
        return self.cluster.ssh(HOST, script, stdin=stdin).strip()

    def pid(self):
        return self.ssh("systemctl show --value -p MainPID kafka")

    def served(self):
        """Wait for Kafka's TLS port, and return its certificate, verified as a client would."""
        handshake = (
            "systemctl is-active --quiet kafka || exit 1; "
            f"timeout 60 openssl s_client -connect localhost:9093 -CAfile {TLS}/client-trust.pem "
            f"-verify_hostname {page.HOST} -verify_return_error </dev/null 2>/dev/null "
            "| openssl x509 2>/dev/null || sleep 3"
        )
        until(lambda: self.ssh(handshake), "a TLS handshake with Kafka")
        return self.ssh(handshake)

    def recovery_key(self):
        words = "custody", "recover", "-i", "inventory.py", page.HOST, "main", "--yes-print"
        result = self.run("strongbox", *words)
        ended(result, 0)
        return result.stdout.strip()

    def opens(self, key):
        test = "cryptsetup open --test-passphrase --key-file - /dev/disk/by-label/strongbox-main"
        return self.ssh(f"{test} && echo yes || :", stdin=key) == "yes"


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    cluster = Cluster(lab_beside("e"))
    try:
        cluster.resize("--driver", "uml", "--controllers", "1", "--brokers", "0")
        made = Project(cluster, tmp_path_factory.mktemp("home") / "project")
        page.write_examples(made.folder)
        (host,) = cluster.info["hosts"]
        page.fill_in(made.folder / "inventory.py", "/dev/disk/by-id/DISK", host["disks"][0]["link"])
        ssh = {
            "hostname": host["address"], "user": USER, "key": str(cluster.lab.key),
            "known_hosts_file": str(cluster.lab.known_hosts), "allow_agent": False,
        }  # fmt: skip
        with (made.folder / "group_data/kafka.py").open("a") as file:
            file.writelines(f"ssh_{key} = {value!r}\n" for key, value in ssh.items())
        page.prepare_keys(made.folder, made.run)
        made.ssh("sh", stdin=INSTALL)
        yield made
    finally:
        cluster.down()


def test_a_dry_run_changes_nothing(project):
    output = ended(project.pyinfra(SITE, "--dry"), 0, "kernel.core_pattern", f"{TLS}/client")
    assert "volume 'main'" in output
    left = "ls -d /etc/strongbox /run/strongbox.lock /etc/systemd/system/kafka.service.d || :"
    assert project.ssh(left) == ""
    ended(project.pyinfra(VERIFY, "-y"), 1, "FAILED unit.hardening", "FAILED volumes.declared")


def test_an_unchecked_or_revoked_host_key_is_refused(project):
    lax = "--data", "ssh_strict_host_key_checking=accept-new"
    ended(project.pyinfra(SITE, "-y", *lax), 1, "could impersonate the host")
    known = project.cluster.lab.known_hosts.read_text()
    file = project.folder / "known_hosts"
    file.write_text(known + "".join(f"@revoked {line}\n" for line in known.splitlines()))
    revoked = "--data", f"ssh_known_hosts_file={file}"
    ended(project.pyinfra(SITE, "-y", *revoked), 1, "revokes the key that the host presents")


def test_roles_apply_without_restarting_or_reconfiguring_the_existing_kafka(project):
    before = project.pid(), project.ssh(f"cat {PROPERTIES}")
    output = ended(
        project.pyinfra(SITE, "-y", "-vvv"), 0,
        "systemctl restart kafka", "no data is moved to /srv/strongbox", "ssl.keystore.location",
    )  # fmt: skip
    assert project.ssh(f"sed -n 2p {TLS}/client.pem") not in output
    assert before == (project.pid(), project.ssh(f"cat {PROPERTIES}")) and before[0] != "0"
    assert project.ssh("systemctl is-enabled kafka") == "enabled"
    assert project.ssh(f"findmnt -no SOURCE --target {TLS}") == "/dev/mapper/strongbox-main"
    assert project.ssh("stat -c %a /var/lib/kafka/data/meta.properties") == "600"
    ended(project.pyinfra(VERIFY, "-y"), 1, "FAILED unit.hardening: kafka still runs with")


def test_kafka_runs_hardened_on_the_volume_with_tls(project):
    project.ssh("sh", stdin=MOVE_IN)
    assert project.served() == project.ssh(f"openssl x509 -in {TLS}/client.pem")
    flags = project.ssh(f"journalctl -o cat _PID={project.pid()}")
    assert re.search(r"HeapDumpOnOutOfMemoryError += false", flags)
    # Files that Kafka made between the first run and its restart.
    ended(project.pyinfra(SITE, "-y"), 0)


def test_a_second_run_changes_nothing_and_the_checks_pass(project):
    result = project.pyinfra(SITE, "-y", "--json")
    assert "restart" not in ended(result, 0)
    assert changed(json.loads(result.stdout)) == {}
    passed = "unit.hardening", "unit.files", "host.swap", "volumes.keys", "stores.certificates"
    ended(project.pyinfra(VERIFY, "-y"), 0, *(f"passed {check}" for check in passed))


def test_second_operator_is_refused_while_a_run_holds_the_lock(project):
    with subprocess.Popen(
        project.command("pyinfra", "inventory.py", "deploys/rotate_certs.py"),
        stdin=subprocess.PIPE, stderr=subprocess.PIPE, **project.options,
    ) as first:  # fmt: skip
        assert any("Detected changes" in line for line in first.stderr)
        ended(project.pyinfra("deploys/unlock.py", "-y"), 1, "another run holds the lock")
        first.communicate("no\n", timeout=HANGS_S)


def test_users_own_pyinfra_operations_behave_as_without_strongbox(project):
    (project.folder / "own.py").write_text(OWN_OPERATIONS)
    ended(project.pyinfra("own.py", "-y"), 0, f"fact: {USER} none")
    assert project.ssh(f"cd ~{USER}; cat own uploaded") == f"{USER} none\ngiven\nuploaded"


def test_certificate_and_volume_key_rotations_do_not_restart_kafka(project):
    pid, old_key, served = project.pid(), project.recovery_key(), project.served()
    assert project.opens(old_key)
    ended(run_approving(project.pyinfra, "deploys/rotate_volume_keys.py", "-y"), 0)
    assert project.opens(project.recovery_key()) and not project.opens(old_key)
    ended(project.pyinfra("deploys/rotate_certs.py", "-y"), 0, "make it reload them")
    assert project.ssh(f"openssl x509 -in {TLS}/client.pem") != served
    assert project.pid() == pid


def test_after_a_reboot_kafka_waits_for_the_unlock(project):
    project.cluster.tool("reboot", HOST)
    ended(project.pyinfra("deploys/unlock.py", "-y"), 1, "says that it is locked")
    lab = project.cluster.lab
    (host,) = lab.hosts()
    fingerprint = format_fingerprint_option({page.HOST: lifecycle.driver(lab).console(host)})
    assert project.ssh("systemctl start kafka; systemctl is-active kafka || :") == "inactive"
    for deploy in (SITE, "deploys/rotate_certs.py"):
        ended(
            project.pyinfra(deploy, "-y", *fingerprint), 1, "unlock_volumes() in a run of its own"
        )
    assert project.ssh("ls /srv/strongbox") == ""
    ended(project.pyinfra("deploys/unlock.py", "-y", *fingerprint), 0)
    assert project.served() == project.ssh(f"openssl x509 -in {TLS}/client.pem")
    ended(project.pyinfra(VERIFY, "-y"), 0, "passed host.core-pattern")


def test_kafka_presents_the_chain_to_a_company_root(project):
    ended(project.run("strongbox", "ca", "request", "clients", "-i", "inventory.py"), 0)
    (request,) = project.folder.glob("ca-requests/*/*.csr")
    chain = ISSUING.sign(x509.load_pem_x509_csr(request.read_bytes()))
    (project.folder / "signed").write_bytes(pem(*chain))
    ended(project.run("strongbox", "ca", "import", "-y", "signed", "-i", "inventory.py"), 0)
    ended(project.pyinfra("deploys/rotate_certs.py", "-y"), 0, "make it reload them")
    project.ssh("cat >/tmp/root.pem; systemctl restart kafka", stdin=pem(chain[-1]).decode())
    project.served()
    shown = project.ssh("openssl s_client -connect localhost:9093 -CAfile /tmp/root.pem || :")
    assert "Verification: OK" in shown
