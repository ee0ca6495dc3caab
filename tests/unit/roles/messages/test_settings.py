"""Settings for encrypted topics follow the same rules as the client libraries."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from strongbox_messages import SettingsError as LibraryError
from strongbox_messages import settings as library
from strongbox_messages.by_topic import ByTopic

from strongbox.engine.settings import SettingsError
from strongbox.roles.messages import files, signing_keys
from tests.support.execution.thorough import examples
from tests.support.roles.messages.settings import AGE, ARN, KEYS, NAMES, ORDERS, TOPICS, load


@pytest.fixture(scope="module")
def public(tmp_path_factory):
    folder = tmp_path_factory.mktemp("issued")
    signing_keys.add_accepted_public_key(folder, "payments", signing_keys.generate_signing_key())
    return signing_keys.list_accepted_public_keys(folder, "payments")[0]


DOMAIN = ("strongbox.domain", lambda value: load(domain=value))
TOPIC = ("strongbox.keys.", lambda value: load({value: ORDERS}))
KEY = ("strongbox.keys.orders", lambda value: load({"orders": ORDERS | {"keys": [value]}}))
WRITER = ("strongbox.writer", lambda value: load({"orders": ORDERS | {"writers": [value]}}))
CLEAR = (
    "strongbox.clear.until.orders",
    lambda value: load({"orders": ORDERS | {"clear_until": value}}),
)
VAULT = ("strongbox.vault.address", lambda value: load(vault_address=value))
AWS = ("strongbox.aws.endpoint", lambda value: load(aws_endpoint=value))


@pytest.mark.parametrize(
    ("setting", "value", "good"),
    [
        (DOMAIN, "production", True),
        (DOMAIN, "a/b", False),
        (DOMAIN, "x" * 65, False),
        (TOPIC, "shop-*", True),
        (TOPIC, "*", False),
        (TOPIC, "a*b", False),
        (TOPIC, "a b", False),
        (TOPIC, "x" * 249, True),
        (TOPIC, "x" * 250, False),
        (KEY, "age:one", True),
        (KEY, f"aws-kms:{ARN}", True),
        (KEY, "aws-kms:arn:aws:kms:eu-central-1:111122223333:alias/orders", False),
        (KEY, "aws-kms:alias/orders", False),
        (KEY, "vault:transit/orders", True),
        (KEY, "vault:orders", False),
        (KEY, "vault:transit/" + "k" * 248, False),
        (KEY, "rot13:a", False),
        (KEY, "age:a b", False),
        (WRITER, "payments", True),
        (WRITER, "our payments", False),
        (CLEAR, "2027-03-31", True),
        (CLEAR, "20270331", False),
        (CLEAR, "2027-02-30", False),
        (CLEAR, "soon", False),
        (VAULT, "https://vault.example", True),
        (VAULT, "http://127.0.0.1:8200", True),
        (VAULT, "http://vault.example", False),
        (VAULT, "https://vault.example:x", False),
        (AWS, "kms.example", False),
    ],
)
def test_inventory_and_client_library_accept_and_refuse_the_same_values(setting, value, good):
    name, declare = setting
    given = {"strongbox.domain": "production", "strongbox.keys.orders": "age:one"}
    text = {name + value: "age:one"} if name.endswith(".") else {name: value}
    if good:
        declare(value)
        library.parse(given | text)
        return
    with pytest.raises(SettingsError, match=r"^messages_"):
        declare(value)
    with pytest.raises(LibraryError):
        library.parse(given | text)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"age_recipients": {}}, "messages_age_recipients: an entry 'one' .* as topic orders"),
        ({"age_recipients": {"one": []}}, "messages_age_recipients: an entry 'one' .* is required"),
        ({"age_recipients": {"one": ["AGE-SECRET-KEY-1X"]}}, "recipients, which are public"),
        ({"age_identity_file": "reader.age"}, "messages_age_identity_file: 'reader.age' is not"),
        ({"topics": {"orders": ORDERS | {"keys": "vault:a/b"}}, "vault_token_file": ""},
         "messages_vault_token_file: "),
        ({"topics": {"orders": ORDERS | {"writers": []}}}, "messages_topics.orders.writers: "),
        ({"topics": {"orders": ORDERS | {"reader": "a"}}}, "did you mean 'readers'?"),
        ({"topics": {"orders": ORDERS | {"keys": "vault:a/b"}}, "vault_address": ""},
         "messages_vault_address: is required, as topic orders has the key vault:a/b"),
        ({"vault_address": "https://a\nstrongbox.domain=b"}, "messages_vault_address: "),
        ({"vault_namespace": "a\nb"}, "messages_vault_namespace: "),
        ({"topics": {"orders": ORDERS | {"mirrors": "eu.*"}}}, "'eu.[*]' is not a full topic name"),
        ({"topics": {"shop-*": ORDERS | {"mirrors": "eu.shop"}}}, "eu.shop cannot mirror shop-"),
        ({"topics": {"orders": ORDERS | {"mirrors": ["a", "a"]}}}, "a cannot mirror orders"),
        ({"topics": {"orders": ORDERS | {"headers": "a,b"}}}, "'a,b' must be 1 to 64 letters"),
        ({"join_secret_files": {"billing": "/a"}}, "join_secret_files: billing is not a writer"),
    ],
)  # fmt: skip
def test_missing_settings_that_the_libraries_need_are_refused(change, reason):
    with pytest.raises(SettingsError, match=reason):
        load(**change)


def test_single_value_is_accepted_in_place_of_a_list():
    alone = {"keys": "age:one", "writers": "payments", "readers": "billing"}
    assert load({"orders": alone}) == load()


def test_each_client_gets_only_the_encryption_properties_it_needs(public):
    topics = {
        "orders": ORDERS | {"keys": ["age:one", "vault:transit/old"], "clear_until": "2027-03-31"},
        "refunds": {"keys": [f"aws-kms:{ARN}"], "writers": "billing", "readers": "audit"},
    }

    def given(name):
        return files.build_encryption_properties(
            load(topics), name, "/etc/app/writer.pem", {"payments": [public]}
        )

    assert given("payments") == {
        "strongbox.domain": "production",
        "strongbox.age.recipients.one": AGE,
        "strongbox.keys.orders": "age:one",
        "strongbox.writer": "payments",
        "strongbox.writer.key.file": "/etc/app/writer.pem",
    }
    assert given("billing") == {
        "strongbox.domain": "production",
        "strongbox.age.identity.file": "/etc/reader.age",
        "strongbox.clear.until.orders": "2027-03-31",
        "strongbox.keys.orders": "age:one,vault:transit/old",
        "strongbox.keys.refunds": f"aws-kms:{ARN}",
        "strongbox.vault.address": "https://vault.example:8200",
        "strongbox.vault.token.file": "/run/vault-token",
        "strongbox.writer": "billing",
        "strongbox.writer.key.file": "/etc/app/writer.pem",
        "strongbox.writers.orders": f"payments:{public}",
    }
    # No writer has a signing key yet.
    assert "strongbox.writers.refunds" not in given("audit")
    assert given("stranger") == {}


def test_topic_inside_a_pattern_gets_an_expired_clear_until_date(public):
    topics = {"shop-*": ORDERS | {"clear_until": "2027-03-31"}, "shop-cards": ORDERS}
    found = files.build_encryption_properties(load(topics), "billing", "", {"payments": [public]})
    assert found["strongbox.clear.until.shop-cards"] == "1970-01-01"


def test_skip_sessions_setting_is_given_only_to_readers(public):
    settings = load({"orders": ORDERS | {"skip_sessions": ["0a" * 16]}})
    found = files.build_encryption_properties(settings, "billing", "", {"payments": [public]})
    assert library.parse(found).skipped == {b"\x0a" * 16}
    assert "strongbox.skip.sessions" not in files.build_encryption_properties(
        settings, "payments", "/key", {}
    )
    with pytest.raises(SettingsError, match="32 hex digits"):
        load({"orders": ORDERS | {"skip_sessions": ["0a"]}})


@examples(100)
@given(topics=TOPICS, name=NAMES)
def test_library_parses_the_properties_of_any_valid_declaration(public, topics, name):
    """Each topic's parsed settings must match its declaration."""
    writers = {writer: [public] for topic in topics.values() for writer in topic["writers"]}
    text = files.render_encryption_properties(
        files.build_encryption_properties(load(topics), name, "/etc/writer.pem", writers)
    )
    if not text:
        assert not any(name in (*item["writers"], *item["readers"]) for item in topics.values())
        return
    lines = text.decode().splitlines()
    found = library.parse(dict(line.split(" = ") for line in lines))
    for topic, item in ByTopic(topics).items():
        if name in item["writers"]:
            assert found.writer == name
            first = (found.keys.of(topic) or ())[0]
            assert f"{first.scheme}:{first.key_id}" == item["keys"][0]
        if name in item["readers"]:
            keys = [f"{key.scheme}:{key.key_id}" for key in found.keys.of(topic) or ()]
            assert keys == item["keys"]
            assert set(found.writers.of(topic) or {}) == set(item["writers"])


