"""`strongbox new` with hosts, using OpenSSH's client against scripted servers on loopback."""

import hashlib
import http.server
import io
import json
import os
import re
import runpy
import socket
import ssl
import subprocess
import sys
import tarfile
from contextlib import suppress
from functools import partial
from threading import Thread

import paramiko
import pytest
from pyrage import x25519

from strongbox.system.archive_spec import Archive
from strongbox.workflows.new.host_survey import SURVEY_SCRIPT, parse_survey
from strongbox.workflows.new.kafka_archive import (
    _ZOOKEEPER_VERSION,
    ArchiveSource,
    _advise_root_certificates,
)
from tests.fake.conftest import PROJECT, ended, fork_on_terminal, forked_run
from tests.support.execution.terminal import converse

GIB = 1 << 30
ARCHIVE = "kafka_2.13-4.4.0.tgz"
NAMES = ("one", "two", "three", "four")
DISKS = [word for name in NAMES for word in ("--disks", f"{name}=sdb")]


def survey(name, hostname=None, link="ata-B", model="Disk"):
    devices = [
        {"kname": "sda", "type": "disk", "size": 20 * GIB, "pttype": "gpt", "children": [
            {"kname": "sda1", "type": "part", "size": 19 * GIB, "pttype": "gpt", "fstype": "ext4",
             "mountpoint": "/"}]},
        {"kname": "sdb", "type": "disk", "size": 100 * GIB, "model": model},
        {"kname": "sdc", "type": "disk", "size": 1000 * GIB},
        {"kname": "sdd", "type": "disk", "size": 1000 * GIB, "fstype": "xfs"},
    ]  # fmt: skip
    links = {"wwn-0x1": "sdb", link: "sdb", "ata-C": "sdc", "ata-D": "sdd", "ata-A": "sda"}
    return "\n".join(
        [
            f"name {hostname or f'{name}.example.test'}",
            "address 127.0.0.1",
            f"address 192.0.2.{NAMES.index(name) + 1}",
            *(f"link /dev/disk/by-id/{it} /dev/{device}" for it, device in links.items()),
            *(f"resolves {it}.example.test 192.0.2.{at}" for at, it in enumerate(NAMES, 1)),
            "disks",
            f"{json.dumps({'blockdevices': devices})}\n",
        ]
    )


class Host(paramiko.ServerInterface):
    """An SSH server that accepts any key, and prints a login banner before the survey's output."""

    def __init__(self, name):
        self.key, self.answer, self.logins = paramiko.ECDSAKey.generate(), survey(name), 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.line = f"[127.0.0.1]:{self.port} {self.key.get_name()} {self.key.get_base64()}\n"
        Thread(target=self.serve, daemon=True).start()

    def serve(self):
        with suppress(OSError):
            while True:
                Thread(target=self.talk, args=self.listener.accept()[:1], daemon=True).start()

    def talk(self, connection):
        with suppress(OSError, EOFError, paramiko.SSHException):
            transport = paramiko.Transport(connection)
            transport.add_server_key(self.key)
            transport.start_server(server=self)
            if channel := transport.accept(60):
                marker = channel.makefile().read().decode().split()[1].rstrip(";")
                channel.sendall(f"Authorised use only\n{marker}\n{self.answer}{marker}\n".encode())
                channel.send_exit_status(0)
                channel.close()

    def get_allowed_auths(self, _username):
        return "publickey"

    def check_auth_publickey(self, _username, _key):
        self.logins += 1
        return paramiko.AUTH_SUCCESSFUL

    def check_channel_request(self, _kind, _number):
        return paramiko.OPEN_SUCCEEDED

    def check_channel_exec_request(self, _channel, _command):
        return True


