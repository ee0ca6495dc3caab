import base64
import os
import re
import subprocess
from dataclasses import replace

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.settings import SettingsError
from strongbox.pki.keystores import StoreType, build_store_paths
from strongbox.roles.kafka import files
from strongbox.roles.kafka.cli_tool_list import TOOLS
from strongbox.roles.kafka.files import expected_start_digests, render_broker_files
from strongbox.roles.kafka.layout import BrokerLayout
from strongbox.roles.kafka.shell_commands import list_checked_listeners
from strongbox.services.broker_controller_common import QuorumAccess, ZookeeperAccess
from tests.support.hosts import host_files
from tests.support.roles.kafka.files import (
    COMMON,
    COMPANY,
    PEM,
    PKCS12,
    file,
    host,
    properties,
    shown,
)
from tests.support.roles.kafka.settings import PROVIDER

CLIENT, INTERNAL = "listener.name.client.ssl.", "listener.name.internal.ssl."
ZOOKEEPERS = "zk1.example.test:2182,zk2.example.test:2182,zk3.example.test:2182/kafka"


EXPECTED = b"""
# Every listener is TLS.
listeners=INTERNAL://:9093,CLIENT://:9094
listener.security.protocol.map=INTERNAL:SSL,CLIENT:SSL
inter.broker.listener.name=INTERNAL
ssl.client.auth=required
listener.name.client.ssl.client.auth=required
listener.name.client.ssl.truststore.location=/srv/strongbox/kafka/tls/client-trust.pem
# Nothing is allowed that nobody has allowed.
authorizer.class.name=strongbox.RightsInZookeeper
allow.everyone.if.no.acl.found=false
super.users=User:broker@cluster;User:admin@operators
auto.create.topics.enable=false
unclean.leader.election.enable=false
# ZooKeeper is reached over mutual TLS in a folder of its own, the first time with patience.
zookeeper.connect=zk1.example.test:2182,zk2.example.test:2182,zk3.example.test:2182/kafka
zookeeper.set.acl=true
zookeeper.ssl.client.enable=true
zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty
zookeeper.ssl.protocol=TLSv1.3
zookeeper.ssl.endpoint.identification.algorithm=HTTPS
zookeeper.connection.timeout.ms=120000
"""


def test_default_config_enforces_tls_and_authorization():
    config = properties(host())
    assert host_files.properties(EXPECTED).items() <= config.items()
    assert "security.inter.broker.protocol" not in config


SETTINGS = {
    "kafka_client_auth": "none",
    "kafka_super_users": ["ops@operators"],
    "kafka_client_advertised_name": "lb.example.test",
    "kafka_client_advertised_port": 443,
    "kafka_default_replication_factor": 5,
    "kafka_min_insync_replicas": 3,
    "kafka_config": {"broker.rack": "a\\b", "zookeeper.connection.timeout.ms": 20000},
}
EXPECTED_BY_SETTINGS = rb"""
listener.name.client.ssl.client.auth=none
listener.name.internal.ssl.client.auth=required
super.users=User:broker@cluster;User:admin@operators;User:ops@operators
advertised.listeners=INTERNAL://kafka1.example.test:9093,CLIENT://lb.example.test:443
# Kafka's own topics follow the settings for others.
default.replication.factor=5
offsets.topic.replication.factor=5
transaction.state.log.replication.factor=5
min.insync.replicas=3
transaction.state.log.min.isr=3
broker.rack=a\\b
zookeeper.connection.timeout.ms=20000
"""


def test_settings_are_rendered_into_server_properties():
    expected = host_files.properties(EXPECTED_BY_SETTINGS)
    assert expected.items() <= properties(host(**SETTINGS)).items()


def test_internal_listener_uses_tls_1_3_and_the_cluster_truststore():
    config = properties(host())
    assert config[f"{INTERNAL}enabled.protocols"] == "TLSv1.3"
    assert config[f"{INTERNAL}truststore.location"] == PEM.internal.truststore
    assert config[f"{INTERNAL}endpoint.identification.algorithm"] == "https"


