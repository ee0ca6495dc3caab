"""AWS responses that moto does not produce, and errors: each is one line with the fix."""

import datetime
import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import boto3
import pytest
from botocore.exceptions import ClientError, EndpointConnectionError, NoCredentialsError
from botocore.stub import ANY, Stubber

from strongbox.engine.run_state import RunOptions
from strongbox.roles.ebs import aws_client, operations, reconcile
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import AwsError, explain_aws_error, make_aws_error
from strongbox.roles.ebs.aws_resource_types import ReencryptionStage, VolumeRef
from strongbox.roles.ebs.host_config import EbsHost
from strongbox.roles.ebs.kms_key_policy import build_ebs_key_policy
from strongbox.roles.ebs.plan import EbsRefusedError, KmsKeyStep, find_free_device_name
from strongbox.roles.ebs.settings import EbsSettings, EbsVolume
from tests.support.aws.fake_kms import FakeAws

REGION = "eu-central-1"
ACCOUNT = "123456789012"
ID = "11111111-1111-1111-1111-111111111111"
ARN = f"arn:aws:kms:{REGION}:{ACCOUNT}:key/{ID}"
ROLE = f"arn:aws:iam::{ACCOUNT}:role/provisioner"
PLACE = VolumeRef("payments", "kafka1.test", "main")
NODE = EbsHost(
    "payments",
    "kafka1.test",
    EbsSettings(
        instance="i-0123456789abcdef0",
        region=REGION,
        volumes={"main": EbsVolume(size_gib=8)},
        key_users=(ROLE,),
        rotation_days=180,
    ),
    {},
    "kafka",
)
ALIAS = "alias/strongbox-payments-ebs"
AWAY = EndpointConnectionError(endpoint_url="https://ec2.example")


class Stubs:
    def __init__(self, clients):
        self._stubs = {name: Stubber(client) for name, client in clients.items()}
        for stub in self._stubs.values():
            stub.activate()
        self.clients = clients

    def aws(self, **options):
        return EbsAwsClient(REGION, dry=False, clients=self.clients, **options)

    def answer(self, service, operation, answer, expected=None):
        self._stubs[service].add_response(operation, answer, expected)

    def fail(self, service, operation, code, message="Said so."):
        self._stubs[service].add_client_error(operation, code, message)

    def key(self, state="Enabled", rotation=None):
        """Stub all requests about the key."""
        metadata = {
            "KeyId": ID, "Arn": ARN, "KeyState": state, "KeyManager": "CUSTOMER",
            "KeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT",
        }  # fmt: skip
        self.answer("kms", "describe_key", {"KeyMetadata": metadata}, {"KeyId": ALIAS})
        tags = [{"TagKey": "strongbox:cluster", "TagValue": "payments"}]
        self.answer("kms", "list_resource_tags", {"Tags": tags})
        if state == "Enabled":
            rotation = rotation or {"KeyRotationEnabled": True, "RotationPeriodInDays": 180}
            self.answer("kms", "get_key_rotation_status", rotation)
            policy = build_ebs_key_policy(ACCOUNT, REGION, (), (ROLE,))
            self.answer("kms", "get_key_policy", {"Policy": json.dumps(policy)})

    def identity(self):
        arn = f"arn:aws:sts::{ACCOUNT}:assumed-role/provisioner/me"
        self.answer("sts", "get_caller_identity", {"Account": ACCOUNT, "Arn": arn})

    def done(self):
        for stub in self._stubs.values():
            stub.assert_no_pending_responses()
            stub.deactivate()


@pytest.fixture(autouse=True)
def logged_out():
    aws_client._get_boto_session.cache_clear()
    yield
    aws_client._get_boto_session.cache_clear()


@pytest.fixture(scope="module")
def made():
    session = boto3.session.Session("testing", "testing", region_name=REGION)
    return {name: session.client(name) for name in ("ec2", "kms", "sts")}


@pytest.fixture
def passed(monkeypatch):
    """The simulated seconds that the client has waited; it never really sleeps."""
    passed = []
    clock = SimpleNamespace(sleep=passed.append, monotonic=lambda: sum(passed))
    monkeypatch.setattr(aws_client, "time", clock)
    return passed


@pytest.fixture
def stubs(made, passed):
    stubs = Stubs(made)
    yield stubs
    stubs.done()