class Operator:
    def __init__(self, folder, ready):
        self.root, self.ready, self.home = folder, ready, folder / "home"
        self.work, self.known = folder / "work", self.home / ".ssh/known_hosts"
        self.folder, self.archive = self.work / "payments", folder / ARCHIVE
        self.hosts = {name: Host(name) for name in NAMES}
        self.known.parent.mkdir(parents=True)
        self.work.mkdir()
        paramiko.ECDSAKey.generate().write_private_key_file(self.home / ".ssh/id_ecdsa")
        (self.home / ".ssh/config").write_text(
            "".join(f"Host {name}\n Port {host.port}\n" for name, host in self.hosts.items())
            # `new` must not trust an unknown host key even with this lax configuration.
            + "Host *\n HostName 127.0.0.1\n IdentityAgent none\n StrictHostKeyChecking no\n"
        )
        self.known.write_text("".join(host.line for host in self.hosts.values()))
        with tarfile.open(self.archive, "w:gz") as tar:
            tar.addfile(tarfile.TarInfo("kafka/libs/kafka_2.13-4.4.0.jar"), io.BytesIO())
        self.digest = hashlib.sha512(self.archive.read_bytes()).hexdigest()
        self.archive.with_name(f"{ARCHIVE}.sha512").write_text(self.digest)

    def run(self, *words, cwd=None, **variables):
        variables |= {"HOME": str(self.home)}
        words = ["strongbox", *map(str, words)]
        return forked_run(self.ready, self.root, words, variables, cwd=cwd or self.work)

    def new(self, *options, hosts=NAMES, **variables):
        # The archive is always named, so that nothing is downloaded from Apache.
        return self.run("new", "payments", *hosts, "--archive", self.archive, *options, **variables)

    def refuses(self, result, *messages):
        ended(result, 1, *messages)
        assert not [*self.work.iterdir()], "no half-made folder"
        assert not [*self.home.glob(".config/strongbox/*")], "no key of a cluster that is not"

    def inventory(self):
        found = runpy.run_path(self.folder / "inventories/payments.py")
        return dict(found["controllers"]), dict(found["brokers"])


@pytest.fixture
def operator(tmp_path, ready):
    made = Operator(tmp_path, ready)
    yield made
    for host in made.hosts.values():
        host.listener.shutdown(socket.SHUT_RDWR)
        host.listener.close()


def test_new_with_options_creates_a_project_that_can_issue_a_client_bundle(operator):
    options = [*DISKS[:-1], "four=/dev/sdb,ata-C", "--application", "orders"]
    output = ended(operator.new(*options), 0, "~/.config/strongbox/payments.passphrase")
    assert "1 controller and 3 brokers on 4 hosts" in output and "resolve" not in output
    entry = f"Host four\n  HostName 127.0.0.1\n  Port {operator.hosts['four'].port}\n"
    assert entry in (operator.folder / "ssh_config.example").read_text()
    assert "need the entries of ssh_config.example" in output
    controllers, brokers = operator.inventory()
    assert ([*controllers], [*brokers]) == (["one"], ["two", "three", "four"])
    assert brokers["four"] == {
        "ssh_hostname": "four", "common_hostname": "four.example.test",
        "common_addresses": ["192.0.2.4"], "kafka_broker_id": 3,
        "volumes_layout": {
            "main": {"device": "/dev/disk/by-id/ata-B", "min_gib": 90, "max_gib": 110},
            "data1": {"device": "/dev/disk/by-id/ata-C", "min_gib": 900, "max_gib": 1100},
        },
    }  # fmt: skip
    texts = [path.read_bytes() for path in operator.folder.rglob("*") if path.is_file()]
    for file in operator.home.glob(".config/strongbox/*"):
        secret = file.read_text().split()[-1]
        assert file.stat().st_mode & 0o777 == 0o600
        assert secret not in output and not any(secret.encode() in text for text in texts)
    ended(operator.run("clients", "issue", "orders", cwd=operator.folder), 0, "User:orders")
    ended(operator.run("ports", cwd=operator.folder), 0, "KRaft metadata quorum")
    ended(operator.run("readiness", "evidence_key_dates", cwd=operator.folder), 0, "in place")
    ended(operator.new(*options), 1, "already has config.py")


