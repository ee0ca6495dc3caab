from types import SimpleNamespace

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.kafka import principal_mapping
from strongbox.roles.kafka.settings import KafkaSettings, problems
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from strongbox.workflows.verify import verification_inputs
from tests.support.roles.kafka.settings import LOGIN, MINIMAL, PROVIDER, cluster, load, staff

SUBJECT = "CN=billing,OU=apps,O=Example Bank"


def company(**changes):
    """Return a listener for certificates from an external CA."""
    applications = {"billing": SUBJECT}
    return {"port": 9095, "issuers": "company.pem", "applications": applications, **changes}


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"issuers": ""}, "set 'issuers' to the file"),
        ({"auth": "certificate+scram"}, "requires auth 'certificate'"),
        (
            {"applications": {"admin@operators": SUBJECT}},
            "'admin@operators' cannot be",
        ),
        ({"applications": {"anonymous": SUBJECT}}, "cannot be a client's name"),
        ({"applications": {"billing": SUBJECT, "orders": SUBJECT}}, "billing and orders both have"),
        ({"applications": {"billing": []}}, "openssl x509 -noout -subject -nameopt RFC2253"),
        ({"applications": {"billing": ""}}, "openssl x509 -noout -subject -nameopt RFC2253"),
        ({"applications": {"billing": "O = Example Bank, CN = billing"}}, "openssl x509 -noout"),
        ({"applications": {"billing": "CN=billing+mail=a@b.test"}}, "attribute mail, which is not"),
        (
            {"applications": {"billing": "CN=billing,1.2.3=#0C0178"}},
            "attribute 1.2.3, which is not",
        ),
        ({"applications": {"billing": r"CN=billing\\,1.2.3=x"}}, "attribute 1.2.3, which is not"),
        ({"applications": {"billing": "CN=billing\nCOMPANY orders CN=x"}}, "has non-printable"),
        ({"applications": {"billing": f"CN={'x' * 65}"}}, "but it was 65.: write it as"),
    ],
)
def test_invalid_external_ca_listener_is_refused_with_the_reason(changes, reason):
    load(kafka_listeners={"COMPANY": company()})
    load(kafka_listeners={"COMPANY": company(applications={})})
    with pytest.raises(SettingsError, match=reason):
        load(kafka_listeners={"COMPANY": company(**changes)})


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"auth": "scram", "applications": {}}, "'provider' require each other"),
        ({"provider": None}, "'provider' require each other"),
        ({"issuers": "company.pem"}, "'issuers' requires auth 'certificate'"),
        ({"crl": "company.crl"}, "set 'issuers' too"),
        ({"crl": ["http://pki.test/company.crl"]}, "nothing is fetched"),
        ({"people": "operators"}, "'operators' is not an e-mail domain"),
        ({"people": "cluster"}, "'cluster' is not an e-mail domain"),
        ({"people": "Example.com"}, "is not an e-mail domain: .* in lower case"),
        ({"applications": {"admin@operators": "9c1e"}}, "'admin@operators' cannot be"),
        ({"applications": {"example.com": "9c1e"}}, "example.com is a domain in 'people'"),
        ({"applications": {"billing": {"subject": SUBJECT}}}, "billing needs its token's claim"),
        ({"applications": {"billing": ""}}, "billing needs its token's claim"),
        ({"applications": {"billing": "x\nSTAFF admin y"}}, "or non-printable characters"),
        ({"applications": {"billing": "9c1e", "orders": "9c1e"}}, "billing and orders both have 9"),
        *(
            ({"provider": PROVIDER | changed}, reason)
            for changed, reason in (
                ({"keys": "http://login.example.com/certs"}, "is not an https URL"),
                ({"keys": "https://a.example/certs,https://b.example"}, "is not an https URL"),
                ({"issuer": "login.example.com"}, "is not an https URL"),
                ({"audience": "kafka,mail"}, "is not one word"),
                ({"person_client": None}, "set 'auth' to 'oidc', and set 'person_client'"),
                ({"secret": "x"}, "unknown key 'secret': the keys are issuer, "),
            )
        ),
    ],
)
def test_invalid_oidc_listener_is_refused_with_the_reason(changes, reason):
    load(kafka_listeners={"STAFF": staff()})
    load(kafka_listeners={"STAFF": staff(applications={}, people=[])})
    with pytest.raises(SettingsError, match=reason):
        load(kafka_listeners={"STAFF": staff(**changes)})


