"""What an application still holds after it has lost its ACLs, and the commands to withdraw it."""

import re
from base64 import b64encode
from subprocess import CalledProcessError
from urllib.error import HTTPError

import pytest

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.messages.kms_vault_policies import build_message_vault_policies
from strongbox.roles.messages.offboarding import (
    describe_access_after_acl_removal,
    describe_access_after_revocation,
)
from strongbox.roles.messages.vault_setup import message_policy_name, render_message_vault_setup
from tests.support.key_services.custody import bao as bao
from tests.support.key_services.vault import as_printed
from tests.support.roles.messages.settings import AGE, ARN, ORDERS, load

IN_VAULT = ORDERS | {"keys": ["vault:transit/kafka"]}


def allow(name, operation, topic="orders", pattern="LITERAL"):
    return Acl("TOPIC", topic, pattern, f"User:{name}", "*", operation, True)


def after_removal(settings, *acls):
    return "\n".join(describe_access_after_acl_removal("shop", settings, acls))


def after_revocation(settings, name, *acls):
    return "\n".join(describe_access_after_revocation("shop", settings, name, acls))


def run(bao, tmp_path_factory, command):
    as_printed(bao, command, tmp_path_factory.mktemp("shell"))


def grant(bao, settings, name):
    """Write an application's policy, and return the policy's name."""
    policy = message_policy_name("shop", name)
    bao.call(f"sys/policies/acl/{policy}", policy=build_message_vault_policies(settings)[name])
    return policy


def can_decrypt(bao, token, topic="orders"):
    data = b64encode(f"production/{topic}".encode()).decode()
    saved = bao.call("transit/encrypt/kafka", plaintext="YQ==", associated_data=data)["data"]
    ciphertext = saved["ciphertext"]
    try:
        bao.call("transit/decrypt/kafka", caller=token, ciphertext=ciphertext, associated_data=data)
    except HTTPError as error:
        assert error.code == 403
        return False
    return True


@pytest.mark.parametrize("step", [0, 1], ids=["policy", "token"])
def test_each_printed_command_stops_a_revoked_readers_token(bao, tmp_path, tmp_path_factory, step):
    file = tmp_path / "token"
    settings = load({"orders": IN_VAULT}, vault_address=bao.address)
    settings = settings.model_copy(update={"vault_token_file": str(file)})
    token = bao.token(grant(bao, settings, "billing"))
    file.write_text(f"{token}\n")
    text = after_revocation(settings, "billing")
    assert "first remove it from messages_topics" in text and can_decrypt(bao, token)
    run(bao, tmp_path_factory, re.findall("`(.*?)`", text)[step])
    assert not can_decrypt(bao, token)


def test_printed_commands_delete_an_approle_and_fail_if_it_has_another_name(bao, tmp_path_factory):
    login = {"vault_role_id": "{name}", "vault_secret_id_file": "/run/id"}
    settings = load({"orders": IN_VAULT}, vault_address=bao.address).model_copy(update=login)
    policy = grant(bao, settings, "billing")
    role = f"auth/approle/role/{policy}"
    bao.call(role, token_policies=[policy])
    credentials = {
        "role_id": bao.call(f"{role}/role-id", "GET")["data"]["role_id"],
        "secret_id": bao.call(f"{role}/secret-id")["data"]["secret_id"],
    }
    token = bao.call("auth/approle/login", **credentials)["auth"]["client_token"]
    assert can_decrypt(bao, token)
    removed = load({"orders": IN_VAULT | {"readers": []}}, vault_address=bao.address)
    text = after_removal(removed.model_copy(update=login), allow("billing", "READ"))
    for command in re.findall("`(.*?)`", text):
        run(bao, tmp_path_factory, command)
        with pytest.raises(CalledProcessError):
            run(bao, tmp_path_factory, command)
    assert not can_decrypt(bao, token)
    with pytest.raises(HTTPError):
        bao.call("auth/approle/login", **credentials)


def test_reader_that_loses_one_topic_keeps_the_other(bao, tmp_path_factory):
    both = load({"orders": IN_VAULT, "bills": IN_VAULT}, vault_address=bao.address)
    bao.call(f"sys/policies/acl/{message_policy_name('shop', 'billing')}", "DELETE")
    run(bao, tmp_path_factory, render_message_vault_setup("shop", both))
    token = bao.token(message_policy_name("shop", "billing"))
    assert can_decrypt(bao, token)
    one = load({"orders": IN_VAULT | {"readers": []}, "bills": IN_VAULT}, vault_address=bao.address)
    commands = re.findall("`(.*?)`", after_removal(one, allow("billing", "READ")))
    assert commands == ["strongbox messages policy -i INVENTORY | sh"]
    run(bao, tmp_path_factory, render_message_vault_setup("shop", one))
    assert not can_decrypt(bao, token) and can_decrypt(bao, token, "bills")


def test_former_reader_keeps_an_age_identity_and_a_kms_permission():
    topic = ORDERS | {"keys": ["age:one", f"aws-kms:{ARN}"], "readers": []}
    settings = load({"shop-*": topic}, age_recipients={"one": {"billing": AGE}})
    acl = allow("billing", "READ", "shop-", "PREFIXED")
    text = after_removal(settings, acl)
    assert f"no longer has {AGE}, then restart payments with `strongbox messages settings" in text
    assert f"`aws kms put-key-policy --region eu-central-1 --key-id {ARN} " in text
    assert after_revocation(settings, "billing", acl).split() == text.split()


def test_age_key_that_the_reader_still_needs_must_be_replaced():
    settings = load({"orders": ORDERS | {"readers": []}, "bills": ORDERS})
    assert "so give orders a new one" in after_removal(settings, allow("billing", "READ"))


def test_former_writer_keeps_only_a_signing_key():
    for text in (
        after_removal(load(), allow("till", "WRITE")),
        after_revocation(load(), "payments"),
    ):
        assert "signing key" in text and "age identity" not in text
        assert "`strongbox messages settings -i INVENTORY billing >messages.properties`" in text


def test_nothing_is_listed_for_other_topics_or_present_readers():
    acls = [allow("demo", "READ", "other"), allow("demo", "DESCRIBE"), allow("billing", "READ")]
    assert after_removal(load(), *acls) == after_revocation(load(), "demo", *acls) == ""