def test_cipher_suites_match_the_protocols_and_have_forward_secrecy():
    both, only = properties(host()), properties(host(kafka_client_tls_protocols=["TLSv1.3"]))
    assert both[f"{CLIENT}enabled.protocols"] == "TLSv1.3,TLSv1.2"
    suites = both[f"{CLIENT}cipher.suites"].split(",")
    assert all(re.fullmatch(r"TLS_(ECDHE_(ECDSA|RSA)_WITH_)?AES_\d+_GCM_SHA\d+", s) for s in suites)
    assert "ECDHE" not in only[f"{CLIENT}cipher.suites"]
    # A protocol of TLSv1.2 would forbid 1.3.
    assert both[f"{CLIENT}protocol"] == "TLSv1.3"


LOGIN_LIMIT = "sasl.server.max.receive.size"


def test_extra_listener_mirrors_the_client_listener_with_its_own_stores():
    own = build_store_paths(f"{BrokerLayout(COMMON.base_dir).tls}/partners", StoreType.PEM)
    of = host(
        replace(PEM, added={"PARTNERS": own}),
        kafka_listeners={"PARTNERS": {"port": 9095, "advertised": "kafka{id}.partners.example"}},
    )
    config = properties(of)
    assert config["listeners"] == "INTERNAL://:9093,CLIENT://:9094,PARTNERS://:9095"
    assert config["advertised.listeners"].endswith(",PARTNERS://kafka1.partners.example:9095")
    assert config["listener.security.protocol.map"].endswith(",PARTNERS:SSL")
    prefixes = ("listener.name.client.", "listener.name.partners.")
    client, partners = (
        {key.removeprefix(prefix): text for key, text in config.items() if key.startswith(prefix)}
        for prefix in prefixes
    )
    assert partners.pop("ssl.keystore.location") == own.keystore
    assert partners.pop("ssl.truststore.location") == own.truststore
    assert partners.items() < client.items()
    assert own.keystore in of.keystore_and_truststore_files


@pytest.mark.parametrize(("declared", "limit"), [({}, 65536), ({LOGIN_LIMIT: 200_000}, 200_000)])
def test_requests_before_a_sasl_login_are_limited(declared, limit):
    of = host(
        replace(PEM, added={"PARTNERS": PEM.client}),
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_config=declared,
    )
    lines = file(of, "server.properties").content.decode().splitlines()
    assert [it for it in lines if it.startswith(LOGIN_LIMIT)] == [f"{LOGIN_LIMIT}={limit}"]
    assert LOGIN_LIMIT not in properties(host())  # so clusters without SASL need no restart


@pytest.mark.parametrize(("auth", "shown"), [("scram", "none"), ("certificate+scram", "required")])
def test_scram_listener_uses_sasl_ssl_with_reauthentication(auth, shown):
    of = host(
        replace(PEM, added={"PARTNERS": PEM.client}),
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": auth}},
    )
    config, own = properties(of), "listener.name.partners."
    assert config["listener.security.protocol.map"] == "INTERNAL:SSL,CLIENT:SSL,PARTNERS:SASL_SSL"
    assert config[f"{own}ssl.client.auth"] == shown
    assert config[f"{own}sasl.enabled.mechanisms"] == "SCRAM-SHA-512,SCRAM-SHA-256"
    assert config[f"{own}connections.max.reauth.ms"] == "3600000"
    assert config[f"{own}principal.builder.class"] == "strongbox.PasswordNames"
    assert f"{own}ssl.principal.mapping.rules" not in config


