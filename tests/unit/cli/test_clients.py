"""`strongbox clients` on clusters with several listeners and authentication methods."""

import json
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest

from lab.load import read_properties
from strongbox.cli import common
from strongbox.engine.tls_port_spec import LOGIN
from strongbox.pki import issued_client_certs, keystores
from strongbox.roles.clients.standalone.client_properties import parse_client_properties
from strongbox.wiring import broker_inputs
from strongbox.wiring.shared_role_inputs import authentication_problems
from strongbox.workflows.mirror import cluster_folder
from strongbox.workflows.verify import verification_inputs
from tests.support.cli.client import LISTENERS, as_released
from tests.support.cli.client import site as site
from tests.support.pki import signing_ca
from tests.support.pki.tls import NOW, pem
from tests.support.roles.kafka.settings import staff
from tests.support.roles.messages.bundles import INVENTORY

SUBJECT = "CN=payroll,OU=apps,O=Example Bank"


def company(**application):
    """Return the usual listeners, plus one that accepts client certificates from an external CA."""
    own = {"payroll": {"subject": SUBJECT, **application}}
    return {**LISTENERS, "COMPANY": {"port": 9098, "issuers": "company.pem", "applications": own}}


def test_certificate_for_a_scram_and_mtls_listener_has_the_users_ou(site):
    """With OU=clients, the mTLS listeners would accept the certificate without a password."""
    site.client("billing", "--listener", "BOTH")
    (certificate,) = keystores.parse_pem_certificates(
        site.bundle("billing", "keystore.pem").read_bytes()
    )
    assert certificate.subject.rfc4514_string() == "CN=billing,OU=users,O=payments"


@pytest.mark.parametrize(("listener", "refused"), [("EDGE", True), ("BOTH", False)])
def test_scram_user_cannot_share_a_principal_with_a_certificate_client(site, listener, refused):
    """The clash is refused only if the certificate was issued for a listener without SCRAM."""
    if refused:
        site.write(kafka_users={})
    site.client("billing", "--listener", listener)
    site.write()
    problems = authentication_problems(site.cluster("cluster.py"))
    assert [line.startswith("kafka_users: billing would share") for line in problems] == (
        [True] if refused else []
    )


def test_oidc_bundle_contains_no_secret(site):
    """This covers an application's bundle, and the one that all people of a domain share."""
    site.write(kafka_listeners={"STAFF": staff()}, kafka_users={})
    output = site.client("billing", "--listener", "STAFF", "--location", PLACE)
    assert "replace YOUR-SECRET in the properties with the client secret" in output
    assert {path.name for path in site.folder.glob("clients/billing/*")} == {
        ".gitignore", "check.py", "client-spring.properties", "client.properties",
        "librdkafka.properties", "truststore.pem",
    }  # fmt: skip
    c = read_properties(site.bundle("billing", "librdkafka.properties"))
    assert c["sasl.oauthbearer.client.id"] == "9c1e"
    java = read_properties(site.bundle("billing", "client.properties"))
    assert 'clientId="9c1e" clientSecret="YOUR-SECRET";' in java["sasl.jaas.config"]
    assert java["sasl.mechanism"] == c["sasl.mechanism"] == "OAUTHBEARER"
    assert on_record(site) == ["STAFF"]
    site.client("example.com", "--listener", "STAFF")
    assert site.bundle("example.com", "login.py").exists()
    c = read_properties(site.bundle("example.com", "librdkafka.properties"))
    assert c["sasl.oauthbearer.client.id"] == "kafka-shell"


