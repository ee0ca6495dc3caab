"""CA keys in moto's KMS. Errors that moto does not give come from botocore's Stubber."""

# ruff: noqa: F811 - imported fixtures
import hashlib
import json
import re
import secrets
from fnmatch import fnmatchcase
from itertools import count
from types import SimpleNamespace

import boto3
import pytest
from botocore.stub import Stubber

from strongbox.custody import aws_kms
from strongbox.pki.key_services import aws_kms as backend
from strongbox.pki.key_services import ca_key_reference
from strongbox.pki.private_keys import KeyType
from tests.support.key_services.ca_key_services import Ca, aws, killed, new_process, refused  # noqa: F401
from tests.support.pki.ca_directory import snapshot
from tests.support.pki.tls import CLUSTER

TAG, ARN = "strongbox-ca-key", "arn:aws:kms:eu-central-1:123456789012"
OWN, OTHER = f"strongbox_{CLUSTER}_cluster-g1_0", f"strongbox_{CLUSTER}-test_cluster-g1_0"
NEW_KEY = {"KeyMetadata": {"KeyId": "1", "Arn": f"{ARN}:key/1"}}


@pytest.fixture
def client(aws):
    return aws_kms.get_kms_client("eu-central-1", "")


@pytest.fixture
def ca(tmp_path, aws, monkeypatch):
    """A CA in KMS, with a clock that advances a minute on each read."""
    clock = SimpleNamespace(monotonic=count(60, 60).__next__, sleep=lambda _: None)
    monkeypatch.setattr(backend, "time", clock)
    return Ca(tmp_path, aws)


def key_id(client, ca):
    return client.describe_key(KeyId=f"alias/{ca.current.reference.name}")["KeyMetadata"]["KeyId"]


@pytest.mark.parametrize(
    ("code", "status", "fix"),
    [
        ("AccessDeniedException", 400, "compare the permissions with `strongbox ca policy"),
        ("DisabledException", 400, "enable the key"),
        ("KMSInvalidStateException", 400, "cancel the key's deletion"),
        ("ExpiredTokenException", 400, "check your AWS credentials"),
        ("ThrottlingException", 400, "run again later"),
        ("KMSInternalException", 500, "run again later"),
    ],
)
def test_kms_sign_error_names_the_fix_and_leaves_the_ca_directory_unchanged(
    ca, client, code, status, fix
):
    before = snapshot(ca.init().folder)
    ca.service._new_until.clear()
    with (
        Stubber(client) as stub,
        refused(rf"kms:Sign for the key strongbox_.*{code}\): {fix}") as e,
    ):
        stub.add_client_error("sign", code, "the text of AWS", status)
        ca.announce()
    assert "the text of AWS" not in str(e.value) and snapshot(ca.folder) == before


def test_denied_kms_create_key_leaves_the_ca_directory_empty(ca, client):
    with Stubber(client) as stub, refused("refuses kms:CreateKey .*strongbox ca policy"):
        stub.add_client_error("describe_key", "AccessDeniedException")
        stub.add_client_error("create_key", "AccessDeniedException")
        ca.init()
    assert not snapshot(ca.folder)


@pytest.mark.parametrize("code", ["AccessDeniedException", "NotFoundException"])
def test_new_kms_key_is_polled_until_visible_or_the_timeout(ca, client, code):
    with Stubber(client) as stub:
        stub.add_response("create_key", NEW_KEY)
        stub.add_client_error("create_alias", code)
        stub.add_response("create_alias", {})
        ca.service.create(OWN, KeyType.EC_P256)
        stub.add_client_error("describe_key", "NotFoundException")
        assert ca.service.find(OTHER) is None  # at once, as it is not that key
        stub.add_response("create_key", NEW_KEY)
        for _ in range(6):
            stub.add_client_error("create_alias", code)
        with refused(f"The key {ARN}:key/1 stays unused"):
            ca.service.create(OWN, KeyType.EC_P256)
        stub.assert_no_pending_responses()


def test_kms_key_left_without_an_alias_by_a_killed_init_is_reported_and_not_reused(
    ca, client, monkeypatch, caplog
):
    killed(monkeypatch, client, "create_alias", ca.init)
    left = ca_key_reference.read_key_reference(ca.folder / "cluster-g1.key.json", CLUSTER)
    assert ca.init().current.reference != left
    assert f"--tag-filters Key={TAG},Values={left.name} " in caplog.text
    ca.issue()


def test_keys_that_cannot_sign_are_findings(ca, client):
    key = key_id(client, ca.init())
    client.disable_key(KeyId=key)
    assert ca.check().findings[0].endswith("is disabled: enable it")
    client.schedule_key_deletion(KeyId=key)
    assert ca.check().findings[0].endswith("is pending deletion: cancel that, and enable it")
    client.delete_alias(AliasName=f"alias/{ca.current.reference.name}")
    assert "is in no declared key service" in ca.check().findings[0]
    with refused("has no key"):
        ca.issue()


@pytest.mark.parametrize(
    ("key", "reason"),
    [
        ({}, "not of type"),
        ({"KeyUsage": "SIGN_VERIFY", "KeySpec": "ECC_NIST_P256", "Origin": "EXTERNAL"}, "imported"),
    ],
)
def test_an_unsuitable_key_under_the_alias_is_refused(ca, client, monkeypatch, key, reason):
    def create_another_key(name, _):
        made = client.create_key(**key)["KeyMetadata"]["KeyId"]
        client.create_alias(AliasName=f"alias/{name}", TargetKeyId=made)

    monkeypatch.setattr(ca.service, "create", create_another_key)
    with refused(reason):
        ca.init()