def test_external_ca_listener_uses_its_truststore_and_listed_principals():
    own = build_store_paths(f"{BrokerLayout(COMMON.base_dir).tls}/company", StoreType.PEM)

    def declared(**names):
        listener = {"port": 9095, "issuers": "company.pem", "applications": names}
        return host(replace(PEM, added={"COMPANY": own}), kafka_listeners={"COMPANY": listener})

    of = declared(billing="CN=billing")
    config, prefix = properties(of), "listener.name.company."
    assert config[f"{prefix}ssl.client.auth"] == "required"
    assert config[f"{prefix}ssl.truststore.location"] == own.truststore
    assert config[f"{prefix}principal.builder.class"] == "strongbox.ListedNames"
    assert f"{prefix}ssl.principal.mapping.rules" not in config
    listed = file(of, "applications")
    assert (listed.path, listed.mode) == (config["strongbox.applications"], "640")
    authority = base64.b64encode(COMPANY.public_bytes(Encoding.DER))
    assert listed.content == b"COMPANY %s\nCOMPANY billing CN=billing\n" % authority
    # Applications can be added and removed without a restart.
    assert expected_start_digests(declared(orders="CN=orders")) == expected_start_digests(of)
    assert file(declared(), "applications").content == b"COMPANY %s\n" % authority
    # A broker that still has the listener accepts no client on it.
    assert file(host(), "applications").content == b""


def test_oidc_listener_accepts_tokens_of_one_issuer():
    own = build_store_paths(f"{BrokerLayout(COMMON.base_dir).tls}/staff", StoreType.PEM)

    def declared(**changes):
        provider = {**PROVIDER, "ca_file": "company-web.pem"}
        listener = {"port": 9095, "auth": "oidc", "provider": provider, **changes}
        return host(replace(PEM, added={"STAFF": own}), kafka_listeners={"STAFF": listener})

    of = declared(applications={"billing": "9c1e"}, people="example.com")
    config, prefix = properties(of), "listener.name.staff."
    assert "STAFF:SASL_SSL" in config["listener.security.protocol.map"]
    assert config[f"{prefix}ssl.client.auth"] == "none"
    assert config[f"{prefix}principal.builder.class"] == "strongbox.TokenNames"
    assert config[f"{prefix}sasl.enabled.mechanisms"] == "OAUTHBEARER"
    oauth_options = {
        name.removeprefix(f"{prefix}oauthbearer.sasl."): value
        for name, value in config.items()
        if name.startswith(f"{prefix}oauthbearer")
    }
    assert oauth_options["oauthbearer.expected.issuer"] == PROVIDER["issuer"]
    assert oauth_options["oauthbearer.expected.audience"] == "kafka"
    assert "-----BEGIN CERTIFICATE-----" in oauth_options["jaas.config"]
    # Kafka 4 fetches signing keys only from URLs listed here.
    unit = file(of, "kafka.service").content.decode()
    assert f"sasl.oauthbearer.allowed.urls={PROVIDER['keys']} " in unit
    assert "allowed.urls" not in file(host(), "kafka.service").content.decode()
    assert file(of, "applications").content == (
        b"STAFF billing 9c1e\nSTAFF @example.com preferred_username\n"
        b"STAFF:proof sub service-{azp}\n"
    )
    # Applications can be added and removed without a restart.
    assert expected_start_digests(declared()) == expected_start_digests(of)
    # A name with an e-mail address is never an application, even without `people`.
    assert file(declared(), "applications").content.startswith(b"STAFF @ preferred_username\n")


def test_pem_stores_need_no_password_settings():
    assert not [key for key in properties(host()) if "password" in key]
    assert not [key for key in properties(host(), "cli.properties") if "password" in key]
    assert "config.providers" not in properties(host())