def volume(**change):
    return {
        "VolumeId": "vol-00000001", "State": "available", "AvailabilityZone": f"{REGION}a",
        "Encrypted": True, "KmsKeyId": ARN, "Size": 8, "VolumeType": "gp3", "Iops": 3000,
        "Throughput": 125, **change,
    }  # fmt: skip


# Responses that differ from moto's


@pytest.mark.parametrize(
    ("state", "message"),
    [("Disabled", "is disabled"), ("PendingDeletion", "is pending deletion")],
)
def test_disabled_or_pending_deletion_kms_key_is_refused(stubs, state, message):
    stubs.identity()
    stubs.key(state)
    with pytest.raises(EbsRefusedError, match=message):
        reconcile.inspect_kms_key(stubs.aws(), NODE)


def test_rotation_step_is_planned_if_the_rotation_period_differs(stubs):
    stubs.identity()
    stubs.key(rotation={"KeyRotationEnabled": True, "RotationPeriodInDays": 365})
    assert reconcile.inspect_kms_key(stubs.aws(), NODE).steps == [KmsKeyStep.ROTATION]
    stubs.identity()
    stubs.key()
    assert reconcile.inspect_kms_key(stubs.aws(), NODE).steps == []
    stubs.identity()
    stubs.key(rotation={"KeyRotationEnabled": True})
    assert reconcile.inspect_kms_key(stubs.aws(), NODE).steps == [KmsKeyStep.ROTATION]


def test_kms_change_that_has_no_effect_fails_after_the_wait(stubs):
    stubs.identity()
    for looks in (1, 3):
        for _ in range(looks):
            stubs.key(rotation={"KeyRotationEnabled": False})
        if looks == 1:
            wanted = {"KeyId": ARN, "RotationPeriodInDays": 180}
            stubs.answer("kms", "enable_key_rotation", {}, wanted)
    with pytest.raises(
        AwsError, match=r"rotation of the KMS key: the request had no effect.* within 3 s"
    ):
        reconcile.reconcile_kms_key(stubs.aws(wait_s=3), NODE, lambda _line: None)


def test_cross_account_key_is_accepted_unless_its_rotation_status_is_unreadable(stubs):
    """EBS can use it, but its tags are unreadable, and its rotation status needs permission."""
    arn = ARN.replace(ACCOUNT, "210987654321")
    metadata = {
        "KeyId": ID, "Arn": arn, "KeyState": "Enabled", "KeyManager": "CUSTOMER",
        "KeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT",
    }  # fmt: skip

    def look(**change):
        settings = NODE.settings.model_copy(update={"kms_key": arn, **change})
        stubs.identity()
        stubs.fail("kms", "describe_key", "NotFoundException")
        stubs.answer("kms", "describe_key", {"KeyMetadata": metadata}, {"KeyId": arn})
        if change:
            stubs.fail("kms", "get_key_rotation_status", "AccessDeniedException")
        else:
            stubs.answer("kms", "get_key_rotation_status", {"KeyRotationEnabled": True})
        return reconcile.inspect_kms_key(stubs.aws(), replace(NODE, settings=settings))

    assert (look().arn, look().steps) == (arn, [])
    assert look(rotation_days=0).steps == []
    with pytest.raises(
        EbsRefusedError, match=r"rotation status is not readable.*or set ebs_rotation_days = 0"
    ):
        look(rotation_days=365)


def test_paginated_responses_are_read_to_the_last_page(stubs):
    tags = [{"Key": key, "Value": value} for key, value in PLACE.tags().items()]
    for number, more in ((1, {"NextToken": "more"}), (2, {})):
        item = volume(VolumeId=f"vol-0000000{number}", Tags=tags)
        stubs.answer("ec2", "describe_volumes", {"Volumes": [item], **more})
    found = stubs.aws().list_volumes("payments")[PLACE]
    assert [disk.id for disk in found] == ["vol-00000001", "vol-00000002"]
    stubs.identity()
    pages = ({"Truncated": True, "NextMarker": "more"}, {"Truncated": False})
    for of_keys in pages:
        stubs.answer("kms", "list_keys", {"Keys": [{"KeyId": ID, "KeyArn": ARN}], **of_keys})
    for of_tags in pages * 2:
        stubs.answer("kms", "list_resource_tags", {"Tags": [], **of_tags})
    assert stubs.aws().list_cluster_keys("payments") == ()