def _new_with_sizes(operator, **sizes):
    """Return the output, the shared settings and each broker's own heaps."""
    for name, (gib, cores) in sizes.items():
        operator.hosts[name].answer = f"MemTotal: {gib * 10**6} kB\ncores {cores}\n{survey(name)}"
    output = ended(operator.new(*DISKS[:6], hosts=NAMES[:3]), 0)
    brokers = operator.inventory()[1].values()
    own = [{key: it[key] for key in it if key.endswith("_heap")} for it in brokers]
    return output, runpy.run_path(operator.folder / "group_data/all.py"), own


def test_unequal_shared_hosts_get_heaps_and_threads_that_fit(operator):
    output, shared, own = _new_with_sizes(operator, one=(64, 32), two=(16, 8), three=(16, 12))
    assert "61.0 GiB of memory, 32 cores: kafka_heap 6g, controller_heap 1g" in output
    assert (shared["kafka_heap"], shared["controller_heap"]) == ("4g", "1g")
    assert own == [{"kafka_heap": "6g"}, {}, {}]
    assert shared["kafka_config"] == {
        "num.network.threads": 8, "num.io.threads": 16, "num.replica.fetchers": 8,
        "replica.fetch.response.max.bytes": 1_310_720, "num.recovery.threads.per.data.dir": 4,
    }  # fmt: skip


def test_host_of_unknown_size_keeps_the_default_heaps(operator):
    output, shared, own = _new_with_sizes(operator, one=(64, 32))
    assert output.count("default heap and threads, as its size is unknown") == 2
    assert not shared.keys() & {"kafka_heap", "controller_heap", "kafka_config"}
    assert own == [{"kafka_heap": "6g", "controller_heap": "1g"}, {}, {}]


@pytest.mark.parametrize("option", [(), ("--hosts", "3")])
def test_three_hosts_each_get_a_controller_and_a_broker(operator, option):
    disks = [word for name in NAMES[:3] for word in ("--disks", f"{name}=sdb,sdc")]
    ended(operator.new(*disks, *option, hosts=NAMES[:3]), 0, "one: controller and broker")
    controllers, brokers = operator.inventory()
    assert [*controllers] == [*brokers] == [*NAMES[:3]]
    assert [it["controller_id"] for it in controllers.values()] == [1001, 1002, 1003]
    assert "allow" not in (operator.folder / "group_data/brokers.py").read_text()


def test_racks_of_the_options_are_declared_for_the_brokers(operator):
    racks = {name: f"of-{name}" for name in NAMES[1:]}
    result = operator.new(*DISKS, *(f"--rack={name}={rack}" for name, rack in racks.items()))
    ended(result, 0, "two: broker in the rack of-two")
    controllers, brokers = operator.inventory()
    assert {name: data["kafka_rack"] for name, data in brokers.items()} == racks
    assert "kafka_rack" not in controllers[NAMES[0]]


@pytest.mark.parametrize(("count", "servers", "brokers"), [(3, 3, 3), (4, 1, 3)])
def test_new_with_zookeeper_declares_an_ensemble_and_kafka_3(operator, count, servers, brokers):
    archive = operator.archive = operator.root / "kafka_2.13-3.9.2.tgz"
    with tarfile.open(archive, "w:gz") as tar:
        for jar in ("kafka_2.13-3.9.2", "zookeeper-3.8.6"):
            tar.addfile(tarfile.TarInfo(f"kafka/libs/{jar}.jar"), io.BytesIO())
    for name, host in operator.hosts.items():
        host.answer = f"MemTotal: 16000000 kB\ncores 2\n{survey(name)}"
    options = ["--zookeeper", "--sha512", hashlib.sha512(archive.read_bytes()).hexdigest()]
    options += [*DISKS[: 2 * count], "--application", "orders"]
    output = ended(operator.new(*options, hosts=NAMES[:count]), 0, f"{servers} ZooKeeper server")
    assert "controller" not in output
    inventory = runpy.run_path(operator.folder / "inventories/payments.py")
    assert [it["zookeeper_id"] for _, it in inventory["zookeepers"]] == [1, 2, 3][:servers]
    assert len(inventory["brokers"]) == brokers and "controllers" not in inventory
    assert runpy.run_path(operator.folder / "group_data/all.py")["zookeeper_heap"] == "1g"
    assert [*operator.folder.glob("ca/**/zookeeper*")]
    ended(operator.run("clients", "issue", "orders", cwd=operator.folder), 0, "User:orders")
    ended(operator.run("ports", cwd=operator.folder), 0, "2182")
    assert "Kafka 3.9, which is past its end of life" in output
    readiness = operator.run("readiness", "maintained-kafka", cwd=operator.folder)
    ended(readiness, 2, "Kafka 3.9 is past its end of life")