def test_pkcs12_passwords_are_config_provider_references_for_the_cli_only():
    """A broker reads the passwords itself, as it resolves no references."""
    assert not [key for key in properties(host(PKCS12)) if re.search("password|provider", key)]
    config = properties(host(PKCS12), "cli.properties")
    passwords = {key: value for key, value in config.items() if key.endswith("password")}
    assert len(passwords) == 3
    assert {*passwords.values()} == {"${dir:/srv/strongbox/kafka/tls:internal.password}"}
    assert config["config.providers.dir.param.allowed.paths"] == "/srv/strongbox/kafka/tls"
    assert config["config.providers.dir.class"].endswith(".DirectoryConfigProvider")


def test_zookeeper_client_gets_store_passwords_by_file_path():
    """Kafka's own setting is read only once, so a renewed store would disconnect all brokers."""
    assert not [k for k in properties(host(PKCS12)) if k.startswith("zookeeper") and "passw" in k]
    unit = file(host(PKCS12), "kafka.service").content.decode()
    given = re.findall(r"-Dzookeeper.ssl.(\w+).passwordPath=(\S+)", unit)
    path = "/srv/strongbox/kafka/tls/zookeeper.password"
    assert given == [("keyStore", path), ("trustStore", path)]


def names(config, listener, distinguished_name):
    """Map a subject to a principal as Kafka does: by the first rule that matches all of it."""
    rules = config[f"listener.name.{listener}.ssl.principal.mapping.rules"]
    parsed = re.findall(r"RULE:([^/]*)/([^/]*)/(?:,|$)", rules)
    assert "".join(f"RULE:{a}/{b}/," for a, b in parsed) == f"{rules},"
    for pattern, replacement in parsed:
        if re.fullmatch(pattern, distinguished_name):
            return re.sub(pattern, replacement.replace("$1", r"\1"), distinguished_name)
    return None


@pytest.mark.parametrize(
    ("listener", "name", "principal"),
    [
        ("internal", "CN=kafka1.example.test,OU=brokers,O=payments", "broker@cluster"),
        ("internal", "CN=admin,OU=operators,O=payments", "admin@operators"),
        ("internal", "CN=app,OU=clients,O=payments", None),
        ("internal", "CN=admin,OU=operators,O=other", None),
        ("internal", "CN=admin,OU=operators,O=payments,C=DE", None),
        ("internal", "CN=x,CN=admin,OU=operators,O=payments", None),
        ("client", "CN=app-1.x_y,OU=clients,O=payments", "app-1.x_y"),
        ("client", "CN=broker@cluster,OU=clients,O=payments", None),
        ("client", "CN=kafka1,OU=brokers,O=payments", None),
        ("client", "CN=admin,OU=operators,O=payments", None),
        ("client", "CN=a\\,OU\\=operators,OU=clients,O=payments", None),
        ("client", "CN=a+UID=b,OU=clients,O=payments", None),
    ],
)
def test_certificate_subjects_map_to_the_expected_principals(listener, name, principal):
    assert names(properties(host()), listener, name) == principal


@given(
    st.text(st.characters(exclude_categories=["Cs"]), min_size=1),
    st.sampled_from(["clients", "brokers", "operators", "x"]),
)
def test_no_client_certificate_maps_to_a_super_user(common_name, unit):
    escaped = re.sub(r'([,+"\\<>;=#])', r"\\\1", common_name)
    config = properties(host())
    principal = names(config, "client", f"CN={escaped},OU={unit},O=payments")
    assert f"User:{principal}" not in config["super.users"].split(";")
    assert principal is None or "@" not in principal


def test_renewed_stores_for_zookeeper_need_no_restart():
    """The ZooKeeper client rereads them itself."""
    stores = shown(PKCS12)
    assert not {stores.keystore, stores.truststore} & set(
        host(PKCS12).keystore_and_truststore_files
    )


def test_changing_the_broker_list_for_cli_tools_needs_no_restart():
    more = replace(host(), brokers=[*host().brokers, "kafka4.example.test:9093"])
    assert render_broker_files(more) != render_broker_files(host())
    assert expected_start_digests(more) == expected_start_digests(host())
    # Nor does a change in the inventory's host order.
    ensemble = host().ensemble
    shuffled = replace(host(), ensemble=replace(ensemble, servers=sorted(ensemble.servers)))
    assert render_broker_files(shuffled) == render_broker_files(host())