def test_attach_volume_is_retried_on_eventual_consistency_errors(stubs):
    for code in ("InvalidVolume.NotFound", "IncorrectState", "RequestLimitExceeded"):
        stubs.fail("ec2", "attach_volume", code)
    stubs.fail("ec2", "attach_volume", "VolumeInUse")  # the first response was lost
    attachment = {"InstanceId": "i-1", "State": "attached"}
    stubs.fail("ec2", "describe_volumes", "RequestLimitExceeded")
    item = volume(State="in-use", Attachments=[attachment])
    stubs.answer("ec2", "describe_volumes", {"Volumes": [item]})
    stubs.aws().attach_volume("vol-00000001", "i-1", "/dev/sdf")


def test_create_key_is_not_retried_after_a_connection_reset(monkeypatch):
    """When the response is lost, it is unknown whether the key was created."""
    with FakeAws(kms="reset") as fake:
        operator = fake.operator()
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", operator["aws_access_key_id"])
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", operator["aws_secret_access_key"])
        monkeypatch.setenv("AWS_ENDPOINT_URL_KMS", fake.kms_url)
        with pytest.raises(AwsError, match=r"create_key: .*: check the network, then run again"):
            EbsAwsClient(REGION, dry=False).create_key("payments", {}, {})
        fake.wait_for(lambda calls: len(calls) > 0)
        assert len(fake.calls) == 1


def test_each_volume_is_attached_under_its_own_device_name(stubs):
    """Even while EC2 does not yet show the previous name as taken or released."""
    client, name, names = stubs.aws(), NODE.settings.instance, []
    instance = {
        "InstanceId": name, "State": {"Name": "running"},
        "Placement": {"AvailabilityZone": f"{REGION}a"},
        "BlockDeviceMappings": [{"DeviceName": "/dev/sdf"}],
    }  # fmt: skip
    attached = volume(State="in-use", Attachments=[{"InstanceId": name, "State": "attached"}])
    for act, state in (
        (client.attach_volume, attached),
        (client.detach_volume, volume()),
        (None, None),
    ):
        stubs.answer("ec2", "describe_instances", {"Reservations": [{"Instances": [instance]}]})
        names.append(find_free_device_name(client.describe_instances([name])[name].devices))
        if act is not None:
            operation = "attach_volume" if act == client.attach_volume else "detach_volume"
            stubs.answer("ec2", operation, {})
            stubs.answer("ec2", "describe_volumes", {"Volumes": [state]})
            act("vol-00000001", name, "/dev/sdg" if act == client.attach_volume else "/dev/sdf")
    assert names == ["/dev/sdg", "/dev/sdh", "/dev/sdf"]


def test_repeated_create_volume_request_uses_the_same_client_token(stubs, monkeypatch):
    """The request also asks for encryption, regardless of the account's default."""
    tokens = []
    for _ in range(2):
        expected = {
            "AvailabilityZone": f"{REGION}a", "Size": 8, "VolumeType": "gp3", "Iops": 3000,
            "Throughput": 125, "Encrypted": True, "KmsKeyId": ARN, "ClientToken": ANY,
            "TagSpecifications": ANY,
        }  # fmt: skip
        stubs.answer("ec2", "create_volume", {"VolumeId": "vol-00000001"}, expected)

    def note(params, **_more):
        tokens.append(params["ClientToken"])

    events = stubs.clients["ec2"].meta.events
    events.register("provide-client-params.ec2.CreateVolume", note)
    for minute in (0, 9):
        at = datetime.datetime(2026, 1, 1, 10, minute, tzinfo=datetime.UTC)
        clock = SimpleNamespace(now=lambda _zone, at=at: at)
        monkeypatch.setattr(
            aws_client, "datetime", SimpleNamespace(datetime=clock, UTC=datetime.UTC)
        )
        stubs.aws().create_volume(PLACE, NODE.settings, ARN, f"{REGION}a")
    events.unregister("provide-client-params.ec2.CreateVolume", note)
    assert len(tokens) == 2
    assert len(set(tokens)) == 1


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"KmsKeyId": ""}, "under an unknown key, not under"),
        ({"KmsKeyId": ARN.replace("1111-1111", "2222-2222")}, "not under"),
        ({"Encrypted": False, "KmsKeyId": ""}, "not encrypted"),
    ],
)
def test_new_volume_that_is_unencrypted_or_under_another_key_is_refused(stubs, change, message):
    zone, name = {"AvailabilityZone": f"{REGION}a"}, NODE.settings.instance
    instance = {"InstanceId": name, "State": {"Name": "running"}, "Placement": zone}
    tags = [{"Key": key, "Value": value} for key, value in PLACE.tags().items()]
    made = {"Volumes": [volume(Tags=tags, **change)]}
    for there in ({"Volumes": []}, made):
        stubs.answer("ec2", "describe_instances", {"Reservations": [{"Instances": [instance]}]})
        stubs.answer("ec2", "describe_volumes", there)
        if there is not made:
            stubs.answer("ec2", "create_volume", {"VolumeId": "vol-00000001"})
            stubs.answer("ec2", "describe_volumes", made)
    with pytest.raises(EbsRefusedError, match=f"vol-00000001 is .*{message}.*it is not used"):
        reconcile.create_and_attach_volume(stubs.aws(), NODE, "main", ARN, lambda _line: None)