def test_renewed_oidc_bundle_keeps_the_client_secret_added_by_its_owner(site):
    site.write(kafka_listeners={"STAFF": staff()}, kafka_users={})
    site.client("billing", "--listener", "STAFF")
    java, c = (site.bundle("billing", f"{of}.properties") for of in ("client", "librdkafka"))
    java.write_text(java.read_text().replace("YOUR-SECRET", r's3\\"cret'))
    output = site.renew("billing", "--listener", "STAFF")
    assert "its OIDC client secret was kept in the properties" in output
    assert read_properties(c)["sasl.oauthbearer.client.secret"] == 's3"cret'
    for path in (java, c, site.bundle("billing", "client-spring.properties")):
        settings = parse_client_properties(path.read_bytes())
        assert settings["sasl.oauthbearer.client.secret"] == 's3"cret'
        assert "YOUR-" not in path.read_text()
    # The secret is not kept when the application's OIDC client ID changes.
    site.write(kafka_listeners={"STAFF": staff(applications={"billing": "77aa"})}, kafka_users={})
    site.renew("billing", "--listener", "STAFF")
    assert read_properties(c)["sasl.oauthbearer.client.secret"] == "YOUR-SECRET"


def test_delivery_of_a_bundle_that_its_owner_completes_is_refused(site):
    delivery = {"billing/STAFF": {"command": "true", "location": PLACE}}
    site.write(kafka_listeners={"STAFF": staff()}, kafka_users={}, tls_client_delivery=delivery)
    result = site.run("clients", "issue", *INVENTORY, "billing", "--listener", "STAFF")
    assert result.exit_code == 1 and "a delivery would overwrite" in result.stderr


def compressions(site, name):
    """Return the compression.type of each client properties file in a bundle, by file name."""
    paths = site.folder.glob(f"clients/{name}/*.properties")
    found = {
        path.name: parse_client_properties(path.read_bytes())
        for path in paths
        if path.stem != "messages"
    }
    return {file: settings.get("compression.type") for file, settings in found.items()}


@pytest.mark.parametrize(
    ("name", "declared", "is_compressed"),
    [
        ("orders", {}, True),
        ("orders", {"access_acls": {"orders": {"produces": ["bills"]}}}, True),
        ("orders", {"access_acls": {"orders": {"may": ["All topic bills"]}}}, True),
        ("orders", {"access_acls": {"orders": {"consumes": ["bills"]}}}, False),
        ("example.com", {"kafka_listeners": {"STAFF": staff()}}, False),
    ],
)
def test_bundle_enables_lz4_compression_for_clients_that_may_produce(
    site, name, declared, is_compressed
):
    site.write(**declared | {"kafka_users": {}})
    output = site.client(name, *(["--listener", "STAFF"] if "kafka_listeners" in declared else []))
    assert ("such as KafkaJS, remove compression.type" in output) is is_compressed
    assert {*compressions(site, name).values()} == {"lz4" if is_compressed else None}


def test_java_bundles_let_the_kernel_size_socket_buffers(site):
    site.client("orders")
    for path in site.folder.glob("clients/orders/*.properties"):
        settings = parse_client_properties(path.read_bytes())
        sizes = [settings.get(f"{side}.buffer.bytes") for side in ("send", "receive")]
        # librdkafka refuses properties that it does not know.
        assert sizes == ([None, None] if path.stem == "librdkafka" else ["-1", "-1"]), path.name


def test_renewed_bundle_keeps_its_compression_setting(site):
    """The setting is kept if the bundle was deleted, or was edited in only one of its files."""
    site.client("orders")
    site.renew("orders")
    assert {*compressions(site, "orders").values()} == {"lz4"}
    shutil.rmtree("clients/orders")
    site.renew("orders")
    assert {*compressions(site, "orders").values()} == {"lz4"}
    path = site.bundle("orders", "client.properties")
    path.write_text(path.read_text().replace("compression.type=lz4\n", ""))
    site.renew("orders")
    assert {*compressions(site, "orders").values()} == {None}
    shutil.rmtree("clients/orders")
    site.renew("orders")
    assert {*compressions(site, "orders").values()} == {None}