def test_unencrypted_cluster_gets_no_date_of_a_key_that_it_does_not_use(operator):
    options = "--disks", "one=none", "--weaker", "volumes_unencrypted"
    ended(operator.new(*options, hosts=NAMES[:1]), 0)
    assert "evidence_key_dates" not in runpy.run_path(operator.folder / "group_data/payments.py")


def test_default_archive_for_zookeeper_is_apaches_kafka_3():
    source = ArchiveSource.choose(None, None, _ZOOKEEPER_VERSION)
    assert source.places[-1].endswith("/3.9.2/kafka_2.13-3.9.2.tgz")
    assert Archive(source.places[0], source.sha512).version_by_digest == "3.9.2"


def test_one_host_is_declared_with_a_warning_that_it_has_no_redundancy(operator):
    ended(operator.new(*DISKS[:2], hosts=NAMES[:1]), 0, "no redundancy")
    assert [[*group] for group in operator.inventory()] == [["one"], ["one"]]
    assert "no redundancy" in (operator.folder / "inventories/payments.py").read_text()


@pytest.mark.parametrize(("count", "each"), [(1, 1), (3, 3), (6, 3)])
def test_new_with_a_host_count_writes_a_valid_example_inventory_of_that_size(operator, count, each):
    output = ended(operator.run("new", "payments", "--hosts", count), 0)
    controllers, brokers = operator.inventory()
    assert (len(controllers | brokers), len(controllers), len(brokers)) == (count, each, each)
    assert ("no redundancy" in output) == (count == 1)
    assert re.search(rf"{each} controllers? and {each} brokers? on {count} host", output)
    with (operator.folder / "group_data/payments.py").open("a") as file:
        file.write(f"custody_recipients = ['{x25519.Identity.generate().to_public()}']\n")
    ended(operator.run("ports", cwd=operator.folder), 0, f"kafka{each},")
    ended(operator.run("new", "payments", "--hosts", count), 1, "already has an inventory")


def test_option_that_needs_hosts_is_refused_with_an_example(operator):
    result = operator.run("new", "trial", "--hosts", 1, "--application", "orders")
    operator.refuses(result, "`strongbox new trial HOST --application orders`")


def test_new_on_a_terminal_prompts_for_host_keys_and_disks(operator):
    operator.known.write_text("".join(operator.hosts[name].line for name in NAMES[1:]).rstrip())
    code, shown = converse(
        ["strongbox", "new", "payments", *NAMES[:3]],
        [
            (r"Controllers .*\[one,two,three\]", "two"),
            ("Kafka's archive", operator.archive),
            (re.escape(operator.hosts["one"].key.fingerprint), "y"),
            ("disks of one", ""),
            ("Disks to format", "sdd"),
            ("sdd has a file system", "sdb sdc"),
            ("disks of two", "sdb"),
            ("disks of three", "none"),
            ("Set volumes_unencrypted", "y"),
            ("Set kafka_allow_acks_from_one_replica", "y"),
            ("FORMATS.*Create payments", ""),
        ],
        start=partial(fork_on_terminal, operator.ready),
        cwd=operator.work, variables={"HOME": str(operator.home)},
    )  # fmt: skip
    assert code == 0, shown
    controllers, brokers = operator.inventory()
    assert [*controllers] == ["two"] and [*brokers["one"]["volumes_layout"]] == ["main", "data1"]
    assert brokers["three"]["volumes_unencrypted"] and "volumes_layout" not in brokers["three"]
    assert len(operator.known.read_text().splitlines()) == 4