@pytest.mark.parametrize("of", [PEM, PKCS12])
def test_readiness_is_a_verified_handshake_on_both_listeners(of):
    internal, client = list_checked_listeners(host(of))
    assert [(item.name, item.port) for item in (internal, client)] == [
        ("kafka1.example.test", 9093),
        ("kafka1.example.test", 9094),
    ]
    assert (internal.keystore, internal.trusted) == (
        of.internal.keystore,
        (of.internal.truststore,),
    )
    assert (client.keystore, client.trusted) == ("", (of.client.truststore, of.client.keystore))


class Cli:
    """The rendered kafka-cli with a Java that prints its arguments and exits with 42."""

    def __init__(self, folder, user, uid):
        self.folder = folder
        self.bin = folder / "bin"
        self.bin.mkdir()
        self._script(
            "java", 'cat /dev/fd/3 >&2; printf "%s\\n" "$@"; env | sed "s/^/env /"; exit 42'
        )
        self._script("id", f'if [ "$1" = -un ]; then echo {user}; else echo {uid}; fi')
        self._script("setpriv", 'printf "setpriv %s\\n" "$*"')
        self._script("unshare", '[ "$1" = --mount ] && shift && exec "$@"')
        self._script("mount", 'printf "mount %s\\n" "$*"')
        common = COMMON.model_copy(update={"java": f"{self.bin}/java"})
        self.path = folder / "kafka-cli"
        self.path.write_bytes(file(host(common=common), "kafka-cli").content)
        self.path.chmod(0o755)

    def _script(self, name, body):
        (self.bin / name).write_text(f"#!/bin/sh\n{body}\n")
        (self.bin / name).chmod(0o755)

    def run(self, *arguments, **more):
        environment = {**os.environ, "PATH": f"{self.bin}:/usr/bin:/bin", "JAVA_TOOL_OPTIONS": "-X"}
        environment |= more
        return subprocess.run(
            [str(self.path), *arguments], env=environment, capture_output=True, text=True,
            check=False,
        )  # fmt: skip

    def java(self, *arguments):
        """Return Java's arguments after the class path, and those before it."""
        result = self.run(*arguments)
        assert result.returncode == 42, "the tool's own exit code"
        words = result.stdout.splitlines()
        assert not [word for word in words if word.startswith("env ") and "JAVA" in word]
        at = words.index("-cp")
        return [word for word in words[at + 2 :] if not word.startswith("env ")], words[:at]


@pytest.fixture
def cli(tmp_path):
    return Cli(tmp_path, "kafka", 951)


BOOTSTRAP = "kafka1.example.test:9093,kafka2.example.test:9093,kafka3.example.test:9093"
FILE = "/dev/fd/3"


@pytest.mark.parametrize(
    ("typed", "to_java"),
    [
        ("topics --list", ["--bootstrap-server", BOOTSTRAP, "--command-config", FILE, "--list"]),
        (
            "topics --bootstrap-server other:1 --list",
            ["--command-config", FILE, "--bootstrap-server", "other:1", "--list"],
        ),
        (
            "configs --command-config=/mine --describe",
            ["--bootstrap-server", BOOTSTRAP, "--command-config=/mine", "--describe"],
        ),
        (
            "cluster cluster-id",
            ["cluster-id", "--bootstrap-server", BOOTSTRAP, "--config", FILE],
        ),
    ],
    ids=["servers and identity", "other servers", "another identity", "a subcommand comes first"],
)
def test_cli_adds_bootstrap_server_and_config_unless_given(cli, typed, to_java):
    words, _ = cli.java(*typed.split())
    assert words[1:] == to_java