def test_verify_expects_an_oidc_port_to_need_a_login_and_no_client_certificate(site):
    site.write(kafka_listeners={"STAFF": staff()}, kafka_users={})
    declared = site.cluster("cluster.py")
    stores = broker_inputs.stores(declared, next(iter(declared.brokers.values())))
    (port,) = [it for store in stores.values() for it in store.listeners if it.name == "STAFF"]
    assert (port.protocol, port.certificate) == (LOGIN, False)


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("orders", "orders is not among the applications or people of STAFF"),
        ("anna@example.com", "all people of a domain share one bundle: use the name example.com"),
        ("anna@example.org", "is not among the applications or people"),
    ],
)
def test_principal_not_listed_on_an_oidc_listener_gets_no_bundle(site, name, reason):
    site.write(kafka_listeners={"STAFF": staff()}, kafka_users={})
    refused = site.run("clients", "issue", *INVENTORY, name, "--listener", "STAFF")
    assert (refused.exit_code, reason in refused.output) == (1, True), refused.output


def on_record(site):
    return [
        item.listener
        for item in issued_client_certs.load_issued_cert_records(site.folder / "ca" / "payments")
    ]


def test_forgetting_a_bundle_for_one_listener_keeps_the_records_of_the_others(site):
    site.client("orders")
    site.client("orders", "--listener", "EDGE", "--out", "edge")
    assert "removed from the list of issued certificates for EDGE. Its certificate" in site.forget(
        "orders", "--listener", "EDGE"
    )
    assert on_record(site) == [""]
    site.client("orders", "--listener", "EDGE", "--out", "edge2")
    site.forget("orders", "--listener", "CLIENT")
    assert on_record(site) == ["EDGE"]


def test_forget_reports_each_removed_record_and_what_stays_valid(site):
    site.write(kafka_users={})
    site.client("billing")
    user = {**site.settings["kafka_users"]["billing"], "same_as_certificate": True}
    site.write(kafka_users={"billing": user})
    site.client("billing", "--listener", "PARTNERS", "--out", "partners")
    certificate, password = site.forget("billing").splitlines()
    assert (
        "billing was removed from the list of issued certificates. Its certificate stays valid "
        "until" in certificate
    )
    assert "for PARTNERS. This does not remove its password" in password
    assert "no longer in kafka_users" in password
    assert on_record(site) == []


def test_renewal_does_not_switch_a_bundle_to_another_listener(site):
    site.client("billing", "--listener", "PARTNERS")
    user = {**site.settings["kafka_users"]["billing"], "same_as_certificate": True}
    site.write(kafka_users={"billing": user})
    refused = site.run("clients", "renew", *INVENTORY, "billing")
    assert refused.exit_code == 1
    assert "billing has no bundle for CLIENT" in refused.output
    assert "`strongbox clients renew -i cluster.py --listener PARTNERS billing`" in refused.output
    site.renew("billing", "--listener", "PARTNERS")
    assert on_record(site) == ["PARTNERS"]


PLACE = "/etc/orders/kafka"


def used_in(folder):
    return read_properties(folder / "librdkafka.properties")["ssl.ca.location"].rpartition("/")[0]


def printed(site):
    """Return the arguments of the renewal command that a CA rotation prints for the only client."""
    (identity,) = issued_client_certs.load_issued_cert_records(site.folder / "ca" / "payments")
    return identity.command.replace("INVENTORY", "cluster.py").split()[1:]


@pytest.mark.parametrize("handed_over", [False, True])
def test_renewal_reuses_the_options_of_the_first_bundle(site, handed_over):
    options = ("--out", "safe", "--listener", "EDGE", "--location", PLACE + "/", "--days", "30")
    site.client("orders", *options)
    if handed_over:
        shutil.rmtree("safe")
    for _ in range(2):
        result = site.run(*printed(site))
        assert f"safe/orders: User:orders\n  for use in {PLACE}\n" in result.output
        assert used_in(site.folder / "safe/orders") == PLACE
        (certificate, *_) = keystores.parse_pem_certificates(
            Path("safe/orders/keystore.pem").read_bytes()
        )
        assert (certificate.not_valid_after_utc - datetime.now(UTC)).days in (29, 30)
    assert not Path("clients").exists()
    site.renew("orders", "--listener", "EDGE", "--location", "/srv", "--out", "other")
    assert site.run(*printed(site)).exit_code == 0
    assert used_in(site.folder / "other/orders") == "/srv"