def test_neither_enter_nor_early_input_trusts_an_unknown_host_key(operator):
    operator.known.unlink()
    code, shown = converse(
        [sys.executable, "-m", "strongbox", "new", "payments", *NAMES, "--archive",
         operator.archive],
        [("Controllers", ""), ("Racks of", "\ny\ny"), ("Is it the same", "")],
        typed_ahead="nobody\ny\n", cwd=operator.work, env=os.environ | {"HOME": str(operator.home)},
    )  # fmt: skip
    operator.refuses(subprocess.CompletedProcess([], code, shown, ""), "was not confirmed")
    assert not operator.known.exists() and not operator.hosts["one"].logins


def test_unknown_host_key_needs_its_fingerprint(operator):
    one, two = operator.hosts["one"], operator.hosts["two"]
    operator.known.write_text(known := "".join(operator.hosts[name].line for name in NAMES[1:]))
    operator.refuses(operator.new(*DISKS), one.key.fingerprint, "ssh_host_ecdsa_key.pub`")
    wrong = operator.new(*DISKS, "--fingerprint", f"one={two.key.fingerprint}")
    operator.refuses(wrong, "not the one of --fingerprint")
    assert operator.known.read_text() == known and not one.logins
    ended(operator.new(*DISKS, "--fingerprint", f"one={one.key.fingerprint}"), 0, "key added")


def test_changed_host_key_is_refused_even_with_its_fingerprint(operator):
    one = operator.hosts["one"]
    one.key = paramiko.ECDSAKey.generate()
    result = operator.new(*DISKS, "--fingerprint", f"one={one.key.fingerprint}")
    operator.refuses(result, "has changed")
    assert not one.logins


def test_given_known_hosts_file_is_the_only_one_trusted_and_is_copied_to_the_project(operator):
    (file := operator.root / "keys").write_text(operator.hosts["one"].line)
    operator.refuses(operator.new(*DISKS, "--known-hosts", file), "two presents the unknown")
    operator.known.replace(file)
    ended(operator.new(*DISKS, "--known-hosts", file), 0)
    assert (operator.folder / "known_hosts").read_text() == file.read_text()
    assert "ssh_known_hosts_file" in (operator.folder / "group_data/payments.py").read_text()


@pytest.mark.parametrize(
    ("hosts", "options", "message"),
    [
        (NAMES, "", "name those to format with --disks one=DISK"),
        (NAMES, "--disks one=sda", "sda is partitioned or in use"),
        (NAMES, "--disks one=sda1", "sda1 is mounted"),
        (NAMES, "--disks one=sdx", "choose from /dev/sdb, /dev/sdc"),
        (NAMES, "--disks one=sdb,sdc", "is a controller, which uses one disk"),
        (NAMES, "--disks one=sdb --disks two=sdb,ata-B", "is named twice"),
        (NAMES, "--disks five=sdb", "'five' is not one of the hosts"),
        (NAMES[:2], "--disks one=none --disks two=sdb", "--weaker volumes_unencrypted"),
        (NAMES[:3], f"--controllers one {' '.join(DISKS[:6])}", "--weaker kafka_allow_acks_from"),
        (NAMES, "--rack two=a", "--rack is missing for three, four"),
        (NAMES, "--controllers ,", "needs a controller"),
        (NAMES, "--zookeeper --controllers one,two", "an odd number of servers"),
        (NAMES, f"--zookeeper {' '.join(DISKS)}", "has Kafka 4.4"),
        (NAMES, "--hosts 3", "--hosts 3 with 4 named"),
        (NAMES[:3], "--hosts 3 --controllers one", "leave out --controllers"),
        (("one", "one"), "", "named twice"),
        (("127.0.0.1:1", "127.0.0.1:2"), "", "give each machine an alias"),
        (NAMES, f"--dns-name one={'a' * 60}.test", "64 characters"),
        (NAMES, "--address one=192.0.2.1/24", "without the network mask"),
        (NAMES, "--address one=127.0.0.1", "not an IP address of one alone"),
        (NAMES, "--address one=10.0.0.1 --address two=10.0.0.1", "not an IP address of one alone"),
        (NAMES, f"--sha512 {'0' * 128}", "expected 0000000000000000"),
        (("one", "two;id"), "", "is not an SSH host"),
        ((), "", "`strongbox new payments HOST1 HOST2 HOST3 --archive /"),
        (NAMES, "--identity payments/key", "would be committed"),
        (NAMES, f"{' '.join(DISKS)} --sha512 {'0' * 128}", "expected 0000000000000000"),
    ],
)
def test_refused_options_leave_no_files_behind(operator, hosts, options, message):
    operator.refuses(operator.new(*options.split(), hosts=hosts), message)