def test_oidc_listener_is_reported_as_a_weaker_setting():
    settings = load(kafka_listeners={"STAFF": staff()})
    (line,) = verification_inputs.list_weaker_settings(
        SimpleNamespace(kafka=settings, other_services=())
    )
    assert line.startswith(f"kafka_listeners: STAFF: provider: issuer = {LOGIN!r}: the listener")


def test_openssl_style_subjects_are_converted_to_the_java_format():
    written = {
        "billing": [f"subject={SUBJECT}", "CN=billing,O=Example Bank"],
        "orders": {"subject": r"emailAddress=a@b.test,street=x,CN=M\C3\BCller\, S=1"},
        "payroll": r"postalCode=80331+CN=\ payroll ltd.,jurisdictionC=DE,SN=M\C3\BCller",
    }
    settings = load(kafka_listeners={"COMPANY": company(applications=written)})
    assert principal_mapping.render_principal_mapping(
        settings.external_apps_by_listener, {}
    ).decode().splitlines() == [
        f"COMPANY billing {SUBJECT}",
        "COMPANY billing CN=billing,O=Example Bank",
        r"COMPANY orders emailAddress=a@b.test,STREET=x,CN=Müller\, S\=1",
        r"COMPANY payroll postalCode=80331+CN=\ payroll ltd.,jurisdictionC=DE,SN=Müller",
    ]


def test_listener_gets_a_new_keystore_name_when_it_switches_to_an_external_ca():
    """Otherwise a broker started after a killed run could trust the external CA under the principal
    rules for the cluster's own.
    """
    before, after = (
        load(kafka_listeners={"COMPANY": item}).client_listeners[1].keystore_name
        for item in ({"port": 9095}, company())
    )
    assert before != after


def test_listener_issuers_and_applications_must_match_on_all_brokers():
    same = cluster(3, kafka_listeners={"COMPANY": company()})
    assert problems(same) == []
    for changes in ({"issuers": "x"}, {"applications": {"orders": SUBJECT}}):
        other = load(kafka_broker_id=3, kafka_listeners={"COMPANY": company(**changes)})
        (line,) = problems({**same, "kafka3": other})
        assert line.startswith("kafka_listeners differs between kafka1 and kafka3")


@pytest.mark.parametrize(
    "key",
    [
        "listeners",
        "advertised.listeners",
        "listener.security.protocol.map",
        "inter.broker.listener.name",
        "security.inter.broker.protocol",
        "listener.name.client.ssl.client.auth",
        "listener.name.plain.sasl.enabled.mechanisms",
        "ssl.client.auth",
        "ssl.enabled.protocols",
        "ssl.principal.mapping.rules",
        "sasl.enabled.mechanisms",
        "principal.builder.class",
        "authorizer.class.name",
        "allow.everyone.if.no.acl.found",
        "super.users",
        "zookeeper.connect",
        "zookeeper.set.acl",
        "zookeeper.ssl.client.enable",
        "log.dirs",
        "log.dir",
        "config.providers",
        "config.providers.env.class",
        "password.encoder.secret",
        "delegation.token.secret.key",
        "min.insync.replicas",
        "default.replication.factor",
        "offsets.topic.replication.factor",
        "transaction.state.log.min.isr",
        "unclean.leader.election.enable",
        "auto.create.topics.enable",
        "controlled.shutdown.enable",
        "remote.log.storage.system.enable",
        "broker.id",
        "process.roles",
    ],
)
def test_managed_broker_property_in_kafka_config_is_refused_by_name(key):
    with pytest.raises(SettingsError) as error:
        load(kafka_config={key: "x"})
    assert f"{key} is refused: " in str(error.value)