def test_bundle_without_a_location_is_renewed_for_its_new_output_folder(site):
    site.client("orders")
    shutil.move("clients", "former")
    site.renew("orders", "--out", "clients2")
    assert used_in(site.folder / "clients2/orders") == str(site.folder / "clients2/orders")


def test_bundle_of_an_earlier_release_is_renewed_for_the_location_in_its_files(site):
    site.client("orders", "--location", PLACE)
    as_released(site)
    assert f"for use in {PLACE}" in site.renew("orders")
    shutil.rmtree("clients")
    site.renew("orders")
    assert used_in(site.folder / "clients/orders") == PLACE


def test_moved_bundle_of_an_earlier_release_suggests_the_location_option(site):
    site.client("orders")
    as_released(site)
    shutil.move("clients", "our clients")
    here = site.folder / "our clients/orders"
    renew = ("orders", "--out", "our clients")
    assert f"if it is used here, run this again with --location '{here}'" in site.renew(*renew)
    site.renew(*renew, "--location", str(here))
    assert used_in(here) == str(here)
    assert "run this again" not in site.renew(*renew)


def test_renewal_asks_for_the_location_of_a_deleted_bundle_of_an_earlier_release(site):
    site.client("orders", "--location", PLACE)
    as_released(site)
    shutil.rmtree("clients")
    assert "renew it again with --location" in site.renew("orders")
    assert f"for use in {PLACE}" in site.renew("orders", "--location", PLACE)
    as_released(site)
    assert "for use in" not in site.renew(
        "orders", "--location", str(site.folder / "clients/orders")
    )


def test_a_bundle_for_a_second_listener_needs_another_folder(site):
    site.client("orders")
    refused = site.run("clients", "issue", *INVENTORY, "orders", "--listener", "EDGE")
    assert refused.exit_code == 1
    assert "choose another folder with --out" in refused.output
    site.client("orders", "--listener", "EDGE", "--out", "edge")
    before = site.bundle("orders", "librdkafka.properties").read_text()
    other = site.run(
        "clients", "renew", *INVENTORY, "orders", "--listener", "EDGE", "--out", "clients"
    )
    assert other.exit_code == 1
    assert "clients/orders is the bundle of User:orders of cluster payments: choose" in other.output
    assert site.bundle("orders", "librdkafka.properties").read_text() == before
    site.renew("orders", "--listener", "EDGE")
    site.renew("orders")
    assert (
        "`strongbox clients renew` replaces"
        in site.run("clients", "issue", *INVENTORY, "orders").output
    )


def test_scram_users_can_be_readers_and_writers_of_encrypted_topics(site):
    topic = {"keys": ["vault:transit/orders"], "writers": ["orders"], "readers": ["billing"]}
    site.write(
        messages_topics={"orders": topic, "bills": {**topic, "writers": ["billing"]}},
        messages_vault_address="https://vault.test",
        messages_vault_token_file="/run/token",
    )
    refused = site.run("messages", "settings", *INVENTORY, "billing")
    assert refused.exit_code == 1
    assert "billing`, with --listener if" in refused.output
    site.client("billing", "--listener", "PARTNERS")
    assert "`strongbox messages settings -i cluster.py billing`" in site.client("orders")