@pytest.mark.parametrize("name", ["topics", "kafka-topics", "kafka-topics.sh", "topics.sh"])
def test_cli_accepts_kafkas_own_tool_names(cli, name):
    # --config is a topic's setting, not a file.
    words, _ = cli.java(name, "--config", "a=1 2")
    assert words[0] == "org.apache.kafka.tools.TopicCommand"
    assert words[-4:] == ["--command-config", FILE, "--config", "a=1 2"]


def test_zookeeper_shell_connects_over_tls_with_the_brokers_keystore(cli):
    words, options = cli.java("zookeeper-shell", "get", "/controller")
    assert words[1:3] == ["-server", ZOOKEEPERS]
    assert "-Dzookeeper.client.secure=true" in options
    assert f"-Dzookeeper.ssl.keyStore.location={shown(PEM).keystore}" in options


def test_cli_without_arguments_lists_the_tools(cli):
    for arguments_ in ([], ["--help"]):
        result = cli.run(*arguments_)
        assert result.returncode == 0
        for tool in TOOLS:
            assert re.search(rf"^  {tool.name} +{re.escape(tool.summary)}$", result.stdout, re.M)


@pytest.mark.parametrize(
    ("person", "name"),
    [("alice", "alice"), ("EXAMPLE\\Alice B.", "EXAMPLE_Alice_B."), ("", "kafka")],
)
def test_cli_puts_the_sudo_user_into_the_client_id(cli, person, name):
    output = cli.run("topics", "--list", SUDO_USER=person).stderr
    assert output.endswith(f"\nclient.id=cli-{name}\n")


@pytest.mark.parametrize(
    "arguments",
    [
        ("configs", "--add-config", "listener.name.client.ssl.key.password=kettle"),
        ("configs", "--add-config", "SCRAM-SHA-512=[iterations=8192,password=kettle]"),
        ("configs", "--add-config=SCRAM-SHA-256=[password=${kettle:1}]"),
        ("configs", "--add-config", "SCRAM-SHA-512=[salt=a2V0,saltedpassword=kettle]"),
        ("configs", "--add-config", "retention.ms=1,PLUGIN_API_KEY = kettle"),
        ("configs", "--add-config", "ssl.key.password=$kettle"),
        ("configs", "--add-config", "ssl.key.password=${dir:/srv:file}kettle"),
        ("configs", "--add-config", "ssl.key.password=\nkettle"),
        ("configs", "--add-config", "ssl.key.password=\udcffkettle"),
        ("configs", "--add-config", "delegation.token.master.key=kettle"),
        ("kafka-console-producer.sh", "--producer-property=sasl.jaas.config=kettle"),
        ("console-consumer", "--property", "schema.registry.url=https://me:kettle@registry"),
        ("console-consumer", "--formatter-property", 'options={"clientSecret": "kettle"}'),
        ("producer-perf-test", "--producer-props", "acks=1", "ssl.keystore.key=kettle"),
        ("topics", "--config", "x=-----BEGIN PRIVATE KEY-----kettle"),
        ("topics", "--password", "kettle"),
        ("zookeeper-shell", "addauth", "digest", "me:kettle"),
        ("zookeeper-shell", "setAcl", "/a", "digest:me:kettle:cdrwa"),
    ],
)
def test_cli_refuses_a_secret_in_its_arguments(cli, arguments):
    result = cli.run(*arguments)
    assert (result.returncode, result.stdout) == (64, "")
    assert "--add-config-file /srv/strongbox/kafka/tmp/secret" in result.stderr
    assert "kettle" not in result.stderr