@examples(200)
@given(data=st.data(), signing=st.sets(st.sampled_from("xyz")))
def test_overlapping_topic_patterns_do_not_mix_the_settings_of_two_declarations(
    public, data, signing
):
    """:param signing: the writers that have a signing key."""
    names = st.text("ab", min_size=1, max_size=3)
    declaration = st.fixed_dictionaries(
        {
            "keys": st.lists(KEYS, min_size=1, max_size=2),
            "writers": st.lists(st.sampled_from("xyz"), min_size=1, max_size=2),
            "readers": st.lists(st.sampled_from("xy"), max_size=2),
            "clear_until": st.sampled_from(["", "2098-01-01", "2099-01-01"]),
            "headers": st.lists(st.sampled_from("hk"), max_size=2),
        }
    )
    declared = st.builds(str.__add__, names, st.sampled_from(["", "*", "*"]))
    settings = load(data.draw(st.dictionaries(declared, declaration, min_size=2, max_size=5)))
    rendered = files.build_encryption_properties(
        settings, "x", "/key", {name: [public] for name in signing}
    )
    found = library.parse({"strongbox.domain": "production"} | rendered)
    for topic in [name.rstrip("*") + end for name in settings.topics for end in ("", "a", "c")]:
        item, got = settings.find_topic_settings(topic), found.declaration(topic)
        reads = item is not None and "x" in item.readers
        keys = item.keys if reads else item.keys[:1] if item and "x" in item.writers else ()
        assert tuple(f"{key.scheme}:{key.key_id}" for key in got.keys) == keys
        assert set(got.writers) == (signing & set(item.writers) if reads else set())
        if got.writers:
            until = str(got.clear_until or "").replace("1970-01-01", "")
            assert (until, got.headers) == (item.clear_until, set(item.headers))
