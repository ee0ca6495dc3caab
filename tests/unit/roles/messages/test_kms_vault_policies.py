"""The printed KMS and Vault policies for topic keys, as AWS and Vault evaluate them."""

import json
import re
import ssl
from base64 import b64decode, b64encode
from contextlib import closing
from fnmatch import fnmatchcase
from http.client import HTTPSConnection
from string import ascii_letters, digits

import pytest
from hypothesis import given
from strongbox_messages.by_topic import ByTopic
from strongbox_messages.custody.protocol import DeniedError
from strongbox_messages.custody.vault import Vault
from strongbox_messages.session_header import SessionHeader

from strongbox.roles.messages import kms_vault_policies
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import examples
from tests.support.key_services.custody import bao
from tests.support.key_services.vault import as_printed
from tests.support.roles.messages.bundles import INVENTORY, site
from tests.support.roles.messages.settings import ARN, TOPICS, load

__all__ = ["bao", "site"]

ORDERS = {"keys": [f"aws-kms:{ARN}"], "writers": ["payments"], "readers": ["billing"]}


def allowed(statements, name, action, topic, domain="production"):
    context = {"domain": domain, "topic": topic}
    given = {f"kms:EncryptionContext:strongbox:{key}": value for key, value in context.items()}

    def holds(operator, key, value):
        values = [value] if isinstance(value, str) else value
        like = operator != "StringEquals"
        found = any(fnmatchcase(given[key], one) if like else given[key] == one for one in values)
        return found != (operator == "StringNotLike")

    return any(
        f"arn:aws:iam::111122223333:role/{name}" in item["Principal"]["AWS"]
        and item["Action"] == [f"kms:{action}"]
        and all(
            holds(operator, key, value)
            for operator, conditions in item["Condition"].items()
            for key, value in conditions.items()
        )
        for item in statements
    )


def printed(site, *options):
    result = site.run("messages", "policy", *INVENTORY, *options)
    assert result.exit_code == 0, result.output
    return list(json.loads(result.stdout))


def test_kms_policy_lets_writers_generate_and_readers_decrypt_for_their_topic(site):
    site.write(messages_topics={"orders": ORDERS}, messages_domain="production")
    found = printed(site)
    assert allowed(found, "payments", "GenerateDataKey", "orders")
    assert allowed(found, "billing", "Decrypt", "orders")
    assert not allowed(found, "payments", "Decrypt", "orders")
    assert not allowed(found, "billing", "GenerateDataKey", "orders")
    assert not allowed(found, "billing", "Decrypt", "refunds")
    assert not allowed(found, "billing", "Decrypt", "orders", "staging")
    own = printed(site, "--role", "arn:aws:iam::ACCOUNT:role/apps/{name}")
    assert own[1]["Principal"] == {"AWS": ["arn:aws:iam::111122223333:role/apps/billing"]}


@examples(100)
@given(topics=TOPICS)
def test_kms_policy_allows_only_the_clients_declared_for_a_topic(topics):
    """Even if a pattern also matches the topic."""
    found = kms_vault_policies.build_message_kms_statements(
        load(topics), lambda arn, name: f"arn:aws:iam::111122223333:role/{name}"
    )
    declared = ByTopic(topics)
    for topic in ("a", "ab", "a.b", "b-a", *(name.rstrip("*") for name in topics)):
        item = declared.of(topic)
        kms = item is not None and f"aws-kms:{ARN}" in item["keys"]
        for name in ("a", "b", "ab", "-"):
            for who, action in (("writers", "GenerateDataKey"), ("readers", "Decrypt")):
                wanted = kms and item is not None and name in item[who]
                assert allowed(found.get(ARN, []), name, action, topic) == wanted


def test_kms_policy_is_printed_per_key_and_refused_above_the_size_limit(site):
    other = f"{ARN[:-1]}0"
    topics = {f"orders.of.country-{number}": ORDERS for number in range(400)}
    site.write(messages_topics=topics, messages_domain="production")
    assert allowed(printed(site), "billing", "Decrypt", "orders.of.country-399")
    site.write(messages_topics=topics | {"refunds": ORDERS | {"keys": [f"aws-kms:{other}"]}})
    assert list(json.loads(site.run("messages", "policy", *INVENTORY).stdout)) == [ARN, other]
    each = {name: ORDERS | {"writers": [f"writer-{name}"]} for name in [*topics][:120]}
    site.write(messages_topics=each)
    result = site.run("messages", "policy", *INVENTORY)
    assert result.exit_code == 1 and "give some of the topics another key" in result.output