def test_a_volume_that_is_being_detached_is_attached_again(stubs):
    name, zone = NODE.settings.instance, {"AvailabilityZone": f"{REGION}a"}
    instance = {"InstanceId": name, "State": {"Name": "running"}, "Placement": zone}
    tags = [{"Key": key, "Value": value} for key, value in PLACE.tags().items()]
    for states in (("detaching", "", "attached"), ("attached",)):
        stubs.answer("ec2", "describe_instances", {"Reservations": [{"Instances": [instance]}]})
        for state in states:
            shown = {"State": "in-use", "Attachments": [{"InstanceId": name, "State": state}]}
            item = volume(Tags=tags, **(shown if state else {}))
            stubs.answer("ec2", "describe_volumes", {"Volumes": [item]})
            if not state:
                stubs.answer("ec2", "attach_volume", {})
    assert reconcile.create_and_attach_volume(
        stubs.aws(), NODE, "main", ARN, lambda _line: None
    ).attached_to


def test_created_volume_that_is_not_listed_is_not_created_again(stubs):
    instance = {"InstanceId": NODE.settings.instance, "State": {"Name": "running"},
                "Placement": {"AvailabilityZone": f"{REGION}a"}}  # fmt: skip
    answers = {
        "describe_instances": {"Reservations": [{"Instances": [instance]}]},
        "describe_volumes": {"Volumes": []},
    }
    made = (("create_volume", {"VolumeId": "vol-00000001"}),
            ("describe_volumes", {"Volumes": [volume()]}))  # fmt: skip
    for item in (*answers.items(), *made, *answers.items(), list(answers.items())[-1]):
        stubs.answer("ec2", *item)
    with pytest.raises(AwsError, match="vol-00000001 was created, but is not listed"):
        reconcile.create_and_attach_volume(
            stubs.aws(wait_s=1), NODE, "main", ARN, lambda _line: None
        )


def test_detached_attachment_is_ignored(stubs):
    ended = volume(Attachments=[{"InstanceId": "i-gone", "State": "detached"}])
    stubs.answer("ec2", "describe_volumes", {"Volumes": [ended]})
    assert stubs.aws().describe_volumes(["vol-00000001"])["vol-00000001"].attached_to == ()


def test_wait_fails_when_the_volume_goes_to_state_error(stubs):
    stubs.answer("ec2", "describe_volumes", {"Volumes": [volume(State="error")]})
    with pytest.raises(AwsError, match="went to state error"):
        stubs.aws().wait_for_volume("vol-00000001", "available")


def test_wait_fails_when_a_new_volume_disappears(stubs):
    """EC2 accepts a request with a key that it cannot use. One missing listing proves nothing."""
    creating = volume(State="creating")
    for there in ([], [creating], [], [creating], [], [], []):
        stubs.answer("ec2", "describe_volumes", {"Volumes": there})
    with pytest.raises(AwsError, match=r"disappeared after it was created.*KMS key"):
        stubs.aws(wait_s=3).wait_for_volume("vol-00000001", "available")