def test_bundle_for_an_external_ca_listener_needs_a_listed_application_and_has_no_key(site):
    Path("company.pem").write_bytes(pem(signing_ca.root("Bank root", NOW).root))
    site.write(kafka_listeners=company())
    refused = site.run("clients", "issue", *INVENTORY, "payrol", "--listener", "COMPANY")
    assert refused.exit_code == 1
    assert "payrol is not among the applications of COMPANY" in refused.output
    output = site.client("payroll", "--listener", "COMPANY")
    assert "put its key and certificate into own.pem" in output
    folder = site.folder / "clients" / "payroll"
    assert not [path for path in folder.iterdir() if b"PRIVATE KEY" in path.read_bytes()]
    settings = read_properties(folder / "librdkafka.properties")
    assert settings["ssl.key.location"] == str(folder / "own.pem")
    assert settings["bootstrap.servers"].endswith(":9098")
    # The bundle is recorded, because a rotation of the cluster's CA must update its truststore.
    assert on_record(site) == ["COMPANY"]
    assert authentication_problems(site.cluster("cluster.py")) == []
    # Renewal never overwrites the application's own key.
    (folder / "own.pem").write_text("a key")
    renew = ("clients", "renew", *INVENTORY, "payroll", "--listener", "COMPANY")
    (folder / "own.p12").write_text("a key")
    assert "contains files that are not part of a bundle (own.p12)" in site.run(*renew).output
    (folder / "own.p12").unlink()
    assert site.run(*renew).exit_code == 0
    assert (folder / "own.pem").read_text() == "a key"
    forgotten = site.forget("payroll")
    assert "It can authenticate until it is removed from the applications of COMPANY" in forgotten


def test_external_ca_application_cannot_share_a_principal_with_another_client(site):
    Path("company.pem").write_bytes(pem(signing_ca.root("Bank root", NOW).root))

    def problems(**settings):
        site.write(**{"kafka_listeners": company(), **settings})
        found = authentication_problems(site.cluster("cluster.py"))
        return [line.partition(" would share")[0] for line in found]

    site.client("payroll")
    assert problems() == ["kafka_listeners: COMPANY: payroll"]
    assert problems(kafka_listeners=company(same_as_certificate=True)) == []
    site.renew("payroll")
    site.forget("payroll")
    assert problems() == []
    refused = site.run("clients", "issue", *INVENTORY, "payroll", "--out", "other")
    assert "payroll would share its principal and ACLs with the application" in refused.output
    # It cannot share a principal with a SCRAM user or another listener's application either.
    user = site.settings["kafka_users"]["billing"]
    assert problems(kafka_users={"payroll": user}) == ["kafka_users: payroll"]
    assert problems(kafka_users={"payroll": {**user, "same_as_certificate": True}}) == []
    both = company()
    both["OTHER"] = {**both["COMPANY"], "port": 9099}
    assert problems(kafka_listeners=both, kafka_users={}) == ["kafka_listeners: COMPANY: payroll"]


def test_missing_issuers_file_is_refused_before_connecting(site):
    nobody = {"COMPANY": {"port": 9098, "issuers": "company.pem"}}
    site.write(kafka_listeners=nobody, kafka_users={})
    (problem,) = authentication_problems(site.cluster("cluster.py"))
    assert problem.startswith("kafka_listeners: company.pem: No such file or directory: put the")


def test_external_issuers_are_listed_as_a_weaker_setting(site):
    site.write(kafka_listeners=company())
    lines = verification_inputs.list_weaker_settings(site.cluster("cluster.py").nodes["kafka1"])
    assert "kafka_listeners: COMPANY: issuers = 'company.pem'" in [
        line.partition(": the listener")[0] for line in lines
    ]