def test_failed_new_command_removes_the_keys_it_created_and_keeps_existing_files(operator):
    operator.refuses(operator.new(*DISKS, STRONGBOX_CA_PASSPHRASE="short"), "12")
    (operator.folder / "dist").mkdir(parents=True)
    (operator.folder / "README.md").write_text("ours")
    (operator.folder / "dist" / ARCHIVE).write_text("another")
    before = sorted(operator.folder.rglob("*"))
    ended(operator.new(*DISKS), 1, "exists with other content")
    assert sorted(operator.folder.rglob("*")) == before
    (operator.folder / "dist" / ARCHIVE).unlink()
    ended(operator.new(*DISKS), 0, "README.md exists, and is kept")
    assert (operator.folder / "README.md").read_text() == "ours"


def test_host_survey_output_cannot_inject_code_or_terminal_controls(operator):
    code = '"+str(print("ran"))+"'
    operator.hosts["one"].answer = survey("one", f"a{code}", f"a{code}", "\x1b[2J")
    operator.refuses(operator.new(*DISKS), "--dns-name one=NAME")
    listed = ended(operator.new("--dns-name", "one=a.test"), 1, "\\x1b[2J")
    assert "\x1b" not in listed
    ended(operator.new(*DISKS, "--dns-name", "one=a.test"), 0)
    assert "print" not in (operator.folder / "inventories/payments.py").read_text()


def test_duplicate_host_name_or_malformed_survey_output_is_refused(operator):
    operator.hosts["two"].answer = survey("two", "one.example.test")
    operator.refuses(operator.new(*DISKS), "two has no valid DNS name of its own")
    operator.hosts["two"].answer = 'name a\ndisks\n{"blockdevices": [1]}\n'
    operator.refuses(operator.new(*DISKS), "two: its list of disks cannot be read")


def test_survey_script_lists_the_disks_of_this_machine():
    done = subprocess.run(["sh"], input=SURVEY_SCRIPT, capture_output=True, text=True)
    listed = subprocess.run(["lsblk", "-nlo", "KNAME,TYPE"], capture_output=True, text=True).stdout
    names = {disk.device for disk in parse_survey("here", done.stdout).disks}
    assert {f"/dev/{it.split()[0]}" for it in listed.splitlines() if it.endswith("disk")} <= names