def test_kafka_config_values_are_converted_to_strings():
    settings = load(
        kafka_config={
            "log.retention.hours": 72,
            "log.cleaner.enable": True,
            "log.cleaner.min.cleanable.ratio": 0.3,
            "compression.type": "zstd",
            "zookeeper.session.timeout.ms": "30000",
        }
    )
    assert settings.config == {
        "log.retention.hours": "72",
        "log.cleaner.enable": "true",
        "log.cleaner.min.cleanable.ratio": "0.3",
        "compression.type": "zstd",
        "zookeeper.session.timeout.ms": "30000",
    }


def test_refused_kafka_config_value_is_not_shown_in_the_error():
    canary = "CANARY-in-the-wrong-place"
    with pytest.raises(SettingsError) as error:
        load(kafka_config={"ssl.keystore.password": canary, "log.retention.hours": f"{canary}\n"})
    assert canary not in str(error.value)


ROLES = [
    (KafkaSettings, MINIMAL),
    (ZookeeperSettings, {"zookeeper_id": 1, "zookeeper_archive": "kafka.tgz"}),
]


@pytest.mark.parametrize(("role", "minimal"), ROLES)
@pytest.mark.parametrize(
    "option",
    [
        "-XX:+HeapDumpOnOutOfMemoryError",
        "-XX:HeapDumpPath=/tmp",
        "-XX:AllocateHeapAt=/tmp",
        "-XX:+HeapDumpBeforeFullGC",
        "-XX:StartFlightRecording=filename=/tmp/x.jfr",
        "-XX:+CreateCoredumpOnCrash",
        "-XX:+CrashOnOutOfMemoryError",
        "-XX:-DisableAttachMechanism",
        "-XX:+UsePerfData",
        "-XX:OnOutOfMemoryError=id",
        "-XX:Flags=/tmp/flags",
        "-XX:VMOptionsFile=/tmp/options",
        "-Xlog:gc*:file=/tmp/gc.log",
        "-Xlog:gc:/tmp/gc.log",
        "-XX:-ExitOnOutOfMemoryError",
        "-XX:MaxHeapSize=2g",
        "-XX:MaxRAMPercentage=50",
        "-Xmx2g",
        "-Dcom.sun.management.jmxremote.port=9999",
        "-Djavax.net.debug=all",
        "-Djavax.net.ssl.keyStorePassword=x",
        "-Djava.security.properties=/tmp/x",
        "-Dzookeeper.skipACL=yes",
        "-Dzookeeper.admin.enableServer=true",
        "-Dlog4j.configuration=file:/tmp/x",
        "-Dmy.password=x",
        "-agentlib:jdwp=transport=dt_socket",
        "-agentpath:/tmp/x.so",
        "-javaagent:/tmp/x.jar",
        "-Xrunjdwp:transport=dt_socket",
        "-Xdebug",
        "-cp",
        "@/tmp/arguments",
        "-Dx=$HOME",
        '-Dx="a"',
        "-Dx=a\nExecStartPost=/bin/id",
        "",
    ],
)
def test_jvm_options_that_weaken_security_are_refused(role, minimal, option):
    with pytest.raises(SettingsError, match="is refused"):
        role.load({**minimal, f"{role.prefix}_jvm_options": [option]})


@pytest.mark.parametrize(("role", "minimal"), ROLES)
@pytest.mark.parametrize(
    "option",
    [
        "-XX:+UseZGC",
        "-XX:MaxGCPauseMillis=50",
        "-Xlog:gc*",
        "-Xlog:gc*::uptime",
        "-Xss512k",
        "-Djava.net.preferIPv4Stack=true",
    ],
)
def test_harmless_jvm_options_are_accepted(role, minimal, option):
    role.load({**minimal, f"{role.prefix}_jvm_options": [option]})