def test_mirror_command_configures_two_distinct_clusters_and_does_not_overwrite(site, monkeypatch):
    def read(path):
        name = path.removesuffix(".py")
        site.write(common_cluster=name, access_topics={"orders.v1": {}, name: {}}
                   if name == "payments" or same else {})  # fmt: skip
        return site.cluster("cluster.py")

    monkeypatch.setattr(cluster_folder, "read_cluster", site.cluster)
    twice = site.run("mirror", *INVENTORY, "--to", "cluster.py")
    assert "both inventories have common_cluster = 'payments'" in twice.output
    both, same = ("-i", "payments.py", "--to", "standby.py"), True
    for module in (common, cluster_folder):
        monkeypatch.setattr(module, "read_cluster", read)
    assert site.run("ca", "init", "-i", "standby.py").exit_code == 0
    assert "both clusters have orders.v1" in site.run("mirror", *both).output
    same = False
    assert "without --lag and --resume" in site.run("mirror", *both, "--lag").output
    assert "cannot be combined" in site.run("mirror", *both, "--lag", "--resume").output
    result = site.run("mirror", *both, "--location", "/etc/mirror")
    assert result.exit_code == 0, result.output
    assert "bin/connect-mirror-maker.sh /etc/mirror/mirror.properties" in result.output
    properties = read_properties(site.folder / "mirror/mirror.properties")
    assert properties["clusters"] == "payments,standby"
    assert (properties["payments->standby.enabled"], properties["standby->payments.enabled"]) == (
        "true",
        "false",
    )
    assert properties["payments->standby.topics"] == "orders[.]v1,payments"
    stored = [properties[f"{name}.config.storage.topic"] for name in ("payments", "standby")]
    assert stored[0].startswith("mm2-configs.standby.") and stored[0][20:] != stored[1][21:]
    for name in ("payments", "standby"):
        assert properties[f"{name}.security.protocol"] == "SSL"
        keystore = f"{name}/mirror/keystore.pem"
        assert properties[f"{name}.ssl.keystore.location"] == f"/etc/mirror/{keystore}"
        assert (site.folder / "mirror" / keystore).exists()
    again = site.run("mirror", *both)
    assert again.exit_code == 1 and "already exists" in again.output


def listed(site):
    return json.loads(site.run("clients", "list", *INVENTORY, "--json").stdout)


def test_clients_command_issues_lists_and_forgets_bundles(site):
    assert listed(site) == []
    for words in (["shop"], ["admin", "--operator"], ["billing", "--listener", "PARTNERS"]):
        assert site.run("clients", "issue", *INVENTORY, *words).exit_code == 0
    assert [(it["principal"], it["listener"], bool(it["not_after"])) for it in listed(site)] == [
        ("User:billing", "PARTNERS", False),
        ("User:shop", "CLIENT", True),
        ("User:admin@operators", "INTERNAL", True),
    ]
    assert site.run("clients", "forget", *INVENTORY, "shop").exit_code == 0
    shown = site.run("clients", "list", *INVENTORY).stdout
    assert "User:billing" in shown and "User:shop" not in shown


def test_all_bundles_are_renewed_except_a_revoked_one_and_a_failure_stops_no_other(site):
    for name in ("a", "b", "c"):
        site.client(name)
    site.client("admin", "--operator")
    (site.cluster("cluster.py").ca_folder / "revoked.txt").write_text("b\n")
    shutil.rmtree("clients/a")
    Path("clients/a").touch()
    keys = [site.bundle(name, "keystore.pem") for name in ("b", "c", "admin")]
    before = [path.read_bytes() for path in keys]
    result = site.run("clients", "renew", *INVENTORY, "--all")
    assert result.exit_code == 1 and result.stderr.startswith("strongbox: a: "), result.output
    assert "b: is revoked" in result.stdout and "2 bundles renewed" in result.stdout
    assert [path.read_bytes() in before for path in keys] == [True, False, False]


@pytest.mark.parametrize("words", [[], ["shop", "--all"], ["--all", "--out", "elsewhere"]])
def test_renew_takes_either_one_client_or_all(site, words):
    assert site.run("clients", "renew", *INVENTORY, *words).stderr.startswith("Usage:")


def test_the_cas_are_listed_as_json(site):
    shown = json.loads(site.run("ca", "show", *INVENTORY, "--json").stdout)
    assert {"cluster-g1", "clients-g1"} <= {item["id"] for item in shown}


def test_renew_all_issues_no_bundle_for_a_forged_issued_certificate_entry(site):
    site.client("shop")
    (record,) = (site.cluster("cluster.py").ca_folder / "issued").rglob("*shop*")
    planted = record.with_name(record.name.replace("shop", "payroll"))
    planted.write_text(record.read_text().replace("shop", "payroll"))
    result = site.run("clients", "renew", *INVENTORY, "--all")
    assert result.exit_code == 1 and "payroll: its record holds" in result.stderr, result.output
    assert "1 bundle renewed" in result.stdout and not Path("clients/payroll").exists()
