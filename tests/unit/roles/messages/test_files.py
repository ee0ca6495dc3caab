"""Applications read each other's messages with what `strongbox clients` gives them."""

import shutil
from types import SimpleNamespace

import pytest
from strongbox_messages import DecryptionError, load_properties
from strongbox_messages import SettingsError as LibraryError
from strongbox_messages.serialization import ValueDeserializer

from strongbox.inventory.cluster import RawInventoryHost
from strongbox.roles.clients.standalone.client_properties import parse_client_properties
from tests.support.roles.messages.bundles import INVENTORY, ORDERS
from tests.support.roles.messages.bundles import site as site


def test_reader_bundle_decrypts_what_the_writer_bundle_encrypts(site):
    assert "signing key" not in site.client("payments")
    assert "signing key" not in site.client("billing")
    value = site.writer("payments").encrypt(b"12 EUR", "orders")
    assert value and b"12 EUR" not in value
    assert site.reader("billing").decrypt(value, "orders") == b"12 EUR"
    assert not site.bundle("billing", "writer.pem").exists()


def test_mirror_header_and_join_settings_reach_the_right_bundles(site):
    site.settings["messages_join_secret_files"] = {"payments": "/etc/payments/join"}
    site.declare(orders=ORDERS | {"mirrors": ["eu.orders"], "headers": ["kind", "version"]})
    site.client("payments")
    site.client("billing")
    value = site.writer("payments").encrypt(b"12 EUR", "orders")
    assert site.reader("billing").decrypt(value, "eu.orders") == b"12 EUR"
    writes, reads = (
        load_properties(site.bundle(name, "messages.properties"))
        for name in ("payments", "billing")
    )
    assert writes["strongbox.join.secret.file"] == "/etc/payments/join"
    assert reads["strongbox.headers"] == "kind,version"
    assert not {"strongbox.headers", "strongbox.renamed.eu.orders"} & writes.keys()
    assert "strongbox.join.secret.file" not in reads


def test_clear_until_of_a_pattern_does_not_apply_to_a_separately_declared_topic(site):
    site.declare(**{"shop-*": ORDERS | {"clear_until": "9999-12-31"}, "shop-cards": ORDERS})
    site.client("payments")
    site.client("billing")
    assert site.reader("billing").decrypt(b"clear", "shop-1") == b"clear"
    with pytest.raises(DecryptionError, match="not encrypted"):
        site.reader("billing").decrypt(b"clear", "shop-cards")


@pytest.mark.parametrize("topic", ["shop-cards", "shop-card-1", "shop-mirror"])
def test_pattern_gives_no_access_to_topics_declared_for_other_clients(site, topic):
    others = ORDERS | {"writers": ["till"], "readers": ["till"]}
    site.declare(
        **{"shop-*": ORDERS, "shop-cards": others, "shop-card-*": others},
        tills=others | {"mirrors": ["shop-mirror"]},
    )
    site.client("payments")
    site.client("billing")
    value = site.writer("payments").encrypt(b"12 EUR", "shop-1")
    assert site.reader("billing").decrypt(value, "shop-1") == b"12 EUR"
    with pytest.raises(LibraryError, match="= none"):
        site.writer("payments").encrypt(b"12 EUR", topic)
    with pytest.raises(LibraryError, match="= none"):
        site.reader("billing").decrypt(value, topic)


def test_topic_whose_writers_have_no_keys_does_not_inherit_the_patterns_writers(site):
    site.declare(**{"shop-*": ORDERS, "shop-cards": ORDERS | {"writers": ["till"]}})
    site.client("payments")
    site.client("billing")
    with pytest.raises(LibraryError, match=r"strongbox.writers.shop-cards = none"):
        site.reader("billing").decrypt(b"", "shop-cards")


def test_header_list_of_one_topic_does_not_apply_to_another_topic(site):
    site.declare(orders=ORDERS | {"headers": ["kind"], "mirrors": ["eu.orders"]}, refunds=ORDERS)
    site.client("payments")
    site.client("billing")
    deserialize = ValueDeserializer(site.reader("billing"), lambda _, context: context.headers)

    def seen(topic, origin):
        value = site.writer("payments").encrypt(b"", origin)
        return deserialize(value, SimpleNamespace(topic=topic, headers=[("kind", b"a")]))

    assert seen("orders", "orders") == seen("eu.orders", "orders") == [("kind", b"a")]
    assert seen("refunds", "refunds") == []