def test_vault_policy_limits_each_application_to_its_topics(site, bao, tmp_path):
    """Against a real Vault, with the requests that the libraries make."""
    key, shops = "transit/topics", {"writers": ["shop"], "readers": ["billing"]}
    till = {"writers": ["till"], "readers": ["till"]}
    declared = {"orders": ORDERS, "shop*": shops, "shop.a*": ORDERS, "shop.ab": till, "o.*": shops}
    vault = {"messages_vault_address": "https://v", "messages_vault_token_file": "/run/token"}
    topics = {name: item | {"keys": [f"vault:{key}"]} for name, item in declared.items()}
    site.write(messages_topics=topics, messages_domain="production", **vault)
    printed = site.run("messages", "policy", *INVENTORY).stdout
    policies = dict(re.findall(r"(?s)write \S+-messages-(\w+) - <<'END'\n(.*?)END\n", printed))
    assert policies.keys() == {"payments", "billing", "shop", "till"}
    bao.call("transit/keys/topics", type="aes256-gcm96")

    def served(client, head):
        """Return whether the client may write and read that topic."""
        topic, found = head.topic, []
        for ask in (lambda: client.new_key(key, "production", topic), lambda: client.unwrap(head)):
            try:
                found.append(bool(ask()))
            except DeniedError as denial:  # a token that may not look itself up counts as revoked
                assert "the token's policy lacks this path" in str(denial)
                found.append(False)
        return found[0], found[1]

    clients = {}
    for name, rules in {"whoever": "", **policies}.items():
        if rules:
            bao.call(f"sys/policies/acl/{name}", policy=rules)
        made = bao.call("auth/token/create", policies=[name if rules else "root"],
                        no_default_policy=True)  # fmt: skip
        (tmp_path / name).write_text(made["auth"]["client_token"])
        (tmp_path / name).chmod(0o600)
        clients[name] = Vault(bao.address, tmp_path / name, bao.ca)
    whoever = clients.pop("whoever")
    known = ByTopic(topics)
    for topic in [
        "orders",
        "orders2",
        "shop",
        "shop1",
        "shop.a",
        "shop.ab",
        "shop.abc",
        "o.a",
        "p",
    ]:
        item = known.of(topic) or {"writers": (), "readers": ()}
        made = whoever.new_key(key, "production", topic)
        head = SessionHeader(
            bytes(32), "production", topic, "x", "vault", key, made.version, made.wrapped
        )
        for name, client in clients.items():
            wanted = name in item["writers"], name in item["readers"]
            assert served(client, head) == wanted, (name, topic)


@pytest.mark.parametrize("login", ["token", "approle"])
def test_printed_vault_commands_grant_and_withdraw_a_key(site, bao, tmp_path_factory, login):
    """The topic with a KMS key shows that its statements do not disturb the commands."""
    key, role_id = f"printed-{login}/orders", f"{login}-{{name}}"
    topic = ORDERS | {"keys": [f"vault:{key}"], "readers": ["Audit", "billing"]}
    site.settings |= {"messages_vault_address": bao.address}
    if login == "token":
        site.settings |= {"messages_vault_token_file": "/run/token"}
    else:
        site.settings |= {"messages_vault_role_id": role_id, "messages_vault_secret_id_file": "/id"}
    prefix = f"strongbox-{site.cluster('cluster.py').name}-messages"
    bao.call(f"sys/policies/acl/{prefix}-foreign", policy='path "a" { capabilities = ["read"] }')

    def run(commands):
        return as_printed(bao, commands, tmp_path_factory.mktemp("shell")).stdout

    def apply(**topics):
        site.declare(**topics)
        printed = site.run("messages", "policy", *INVENTORY).stdout
        return printed, run(f"set -e\n{printed}")

    printed, output = apply(orders=topic, cards=ORDERS)
    assert "kms:GenerateDataKey" in output

    def log_in(name):
        section = printed.partition(f"# For {name}.\n")[2].partition("\n# For ")[0]
        commands = [f"export VAULT_ADDR={bao.address}", *re.findall(r"(?m)^#   (.*)", section)]
        secret = run("\n".join(commands)).split()[-1]
        if login == "approle":
            ids = {"role_id": role_id.replace("{name}", name), "secret_id": secret}
            secret = bao.call("auth/approle/login", **ids)["auth"]["client_token"]
        (site.folder / name).write_text(secret)
        (site.folder / name).chmod(0o600)
        return Vault(bao.address, site.folder / name, bao.ca)

    writer, billing, audit = map(log_in, ("payments", "billing", "Audit"))
    domain = site.cluster("cluster.py").message_encryption_settings.domain
    made = writer.new_key(key, domain, "orders")
    head = SessionHeader(bytes(32), domain, "orders", "x", "vault", key, made.version, made.wrapped)
    assert audit.unwrap(head) == made.key
    apply(orders=topic | {"readers": ["billing"]})
    assert billing.unwrap(head) == made.key
    with pytest.raises(DeniedError):
        audit.unwrap(head)
    assert bao.call(f"sys/policies/acl/{prefix}-foreign", "GET")