def test_wait_for_a_volume_state_polls_until_the_timeout(stubs):
    for state in ("creating", "creating", "available"):
        stubs.answer("ec2", "describe_volumes", {"Volumes": [volume(State=state)]})
    stubs.aws(wait_s=60).wait_for_volume("vol-00000001", "available")
    attachment = {"InstanceId": "i-1", "State": "attaching"}
    for _ in range(4):
        item = volume(State="in-use", Attachments=[attachment])
        stubs.answer("ec2", "describe_volumes", {"Volumes": [item]})
    with pytest.raises(AwsError, match="did not become in-use within 6 s, it is in-use"):
        stubs.aws(wait_s=6).wait_for_volume("vol-00000001", "in-use")


def test_shared_client_uses_the_longest_wait_of_any_host(monkeypatch):
    monkeypatch.setattr(operations, "once_per_run", lambda _key, make: make())
    monkeypatch.setattr(operations, "get_run_options", RunOptions)
    slow = replace(NODE, settings=NODE.settings.model_copy(update={"wait_s": 3600}))
    assert operations.get_shared_aws_client({"kafka1": NODE, "kafka2": slow}).wait_s == 3600


def test_failed_or_timed_out_snapshot_raises_an_error(stubs):
    def answer(state):
        item = {"SnapshotId": "snap-1", "State": state, "Encrypted": False, "Progress": "7%"}
        item["StateMessage"] = "Given key ID is not accessible"
        stubs.answer("ec2", "describe_snapshots", {"Snapshots": [item]})

    answer("error")
    with pytest.raises(AwsError, match="snap-1 failed: Given key ID is not accessible"):
        stubs.aws().wait_for_snapshot("snap-1", 60)
    for _ in range(3):
        answer("pending")
    with pytest.raises(AwsError, match=r"is not complete after 3 s \(7%\)"):
        stubs.aws().wait_for_snapshot("snap-1", 3)


def test_snapshot_is_waited_for_while_it_progresses(stubs):
    for percent in range(90, 101):
        state = "pending" if percent < 100 else "completed"
        item = {"SnapshotId": "snap-1", "State": state, "Progress": f"{percent}%"}
        stubs.answer("ec2", "describe_snapshots", {"Snapshots": [item]})
    (client := stubs.aws()).wait_for_snapshot("snap-1", 3)
    assert client._changed["snap-1"] == {"state": "completed"}


@pytest.mark.parametrize("request_s", [0, 25, 100])
@pytest.mark.parametrize(
    "act",
    [
        lambda client: client.wait_for_volume("vol-1", "available"),
        lambda client: client.wait_for_snapshot("snap-1", 7200),
        lambda client: client.set_reencryption_stage_tag("vol-1", ReencryptionStage.REPLACED),
    ],
)
def test_network_errors_are_retried_for_a_minute_then_fail(passed, act, request_s):
    def away(*_arguments, **_more):
        passed.append(request_s)
        raise AWAY

    client = EbsAwsClient(
        REGION, dry=False, clients={"ec2": Mock(get_paginator=away, create_tags=away)}
    )
    with pytest.raises(AwsError, match="check the network, then run again"):
        act(client)
    assert 60 <= sum(passed) <= 60 + max(request_s, 15)


def test_brief_network_outage_does_not_end_a_long_wait(passed):
    answers = iter([*["pending"] * 20, AWAY, AWAY, "completed"])

    def look():
        answer = next(answers)
        if isinstance(answer, Exception):
            raise make_aws_error("ec2 describe_snapshots", answer) from answer
        return answer

    client = EbsAwsClient(REGION, dry=False, clients={})
    assert client.poll_until(look, lambda found: found == "completed", 7200) == "completed"
    assert sum(passed) > 120


# Errors