def test_bundles_that_write_only_encrypted_topics_set_no_compression(site):
    def compressed():
        paths = site.folder.glob("clients/payments/*.properties")
        return {path.stem for path in paths if "compression.type" in path.read_text()}

    site.client("payments")
    assert compressed() == set()
    site.run("clients", "forget", *INVENTORY, "payments")
    shutil.rmtree("clients")
    site.settings["access_acls"] = {"payments": {"produces": ["others"]}}
    site.declare(orders=ORDERS)
    site.client("payments")
    assert compressed() == {"client", "client-pkcs12", "client-spring", "librdkafka"}


def test_signing_key_is_private_and_stored_only_in_the_writers_bundle(site):
    site.client("payments")
    key = site.bundle("payments", "writer.pem")
    assert key.stat().st_mode & 0o777 == 0o600
    secret = key.read_text().splitlines()[1]
    holding = [path for path in site.folder.rglob("*") if path.is_file() and secret in
               path.read_text(errors="replace")]  # fmt: skip
    assert holding == [key]


def test_reader_bundle_can_be_created_before_the_writers_and_updated_later(site):
    """The command reports the missing signing key, and how to add it later."""
    remedy = "`strongbox messages settings -i cluster.py billing`"
    output = site.client("billing")
    assert "payments has no signing key yet" in output and remedy in output
    output = site.client("payments")
    assert "the signing key is new" in output and remedy in output
    assert site.replace_settings("billing") == ""
    value = site.writer("payments").encrypt(b"12 EUR", "orders")
    assert site.reader("billing").decrypt(value, "orders") == b"12 EUR"


def test_renewed_writer_keeps_its_signing_key(site):
    site.client("payments")
    site.client("billing")
    reader = site.reader("billing")
    key = site.bundle("payments", "writer.pem")
    key.write_text(key.read_text(), "utf-8-sig")  # as an editor may save it
    assert "signing key" not in site.renew("payments")
    value = site.writer("payments").encrypt(b"12 EUR", "orders")
    assert reader.decrypt(value, "orders") == b"12 EUR"


def test_readers_accept_an_old_signing_key_and_the_new_one(site):
    """The old bundle was handed over, and is no longer on this machine."""
    site.client("payments")
    site.client("billing")
    old = site.writer("payments").encrypt(b"old", "orders")
    shutil.rmtree(site.folder / "clients" / "payments")
    output = site.renew("payments")
    assert "the signing key is new: before payments uses it" in output
    new = site.writer("payments").encrypt(b"new", "orders")
    with pytest.raises(DecryptionError, match="that verifies the record's signature"):
        site.reader("billing").decrypt(new, "orders")
    site.replace_settings("billing")
    reader = site.reader("billing")
    assert [reader.decrypt(value, "orders") for value in (old, new)] == [b"old", b"new"]


def test_renewal_from_an_old_bundle_does_not_restore_a_replaced_signing_key(site):
    site.client("payments")
    key = site.bundle("payments", "writer.pem")
    leaked = key.read_bytes()
    key.unlink()
    (record,) = site.folder.rglob("writer-payments.pem")
    record.unlink()
    site.renew("payments")
    accepted = record.read_bytes()
    key.write_bytes(leaked)
    result = site.run("clients", "renew", "payments", *INVENTORY)
    assert result.exit_code == 1 and "readers do not accept this signing key" in result.output
    assert (key.read_bytes(), record.read_bytes()) == (leaked, accepted)
    record.unlink()
    assert "readers do not accept" in site.run("clients", "renew", "payments", *INVENTORY).output


def test_renewal_does_not_restore_a_writers_only_signing_key_after_its_removal(site):
    site.client("payments")
    (record,) = site.folder.rglob("writer-payments.pem")
    record.unlink()
    assert site.run("ca", "sign", "--yes", *INVENTORY).exit_code == 0
    result = site.run("clients", "renew", "payments", *INVENTORY)
    assert result.exit_code == 1 and "readers do not accept this signing key" in result.output
    assert not record.exists()
    site.bundle("payments", "writer.pem").unlink()
    site.renew("payments")
    assert record.exists()


def test_messages_settings_command_reuses_the_location_of_the_bundle(site):
    site.client("payments", "--location", "/etc/payments")
    before = site.bundle("payments", "messages.properties").read_text()
    assert "strongbox.writer.key.file = /etc/payments/writer.pem\n" in before
    assert site.run("messages", "settings", *INVENTORY, "payments").stdout == before
    shutil.rmtree(site.folder / "clients" / "payments")
    assert site.run("messages", "settings", *INVENTORY, "payments").stdout == before
    # Earlier releases did not record the bundle's location.
    for record in site.folder.glob("ca/*/issued/*.pem"):
        record.write_text(record.read_text()[record.read_text().index("-----") :])
    refused = site.run("messages", "settings", *INVENTORY, "payments")
    assert refused.exit_code == 1
    assert "no bundle in clients/payments: pass --location with its path" in refused.output
    result = site.run("messages", "settings", *INVENTORY, "payments", "--location", "/etc/payments")
    assert result.stdout == before