@pytest.mark.parametrize(
    "argument",
    [
        "ssl.key.password=${dir:/srv:file}",
        "ssl.key.password=${dir:/srv:file},retention.ms=1",
        "ssl.key.password",
        "SCRAM-SHA-512",
        "print.key=true",
        "password-resets",
        "--topic=api-token",
        "secret:0,1",
        "delegation.token.max.lifetime.ms=1",
        "ssl.keystore.location=/srv/secret",
        "sasl.oauthbearer.token.endpoint.url=https://login.example.com:8443/token",
        "User:CN=anna@example.com,OU=pass",
    ],
)
def test_cli_runs_with_an_argument_that_only_names_a_secret(cli, argument):
    result = cli.run("configs", "--add-config", argument)
    assert result.returncode == 42 and argument in result.stdout


def test_cli_refuses_a_secret_before_it_advises_sudo(tmp_path):
    result = Cli(tmp_path, "anna", 1000).run("configs", "--add-config", "password=kettle")
    assert result.returncode == 64 and "needs root" not in result.stderr


def test_cli_refuses_an_unknown_tool(cli):
    result = cli.run("topisc")
    assert (result.returncode, result.stdout) == (64, "")
    assert "there is no tool 'topisc'" in result.stderr


@pytest.mark.parametrize(
    ("tool", "needs"),
    [("share-groups", "Kafka 4"), ("kafka-groups.sh", "Kafka 4"), ("features", "KRaft")],
)
def test_cli_says_what_a_tool_of_other_clusters_needs(cli, tool, needs):
    result = cli.run(tool, "--list")
    assert (result.returncode, result.stdout) == (64, "")
    assert f" needs {needs}, and this broker " in result.stderr


def test_cli_drops_root_to_the_service_user_and_tells_others_to_use_sudo(tmp_path):
    result = Cli(tmp_path, "root", 0).run("topics", "--list")
    folder = "/srv/strongbox/kafka/tmp"
    assert result.stdout == (
        f"mount --bind {folder} {folder}\n"
        f"mount -o remount,bind,nosuid,nodev,exec {folder}\n"
        "setpriv --reuid=kafka --regid=kafka --init-groups --no-new-privs --bounding-set=-all "
        f"--inh-caps=-all {tmp_path}/kafka-cli topics --list\n"
    )
    (tmp_path / "other").mkdir()
    result = Cli(tmp_path / "other", "deploy", 1000).run("topics", "--list")
    assert result.returncode == 77
    assert "sudo kafka-cli topics" in result.stderr


def test_cli_names_unlock_if_its_volume_is_missing(tmp_path):
    cli = Cli(tmp_path, "root", 0)
    (mount,) = tmp_path.rglob("mount")
    mount.write_text("#!/bin/sh\nexit 32\n")
    result = cli.run("topics", "--list")
    assert (result.returncode, result.stdout) == (69, "")
    assert "strongbox run unlock" in result.stderr


def test_log_dirs_are_subfolders_of_the_data_volumes():
    many = replace(host(), data_volumes=["/srv/a", "/srv/b"])
    assert properties(many)["log.dirs"] == "/srv/a/kafka,/srv/b/kafka"
    unit = file(many, "kafka.service").content.decode()
    assert "ReadWritePaths=/srv/strongbox/kafka /srv/a /srv/b\n" in unit
    folders = [item.path for item in render_broker_files(many)]
    assert folders.index("/srv/a") < folders.index("/srv/a/kafka")


@pytest.mark.parametrize(
    ("settings", "listeners"),
    [
        ({}, "INTERNAL,CLIENT"),
        ({"kafka_client_auth": "none"}, "INTERNAL"),
        ({"kafka_join_tls_records": False}, None),
    ],
)
def test_tls_records_are_joined_on_listeners_that_authenticate_clients(settings, listeners):
    assert properties(host(**settings)).get("strongbox.tls.join.listeners") == listeners


JOINS = {"brokers": {1: "old1:9092"}, "listeners": {"PLAINTEXT": 9092, "MORE": 9095}}
IN_PLAIN = """\
listeners=INTERNAL://:9093,CLIENT://:9094,PLAINTEXT://:9092,MORE://:9095
inter.broker.listener.name=PLAINTEXT
super.users=User:broker@cluster;User:admin@operators
strongbox.refuses=false
"""