def test_kafka_download_needs_an_independently_supplied_digest(operator):
    key, certificate = operator.root / "key.pem", operator.root / "certificate.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=test", "-addext",
         "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate],
        check=True, capture_output=True,
    )  # fmt: skip
    handler = partial(http.server.SimpleHTTPRequestHandler, directory=operator.root)
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever, daemon=True).start()
        base = f"https://127.0.0.1:{server.server_port}"

        def download(url, *options):
            trusted = {"SSL_CERT_FILE": str(certificate), "no_proxy": "*"}
            return operator.new(*DISKS, "--archive", url, *options, **trusted)

        given = ("--sha512", operator.digest)
        try:
            untrusted = operator.new("--archive", f"{base}/{ARCHIVE}", no_proxy="*")
            operator.refuses(untrusted, "ca-certificates", "SSL_CERT_FILE")
            assert not operator.hosts["one"].logins, "it fails before the questions about hosts"
            operator.refuses(download(f"{base}/{ARCHIVE}"), "expected f5ceba8a265ab6bb")
            operator.refuses(download(f"{base}/other.tgz"), "is not known: give it with --sha512")
            operator.refuses(download(f"{base}/other.tgz", *given), "File not found")
            operator.refuses(download(f"http{base[5:]}/{ARCHIVE}", *given), "https://")
            ended(download(f"{base}/{ARCHIVE}", *given), 0)
        finally:
            server.shutdown()
    assert (operator.folder / "dist" / ARCHIVE).read_bytes() == operator.archive.read_bytes()


def test_missing_root_certificates_on_macos_name_the_step_that_installs_them():
    assert "/Install Certificates.command'`" in _advise_root_certificates("darwin")


def test_given_name_and_address_are_declared_with_a_warning_until_they_resolve(operator):
    options = ("--dns-name", "one=a.test", "--address", "one=10.0.0.1")
    result = operator.new(*DISKS[:2], *options, hosts=NAMES[:1])
    ended(result, 0, "a.test does not resolve on one", "10.0.0.1 a.test")
    assert operator.inventory()[1]["one"]["common_addresses"] == ["10.0.0.1"]


def test_default_kafka_archive_has_a_digest_and_matches_the_example_settings():
    source = ArchiveSource.choose(None, None)
    assert len(source.sha512) == 128
    assert (
        f"dist/{source.name}"
        in (PROJECT / "strongbox/workflows/new/group_data/onprem.py").read_text()
    )


def test_new_with_hosts_keeps_secrets_out_of_git_beside_an_existing_gitignore(operator):
    (operator.folder / "secrets").mkdir(parents=True)
    (operator.folder / "secrets/billing").write_text("a password")
    (operator.folder / ".gitignore").write_text("dist/")
    subprocess.run(["git", "init", "-q"], cwd=operator.work, check=True)
    ended(operator.new(*DISKS, "--identity", "my.age"), 0)
    added = subprocess.check_output(["git", "add", "-nA"], cwd=operator.work, text=True)
    assert "billing" not in added and "my.age" not in added and f"{ARCHIVE}.sha512" in added


@pytest.mark.parametrize("route", ["ProxyJump two", "ProxyCommand env ssh -F {} -W %h:%p two"])
def test_new_does_not_log_in_to_an_unknown_bastion(operator, route):
    config = operator.home / ".ssh/config"
    files = f"UserKnownHostsFile {operator.known}\nIdentityFile {config.parent}/id_ecdsa\n"
    config.write_text(f"{files}Host one\n {route.format(config)}\n{config.read_text()}")
    operator.known.write_text(operator.hosts["one"].line)
    operator.refuses(operator.new(*DISKS), "Host key verification failed")
    assert not operator.hosts["two"].logins


@pytest.mark.parametrize("words", [("status",), ("run", "unlock", "--dry")])
def test_lax_checking_of_a_bastion_is_overridden(operator, words):
    ended(operator.new(*DISKS), 0)
    bastion, config = operator.hosts["two"], operator.home / ".ssh/config"
    config.write_text(
        f"Host jump\n Port {bastion.port}\n ProxyJump none\n{config.read_text()} ProxyJump jump\n"
    )
    operator.known.write_text("")
    bastion.logins = 0
    result = operator.run(*words, cwd=operator.folder)
    assert "No host key" in result.stdout + result.stderr and not bastion.logins