def test_messages_settings_command_finds_the_output_folder_of_the_bundle(site):
    site.client("payments", "--out", "safe")
    made = (site.folder / "safe/payments/messages.properties").read_text()
    assert site.run("messages", "settings", *INVENTORY, "payments").stdout == made
    refused = site.run("messages", "settings", *INVENTORY, "payments", "--out", "clients")
    assert "no bundle in clients/payments" in refused.output


def test_java_properties_configure_the_encrypting_and_decrypting_serdes(site):
    site.client("payments")
    site.client("billing", "--location", "/etc/billing")
    encrypts = site.bundle("payments", "client-messages.properties").read_text()
    decrypts = site.bundle("billing", "client-messages.properties").read_text()
    for text, name in ((encrypts, "payments"), (decrypts, "billing")):
        assert text.startswith(site.bundle(name, "client.properties").read_text())
    assert "value.serializer=strongbox.messages.EncryptingSerializer\n" in encrypts
    assert "value.deserializer" not in encrypts and "value.serializer" not in decrypts
    assert "value.deserializer=strongbox.messages.DecryptingDeserializer\n" in decrypts
    assert "strongbox.settings.file=/etc/billing/messages.properties\n" in decrypts
    spring = site.bundle("billing", "client-messages-spring.properties").read_text()
    assert "import=file:/etc/billing/client-messages-spring.properties:" in spring.splitlines()[0]
    assert parse_client_properties(spring.encode()) == parse_client_properties(decrypts.encode())
    spring = site.bundle("payments", "client-messages-spring.properties").read_text()
    assert parse_client_properties(spring.encode()) == parse_client_properties(encrypts.encode())
    assert "JmxReporter}," in spring
    assert "enable.auto.commit=false\nauto.offset.reset=earliest\n" in decrypts
    for text in (encrypts, decrypts):
        assert "interceptor.classes=strongbox.messages.PlaintextGuard\n" in text
    assert "JmxReporter,strongbox.messages.PlaintextGuardCheck\n" in encrypts
    assert "metric.reporters" not in decrypts
    assert "strongbox.messages" not in site.bundle("payments", "client.properties").read_text()


def test_client_without_encrypted_topics_gets_no_encryption_files(site):
    site.client("payments")
    site.client("other")
    site.client("payments", "--operator", "--out", "operators")
    for folder in ("clients/other", "operators/payments"):
        assert not list((site.folder / folder).glob("*messages*"))
    site.declare()
    site.renew("payments")
    assert not site.bundle("payments", "writer.pem").exists()
    refused = site.run("messages", "settings", *INVENTORY, "payments")
    assert refused.exit_code == 1
    assert "messages_topics has no topic that payments writes or reads" in refused.output


def test_invalid_signing_key_is_refused_and_not_replaced(site):
    site.client("payments")
    key = site.bundle("payments", "writer.pem")
    key.write_text("mine")
    refused = site.run("clients", "renew", *INVENTORY, "payments")
    assert refused.exit_code == 1
    assert "the signing key of payments is not an unencrypted P-256 private key" in refused.output
    assert key.read_text() == "mine"


def test_messages_settings_command_fails_for_a_writer_without_a_bundle(site):
    refused = site.run("messages", "settings", *INVENTORY, "payments")
    assert refused.exit_code == 1
    assert (
        "payments has no signing key yet: run `strongbox clients issue -i cluster.py payments`"
        in refused.output
    )


def test_hosts_that_declare_different_topics_are_refused(site):
    data = {**site.hosts["kafka1"].data, "messages_topics": {}}
    site.hosts["kafka1"] = RawInventoryHost({"brokers"}, data)
    refused = site.run("clients", "issue", *INVENTORY, "payments")
    assert refused.exit_code == 1
    assert "messages_… settings differ between hosts" in refused.output


@pytest.mark.parametrize("location", ["/a\\b", "/a\u2028b"])
def test_location_with_a_backslash_or_line_break_is_refused(site, location):
    refused = site.run("clients", "issue", *INVENTORY, "payments", "--location", location)
    assert refused.exit_code == 1
    assert "backslash or line break, which messages.properties does not" in refused.output
    assert not (site.folder / "clients" / "payments").exists()
    assert not (site.folder / "ca" / "payments" / "issued").exists()


def test_damaged_signing_key_list_is_refused(site):
    site.client("payments")
    (record,) = (site.folder / "ca" / "payments" / "issued").glob("writer-*")
    record.write_text(record.read_text() + "x")
    refused = site.run("clients", "issue", *INVENTORY, "billing")
    assert refused.exit_code == 1
    assert "writer-payments.pem is damaged: restore it from a backup" in refused.output