def test_broker_joining_a_zookeeper_cluster_also_gets_its_plaintext_listeners():
    joins = JOINS | {"zookeeper": "old1:2181/old", "protocol": "2.8", "creates_topics": True}
    joined = replace(
        host(kafka_broker_id=101, kafka_joins=joins),
        ensemble=ZookeeperAccess(["old1:2181"], "/old", None),
    )
    rendered = properties(joined)
    assert host_files.properties(IN_PLAIN.encode()).items() <= rendered.items()
    assert rendered["zookeeper.connect"] == "old1:2181/old"
    assert rendered["inter.broker.protocol.version"] == "2.8"
    assert rendered["auto.create.topics.enable"] == "true"
    assert rendered["listener.security.protocol.map"].endswith("PLAINTEXT:PLAINTEXT,MORE:PLAINTEXT")
    assert properties(joined, "cli.properties")["security.protocol"] == "PLAINTEXT"


def test_broker_joining_a_kraft_cluster_uses_its_plaintext_controller_listener():
    joins = JOINS | {"controllers": "1@old1:9093"}
    quorum = QuorumAccess(["old1:9093"], PEM.internal, 101, voters="1@old1:9093",
                    listeners={"CONTROLLER": 9093}, plain="CONTROLLER")  # fmt: skip
    joined = host(kafka_broker_id=101, kafka_joins=joins)
    rendered = properties(replace(joined, quorum=quorum, ensemble=None))
    assert host_files.properties(IN_PLAIN.encode())["listeners"] == rendered["listeners"]
    assert rendered["controller.quorum.voters"] == "1@old1:9093"
    assert rendered["listener.security.protocol.map"].endswith(",CONTROLLER:PLAINTEXT")
    assert not [name for name in rendered if name.startswith("listener.name.controller")]
    assert "controller.quorum.bootstrap.servers" not in rendered


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"kafka_broker_id": 1}, "kafka_broker_id is 1, which is already a node ID in the old"),
        (
            {"kafka_client_port": 9092},
            "PLAINTEXT has port 9092, which the new brokers use for CLIENT",
        ),
        (
            {
                "kafka_joins": {
                    "brokers": {1: "old1:9092"},
                    "listeners": {"CLIENT": 9092},
                    "controllers": "9@old1:9093",
                }
            },
            "CLIENT is also the name of a listener",
        ),
        ({"kafka_client_auth": "none"}, "cannot be combined with kafka_joins"),
        ({"kafka_joins": JOINS}, "needs either 'zookeeper' or 'controllers'"),
        ({"kafka_joins": JOINS | {"zookeeper": "old1:2181"}}, "'protocol' is required with"),
        ({"kafka_joins": JOINS | {"controllers": "old1"}}, "'old1' is not a comma-separated list"),
    ],
)
def test_conflicting_kafka_joins_settings_are_refused(settings, message):
    joins = JOINS | {"controllers": "9@old1:9093"}
    with pytest.raises(SettingsError, match=re.escape(message)):
        host(**{"kafka_broker_id": 101, "kafka_joins": joins} | settings)


@pytest.mark.parametrize("name", ["socket.send", "socket.receive", "replica.socket.receive"])
def test_the_kernel_sizes_socket_buffers_unless_kafka_config_does(name):
    key = f"{name}.buffer.bytes"
    for config, expected in (({}, "-1"), ({key: 65536}, "65536")):
        text = files.render_server_properties(host(kafka_config=config)).decode()
        assert re.findall(rf"^{key}=(.*)", text, re.MULTILINE) == [expected]


def test_a_large_broker_has_enough_open_files_and_time_to_stop():
    unit = host_files.written(render_broker_files(host()), "kafka.service").content.decode()
    assert {"LimitNOFILE=524288", "TimeoutStopSec=1200"} <= {*unit.splitlines()}