@pytest.mark.parametrize(
    ("service", "operation", "code", "expected_message"),
    [
        ("ec2", "create_volume", "UnauthorizedOperation", "was denied: allow this action"),
        ("ec2", "create_volume", "VolumeLimitExceeded", "a quota is used up"),
        ("ec2", "create_volume", "MaxIOPSLimitExceeded", "a quota is used up"),
        ("ec2", "create_volume", "IdempotentParameterMismatch", "run again in ten minutes"),
        ("ec2", "create_volume", "InsufficientVolumeCapacity", "run again later"),
        ("ec2", "attach_volume", "VolumeInUse", "the volume is attached to an instance"),
        ("ec2", "attach_volume", "CustomerKeyHasBeenRevoked", "role is in ebs_key_users"),
        ("ec2", "attach_volume", "AttachmentLimitExceeded", "use a larger type"),
        ("ec2", "attach_volume", "InvalidVolume.ZoneMismatch", "in the volume's availability zone"),
        ("ec2", "attach_volume", "UnauthorizedOperation", "AWS says: Said so."),
        ("ec2", "attach_volume", "IncorrectState", "look up this error code"),
        ("ec2", "create_snapshot", "SnapshotCreationPerVolumeRateExceeded", "too many requests"),
        ("ec2", "attach_volume", "InvalidVolume.NotFound", "it was deleted during the run"),
        ("kms", "create_key", "AccessDeniedException", "in the key's policy"),
        ("kms", "create_key", "MalformedPolicyDocumentException", "ebs_key_users exist"),
        ("kms", "create_key", "LimitExceededException", "a quota is used up"),
        ("kms", "create_alias", "AlreadyExistsException", "the alias is already in use"),
        ("kms", "enable_key_rotation", "DisabledException", "the key is disabled"),
        ("kms", "enable_key_rotation", "KMSInvalidStateException", "the key's state does not"),
        ("kms", "put_key_policy", "KMSInternalException", "KMS is temporarily unavailable"),
        ("kms", "put_key_policy", "DependencyTimeoutException", "KMS is temporarily unavailable"),
        ("kms", "put_key_policy", "ThrottlingException", "run again later"),
        ("kms", "put_key_policy", "NotFoundException", "there is no such key"),
        ("kms", "create_key", "ExpiredTokenException", "the credentials are not accepted"),
        ("kms", "create_key", "UnrecognizedClientException", "the credentials are not accepted"),
    ],
)
def test_aws_errors_are_explained_in_one_line(service, operation, code, expected_message):
    answer = {"Error": {"Code": code, "Message": "Said so.\nCANARY-second-line"}}
    message = explain_aws_error(f"{service} {operation}", ClientError(answer, operation))
    assert expected_message in message
    assert operation in message
    assert "\n" not in message
    assert "CANARY" not in message


def test_missing_aws_profile_is_reported(monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "absent")
    with pytest.raises(AwsError, match=r"sts get_caller_identity: .*profile \(absent\)"):
        EbsAwsClient(REGION, dry=True).get_caller_account()


def test_boto_session_is_created_once_for_all_clients(monkeypatch):
    session = Mock()
    monkeypatch.setattr(aws_client.boto3.session, "Session", session)
    for dry, service in ((True, "sts"), (True, "ec2"), (False, "sts"), (False, "kms")):
        EbsAwsClient(REGION, dry=dry)._get_boto_client(service)
    session.assert_called_once()


@pytest.mark.usefixtures("credentials")
def test_dry_run_client_does_not_block_a_later_real_client():
    """As when the inventory queries AWS before the deploy does."""
    EbsAwsClient(REGION, dry=True)._get_boto_client("kms")
    client = EbsAwsClient(REGION, dry=False)._get_boto_client("kms")
    with Stubber(client) as stub:
        stub.add_response("create_alias", {})
        client.create_alias(AliasName="alias/a", TargetKeyId="b")


def test_missing_credentials_and_connection_errors_are_explained():
    message = explain_aws_error("ec2 describe_volumes", NoCredentialsError())
    assert message == (
        "AWS: ec2 describe_volumes: no credentials were found: set AWS_PROFILE, or run on an "
        "instance with an IAM role"
    )
    away = EndpointConnectionError(endpoint_url="https://ec2.eu-central-1.amazonaws.com/")
    assert "Could not connect" in explain_aws_error("ec2 describe_volumes", away)


def test_key_with_unreadable_tags_is_not_listed_as_a_cluster_key(stubs):
    for _ in range(2):
        stubs.identity()
    stubs.answer("kms", "list_keys", {"Keys": [{"KeyId": ID, "KeyArn": ARN}]})
    stubs.fail("kms", "list_resource_tags", "AccessDeniedException")
    assert stubs.aws().list_cluster_keys("payments") == ()
    stubs.answer("kms", "list_keys", {"Keys": [{"KeyId": ID, "KeyArn": ARN}]})
    stubs.fail("kms", "list_resource_tags", "KMSInternalException")
    with pytest.raises(AwsError, match="KMS is temporarily unavailable"):
        stubs.aws().list_cluster_keys("payments")