def test_applications_that_would_share_a_vault_policy_are_refused(site):
    site.settings |= {"messages_vault_address": "https://v", "messages_vault_token_file": "/token"}
    site.declare(orders=ORDERS | {"keys": ["vault:transit/orders"], "readers": ["Payments"]})
    result = site.run("messages", "policy", *INVENTORY)
    assert result.exit_code == 1 and "payments and Payments would share" in result.output


def list_base64_spellings(data):
    """Return texts that Vault decodes to *data*: it ignores line breaks and unused bits."""
    text = b64encode(data).decode()
    end = len(text.rstrip("=")) - 1
    changed = (text[:end] + char + text[end + 1 :] for char in ascii_letters + digits + "+/")
    broken = (text[:at] + char + text[at:] for at in range(len(text) + 1) for char in "\r\n")
    return [*(item for item in changed if b64decode(item) == data), *broken]


@pytest.fixture
def connection(bao):
    """One connection to Vault for many requests."""
    address, tls = bao.address.removeprefix("https://"), ssl.create_default_context(cafile=bao.ca)
    with closing(HTTPSConnection(address, timeout=HANGS_S, context=tls)) as opened:
        yield opened


@pytest.mark.parametrize("excluded", ["shop.a", "shop.ab", "shop.abc", "shop.a*", "shop.ab*"])
def test_vault_policy_denies_an_excluded_topic_in_every_base64_spelling(bao, connection, excluded):
    key = {"keys": ["vault:transit/spelled"]}
    topics = {"shop*": ORDERS | key, excluded: ORDERS | key | {"readers": ["till"]}}
    settings = load(topics)
    policy = kms_vault_policies.build_message_vault_policies(settings)["billing"]
    bao.call("transit/keys/spelled", type="aes256-gcm96")
    bao.call("sys/policies/acl/spelled", policy=policy)
    token = bao.call("auth/token/create", policies=["spelled"])["auth"]["client_token"]

    def list_accepted_spellings(topic):
        spellings = list_base64_spellings(f"{settings.domain}/{topic}".encode())
        sealed = bao.call("transit/encrypt/spelled", plaintext="AA==", associated_data=spellings[0])
        body = {"ciphertext": sealed["data"]["ciphertext"]}
        accepted = []
        for text in spellings:
            request = json.dumps(body | {"associated_data": text})
            connection.request(
                "POST", "/v1/transit/decrypt/spelled", request, {"X-Vault-Token": token}
            )
            response = connection.getresponse()
            response.read()
            if response.status == 200:
                accepted.append(text)
        return accepted

    assert list_accepted_spellings("shop.z")
    assert list_accepted_spellings(excluded.rstrip("*")) == []


@pytest.mark.parametrize(
    ("keys", "options", "reason"),
    [
        (["age:orders"], (), "no policy is needed"),
        (ORDERS["keys"], ("--role", "{name}"), "payments is not the ARN of a role"),
    ],
)
def test_policy_command_refuses_age_only_keys_and_invalid_roles(site, keys, options, reason):
    site.write(messages_topics={"orders": ORDERS | {"keys": keys}})
    result = site.run("messages", "policy", *INVENTORY, *options)
    assert result.exit_code == 1
    assert reason in result.output