def test_every_page_of_aliases_is_read(ca, client):
    with Stubber(client) as stub:
        first = {"Aliases": [{"AliasName": f"alias/{OTHER}"}], "Truncated": True, "NextMarker": "2"}
        stub.add_response("list_aliases", first, {})
        stub.add_response(
            "list_aliases", {"Aliases": [{"AliasName": f"alias/{OWN}"}]}, {"Marker": "2"}
        )
        stub.add_response("describe_key", NEW_KEY)
        assert ca.service.names(f"strongbox_{CLUSTER}_") == [OWN]


def test_message_over_4096_bytes_is_sent_to_kms_as_a_digest(tmp_path, aws, monkeypatch):
    """moto's signatures of a digest do not verify, so only the request is checked."""
    sent, data = {}, secrets.token_bytes(4097)
    stub = SimpleNamespace(sign=lambda **request: sent.update(request) or {"Signature": b""})
    monkeypatch.setattr(aws_kms, "get_kms_client", lambda *_: stub)
    Ca(tmp_path, aws).service.sign("name", data, False)
    assert (sent["MessageType"], sent["Message"]) == ("DIGEST", hashlib.sha256(data).digest())


def holds(operator, wanted, given):
    """Evaluate one IAM condition as its documentation says. *given* is a list."""
    patterns = wanted if isinstance(wanted, list) else [wanted]
    matches = [any(fnmatchcase(value, it) for it in patterns) for value in given]
    if operator.startswith("ForAllValues:") or operator.endswith("IfExists"):
        return all(matches)
    assert operator in ("StringLike", "StringEquals", "Bool")
    return matches == [True]


def allows(ca, uses, action, resource=f"{ARN}:key/1", **context):
    policies = json.loads(ca.service.policy(CLUSTER))
    return any(
        f"kms:{action}" in statement["Action"]
        and fnmatchcase(resource, statement["Resource"])
        and all(
            holds(operator, wanted, context.get(key.split(":")[1].removesuffix(f"/{TAG}"), []))
            for operator, conditions in statement.get("Condition", {}).items()
            for key, wanted in conditions.items()
        )
        for use in uses.split()
        for statement in policies[f"strongbox-{CLUSTER}-ca-{use}"]["Statement"]
    )


def test_iam_accepts_the_printed_policies(ca):
    iam = boto3.client("iam")
    for name, document in json.loads(ca.service.policy(CLUSTER)).items():
        iam.create_policy(PolicyName=name, PolicyDocument=json.dumps(document))


def test_the_policies_allow_every_request_that_is_made(ca, client):
    requests = []
    client.meta.events.register(
        "provide-client-params.kms",
        lambda params, model, **_: requests.append((model.name, dict(params))),
    )
    for uses, work in (("sign create", ca.init), ("sign", ca.issue), ("read", ca.check)):
        requests.clear()
        work()
        assert requests
        for action, request in requests:
            if action == "CreateKey":
                context = {
                    "RequestTag": [tag["TagValue"] for tag in request["Tags"]],
                    "TagKeys": [tag["TagKey"] for tag in request["Tags"]],
                    "KeyOrigin": [request["Origin"]], "KeyUsage": [request["KeyUsage"]],
                    "MultiRegion": [json.dumps(request["MultiRegion"])],
                }  # fmt: skip
                assert allows(ca, uses, action, "*", **context)
                assert allows(ca, uses, "TagResource", "*", **context)
                continue
            assert allows(ca, uses, action, ResourceTag=[OWN]), (uses, action)
            if action == "CreateAlias":
                assert allows(ca, uses, action, f"{ARN}:{request['AliasName']}")


def test_policies_deny_other_clusters_keys_and_unneeded_actions(ca):
    every = "sign read create"
    for action in ("Sign", "DescribeKey", "GetPublicKey", "CreateAlias"):
        assert not allows(ca, every, action, ResourceTag=[OTHER]) and not allows(ca, every, action)
    for action in ("ScheduleKeyDeletion", "PutKeyPolicy", "UpdateAlias", "ImportKeyMaterial"):
        assert not allows(ca, every, action, ResourceTag=[OWN])
    assert not allows(ca, "read create", "Sign", ResourceTag=[OWN])
    assert not allows(ca, every, "CreateAlias", f"{ARN}:alias/{OTHER}")
    new = {"RequestTag": [OWN], "TagKeys": [TAG], "KeyOrigin": ["AWS_KMS"]}
    new |= {"KeyUsage": ["SIGN_VERIFY"], "MultiRegion": ["false"]}
    for action, other in (
        ("CreateKey", {"KeyOrigin": ["EXTERNAL"]}),
        ("CreateKey", {"MultiRegion": ["true"]}),
        ("CreateKey", {"RequestTag": [OTHER]}),
        ("TagResource", {"ResourceTag": [OTHER]}),
        ("TagResource", {"ResourceAliases": ["alias/code-signing"]}),
        ("TagResource", {"TagKeys": [TAG, "team"]}),
    ):
        assert allows(ca, "create", action, **new) and not allows(ca, "sign read", action, **new)
        assert not allows(ca, every, action, **new | other), other


@pytest.mark.parametrize(
    "region", ["eu-central-1", "cn-north-1", "us-gov-west-1", "eusc-de-east-1", "us-iso-east-1"]
)
def test_the_policies_name_the_regions_partition(region):
    service = backend.AwsKmsKeyService(SimpleNamespace(aws_kms=region, endpoint=""))
    named = set(re.findall(r"arn:([\w-]+):", service.policy(CLUSTER)))
    assert named == {boto3.session.Session().get_partition_for_region(region)}