def test_min_isr_1_and_a_single_broker_are_allowed_with_explicit_settings():
    assert (
        load(
            kafka_default_replication_factor=2,
            kafka_min_insync_replicas=1,
            kafka_allow_acks_from_one_replica=True,
        ).min_insync_replicas
        == 1
    )
    single = load(
        kafka_default_replication_factor=1,
        kafka_min_insync_replicas=1,
        kafka_allow_acks_from_one_replica=True,
        kafka_allow_unsafe_restart=True,
    )
    assert problems({"kafka1": single}) == []


def test_tls_protocols_are_sorted_strongest_first():
    settings = load(kafka_client_tls_protocols=["TLSv1.2", "TLSv1.3"])
    assert settings.client_tls_protocols == ("TLSv1.3", "TLSv1.2")


def test_super_users_are_the_brokers_the_admin_and_those_added():
    settings = load(kafka_super_users=["ops@operators", "admin@operators"])
    assert settings.super_user_principals == [
        "User:broker@cluster",
        "User:admin@operators",
        "User:ops@operators",
    ]


def test_replication_factor_above_the_broker_count_is_refused():
    assert problems(cluster(3)) == []
    (line,) = problems(cluster(2))
    assert "kafka_default_replication_factor is 3, but there are only 2 brokers" in line


def test_duplicate_broker_id_error_names_both_hosts():
    hosts = {**cluster(3), "kafka3": load(kafka_broker_id=1)}
    assert problems(hosts) == ["kafka_broker_id: kafka1 and kafka3 both have 1"]


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("internal_port", 9999),
        ("client_auth", "none"),
        ("client_tls_protocols", ["TLSv1.3"]),
        ("super_users", ["ops@operators"]),
        ("default_replication_factor", 4),
    ],
)
def test_cluster_wide_settings_must_be_equal_on_all_brokers(field, value):
    hosts = {**cluster(4), "kafka2": load(kafka_broker_id=2, **{f"kafka_{field}": value})}
    assert [f"kafka_{field} differs between kafka1 and kafka2" in x for x in problems(hosts)] == [
        True
    ]


def test_listeners_may_differ_between_brokers_only_in_the_advertised_address():
    def partners(**changes):
        return {"PARTNERS": {"port": 9095, "advertised": "lb.example:1909{id}", **changes}}

    same = cluster(3, kafka_listeners=partners())
    assert problems(same) == []
    assert [item.client_listeners[1].advertised_port for item in same.values()] == [
        19091,
        19092,
        19093,
    ]
    own = load(kafka_broker_id=3, kafka_listeners=partners(advertised="other.example"))
    assert problems({**same, "kafka3": own}) == []
    other = load(kafka_broker_id=3, kafka_listeners=partners(port=9096))
    (line,) = problems({**same, "kafka3": other})
    assert line.startswith("kafka_listeners differs between kafka1 and kafka3")


def test_advertised_port_out_of_range_after_id_substitution_is_refused():
    listeners = {"PARTNERS": {"port": 9095, "advertised": "lb.example:1909{id}"}}
    with pytest.raises(SettingsError, match="PARTNERS is advertised with port 190912"):
        load(kafka_broker_id=12, kafka_listeners=listeners)


@pytest.mark.parametrize(
    "declared",
    [
        {"kafka_listeners": {"PARTNERS": {"port": 9095, "advertised": "lb.example"}}},
        {"kafka_client_advertised_name": "lb.example"},
    ],
)
def test_two_brokers_behind_one_address_are_refused(declared):
    found = problems(cluster(3, **declared))
    assert len(found) == 2
    assert "clients must reach each broker individually" in found[0]
