"""The boto3 client for EC2 and KMS: sends all requests, and waits for their effects.

In a dry run the client cannot change anything: botocore is stopped before any request whose name
does not begin with Describe, Get or List. Every error is one line that names the fix.

EC2 and KMS are eventually consistent: a change usually shows after seconds, sometimes after
minutes, and a response may be older than the previous one. So a response is trusted only once it
reflects the changes that this run has made.
"""

from __future__ import annotations

import datetime
import json
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from strongbox.roles.ebs.aws_error_messages import (
    DENIED,
    AwsError,
    DryRunError,
    aws_error_code,
    is_temporary_aws_error,
    is_throttled,
    make_aws_error,
)
from strongbox.roles.ebs.aws_resource_types import (
    CLUSTER,
    COPY_OF,
    DELETED_STATES,
    NODE,
    REQUEST,
    STATE,
    EbsDisk,
    EbsModification,
    EbsSnapshot,
    Ec2Instance,
    KmsKeyState,
    RecycledResource,
    ReencryptionStage,
    SnapshotPurpose,
    VolumeRef,
    make_idempotency_token,
)
from strongbox.roles.ebs.aws_responses import (
    format_snapshot_description,
    group_by_volume_ref,
    parse_modification,
    parse_recycled_resource,
    parse_snapshot,
    parse_tags,
    parse_volume,
)
from strongbox.roles.ebs.kms_key_policy import policy_to_json
from strongbox.roles.ebs.plan import DEFAULT_ROTATION_DAYS
from strongbox.roles.ebs.settings import EbsSettings
from strongbox.roles.ebs.volume_request import VolumeRequest

_READING = ("Describe", "Get", "List")
CREATED = "created"
_EXPECTED: dict[str, dict[str, object]] = {
    "in-use": {"state": "in-use", "attachment": "attached"},
    CREATED: {"is_created": True},
}
_ATTEMPTS = 7
# The pause between polls doubles each time.
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 1.0, 15.0
# After this long, a resource that is not listed counts as absent, and AWS as unreachable if it does
# not respond.
_SETTLE_S = 60.0
# Retried only when throttled, and so not carried out: CreateKey has no idempotency token.
_NEVER_RETRIED = ("create_key",)
# EC2 throttles requests without a page size sooner. Both are its limits for DescribeVolumes.
_PAGE_SIZE, _MOST_FILTER_VALUES = 500, 200
# JMESPath to the resources in each of EC2's Describe responses.
_PATHS = {
    "volumes": "Volumes[]",
    "volumes_modifications": "VolumesModifications[]",
    "snapshots": "Snapshots[]",
    "instances": "Reservations[].Instances[]",
}


@cache
def _get_boto_session(region: str) -> Any:
    """Return the one boto3 session that the inventory, the deploy and all AWS services share.

    Each new session would prompt for another MFA code, and AWS accepts a code only once.
    """
    return boto3.session.Session(region_name=region)


def _block_dry_run_write(model: Any, **_more: Any) -> None:
    if not model.name.startswith(_READING):
        raise DryRunError(
            f"AWS: {model.name} was requested in a dry run, which is a bug in strongbox: the "
            "request was not sent"
        )


def _find_root_volume(instance: Mapping[str, Any]) -> str:
    for mapping in instance.get("BlockDeviceMappings", []):
        if mapping["DeviceName"] == instance.get("RootDeviceName"):
            return str(mapping.get("Ebs", {}).get("VolumeId", ""))
    return ""


class EbsAwsClient:
    """Sends EC2 and KMS requests for one region, with retries and waits for eventual consistency.

    :param dry: block every request that could change something.
    :param wait_s: the timeout in seconds for a volume to reach a state.
    """

    def __init__(
        self,
        region: str,
        *,
        dry: bool,
        wait_s: float = 600,
        clients: Mapping[str, Any] | None = None,
    ) -> None:
        self.region = region
        self.dry = dry
        self.wait_s = wait_s
        self._clients = {
            (name, once): client
            for name, client in (clients or {}).items()
            for once in (False, True)
        }
        self._identity: tuple[str, str] | None = None
        # This run's changes: the fields that volumes and snapshots must show by now, the keys it
        # created (ARN -> cluster), and the device names it took or released on each instance.
        self._changed: dict[str, dict[str, object]] = {}
        self._made: dict[str, str] = {}
        #: The ARN of each KMS key that a response has shown in this run, by its intended alias.
        self.known_keys: dict[str, str] = {}
        self._key_users: dict[str, list[str]] = {}
        self._devices: dict[str, dict[str, bool]] = defaultdict(dict)

    def _get_boto_client(self, service: str, *, once: bool = False) -> Any:
        """Return the cached boto3 client for an AWS service.

        :param once: return a client that never retries a request.
        """
        if (service, once) not in self._clients:
            retries: Any = {"mode": "standard", "total_max_attempts": 1 if once else _ATTEMPTS}
            config = Config(retries=retries, connect_timeout=10, read_timeout=60)
            self._clients[service, once] = _get_boto_session(self.region).client(
                service, config=config
            )
        client = self._clients[service, once]
        if self.dry:
            client.meta.events.register_first(
                "before-call", _block_dry_run_write, unique_id="dry run"
            )
        return client

    def send_request(
        self, service: str, operation: str, *, done: Collection[str] = (), **arguments: Any
    ) -> Any:
        """Send one AWS request and return its response, retrying a change on temporary errors.

        :param done: error codes that mean the change is already made, for example by a killed run
            or a request whose response was lost. For these, None is returned.
        """
        once = operation in _NEVER_RETRIED

        def send() -> Any:
            try:
                return getattr(self._get_boto_client(service, once=once), operation)(**arguments)
            except (ClientError, BotoCoreError) as error:
                if isinstance(error, ClientError) and error.response["Error"]["Code"] in done:
                    return None
                raise make_aws_error(f"{service} {operation}", error) from error

        if once or operation.title().startswith(_READING):
            return self._retry_while_throttled(send)
        # Retry: the resource was just listed or created, so parts of AWS may not know it yet.
        return self.poll_until(send, lambda _answer: True)

    def require_permission(self, operation: str, **arguments: Any) -> None:
        """Raise `AwsError` unless IAM allows an EC2 request, which is not carried out."""
        allowed = ("DryRunOperation", "IncorrectState", "InvalidAttachment.NotFound")
        self.send_request("ec2", operation, done=allowed, DryRun=True, **arguments)

    def _retry_while_throttled[T](self, send: Callable[[], T]) -> T:
        return self.poll_until(send, lambda _answer: True, retry_if=is_throttled)

    def poll_until[T](
        self,
        look: Callable[[], T],
        is_settled: Callable[[T], bool],
        patience_s: float | None = None,
        retry_if: Callable[[AwsError], bool] = is_temporary_aws_error,
    ) -> T:
        """Call *look* until *is_settled* accepts its result or time runs out; return the last
        result.

        :param patience_s: the timeout in seconds; by default `wait_s`.
        :raises AwsError: for a permanent error, or a temporary one that outlasts the timeout.
        """
        last_response = time.monotonic()
        deadline = last_response + (self.wait_s if patience_s is None else patience_s)
        pause = _FIRST_PAUSE_S
        while True:
            is_last = time.monotonic() >= deadline
            try:
                result = look()
                if is_last or is_settled(result):
                    return result
                last_response = time.monotonic()
            except AwsError as error:
                if not retry_if(error):
                    raise
                now = time.monotonic()
                last_response = now if aws_error_code(error) else last_response
                if now >= min(deadline, last_response + _SETTLE_S):
                    # Drop the cause if AWS did not respond, so that an enclosing poll does not
                    # retry in vain.
                    raise AwsError(str(error)) from (
                        error.__cause__ if aws_error_code(error) else None
                    )
            time.sleep(max(0, min(pause, deadline - time.monotonic())))
            pause = min(pause * 2, _LONGEST_PAUSE_S)

    def find[T](self, look: Callable[[], T | None]) -> T | None:
        """Repeat the AWS lookup *look* until it returns a resource; return None if it finds none
        for up to a minute.
        """
        return self.poll_until(look, lambda found: found is not None, min(_SETTLE_S, self.wait_s))

    def read_until_consistent[T](self, look: Callable[[], T], is_current: Callable[[T], bool]) -> T:
        """Repeat *look* for up to a minute while its result is outdated, or while KMS does not know
        a key that it has just named.
        """
        return self.poll_until(
            look,
            is_current,
            min(_SETTLE_S, self.wait_s),
            lambda error: aws_error_code(error) == "NotFoundException",
        )

    def _paginate(self, service: str, operation: str, path: str, **arguments: Any) -> list[Any]:
        """Return the items at the JMESPath *path* from all pages of a response."""

        def fetch() -> list[Any]:
            try:
                paginator = self._get_boto_client(service).get_paginator(operation)
                return list(paginator.paginate(**arguments).search(path))
            except (ClientError, BotoCoreError) as error:
                raise make_aws_error(f"{service} {operation}", error) from error

        # Some pages have no list at all.
        return [item for item in self._retry_while_throttled(fetch) if item is not None]

    def _describe_resources(
        self, kind: str, where: Mapping[str, Sequence[str]], **arguments: Any
    ) -> list[Any]:
        """Return the EC2 volumes, snapshots or instances that match the filters in *where*."""
        filters = [{"Name": name, "Values": list(values)} for name, values in where.items()]
        arguments |= {"Filters": filters, "PaginationConfig": {"PageSize": _PAGE_SIZE}}
        return self._paginate("ec2", f"describe_{kind}", _PATHS[kind], **arguments)

    def _describe_by_ids(
        self, kind: str, by: str, names: Sequence[str], **arguments: Any
    ) -> Iterator[Any]:
        """Yield the resources whose filter *by* matches one of any number of IDs."""
        for first in range(0, len(names), _MOST_FILTER_VALUES):
            where = {by: names[first : first + _MOST_FILTER_VALUES]}
            yield from self._describe_resources(kind, where, **arguments)

    # Queries

    def get_caller_account(self) -> tuple[str, str]:
        """Return the AWS account number and partition of the credentials."""
        if self._identity is None:
            response = self.send_request("sts", "get_caller_identity")
            self._identity = str(response["Account"]), str(response["Arn"]).split(":")[1]
        return self._identity

    def describe_key(self, name: str, cluster: str) -> KmsKeyState | None:
        """Return a KMS key with its rotation period and policy, or None if it does not exist.

        :param name: an ARN or ``alias/…``.
        """
        try:
            metadata = self.send_request("kms", "describe_key", KeyId=name)["KeyMetadata"]
        except AwsError as error:
            if aws_error_code(error) == "NotFoundException":
                return None
            raise
        arn = metadata["Arn"]
        is_customer_managed = metadata["KeyManager"] == "CUSTOMER"
        has_cluster_tag = is_customer_managed and self._has_cluster_tag(arn, cluster)
        days, policy = None, "{}"
        if is_customer_managed and metadata["KeyState"] == "Enabled":
            days = self._get_rotation_days(arn, has_cluster_tag)
            if has_cluster_tag:
                response = self.send_request(
                    "kms", "get_key_policy", KeyId=arn, PolicyName="default"
                )
                policy = response["Policy"]
        return KmsKeyState(
            arn=arn,
            state=metadata["KeyState"],
            manager=metadata["KeyManager"],
            spec=metadata["KeySpec"],
            usage=metadata["KeyUsage"],
            is_managed=has_cluster_tag,
            rotation_days=days,
            policy=json.loads(policy),
        )

    def _has_cluster_tag(self, arn: str, cluster: str) -> bool:
        """Return whether a KMS key has the cluster's tag. Tags in another account cannot
        be read.
        """
        if arn in self._made:
            return self._made[arn] == cluster
        if arn.split(":")[4] != self.get_caller_account()[0]:
            return False
        tags = self._paginate("kms", "list_resource_tags", "Tags[]", KeyId=arn)
        return {tag["TagKey"]: tag["TagValue"] for tag in tags}.get(CLUSTER) == cluster

    def _get_rotation_days(self, arn: str, has_cluster_tag: bool) -> int | None:
        """Return a key's rotation period, or None if it is off or unreadable on someone
        else's key.
        """
        try:
            status = self.send_request("kms", "get_key_rotation_status", KeyId=arn)
        except AwsError as error:
            if not has_cluster_tag and aws_error_code(error) in {
                *DENIED,
                "UnsupportedOperationException",
            }:
                return None
            raise
        days = status.get("RotationPeriodInDays", DEFAULT_ROTATION_DAYS)
        return int(days) if status["KeyRotationEnabled"] else None

    def list_cluster_keys(self, cluster: str) -> tuple[KmsKeyState, ...]:
        """Return the KMS keys that have the cluster's tag and are not pending deletion.

        This queries every key in the region, unless this run has created one. A key whose tags are
        unreadable is skipped: strongbox's key policy lets a key's managers read them.
        """
        keys = []
        for arn in self._made or self._paginate("kms", "list_keys", "Keys[].KeyArn"):
            try:
                has_cluster_tag = self._has_cluster_tag(arn, cluster)
            except AwsError as error:
                if aws_error_code(error) in DENIED:
                    continue
                raise
            if has_cluster_tag:
                keys.append(self.describe_key(arn, cluster))
        return tuple(key for key in keys if key is not None and key.state != "PendingDeletion")

    def get_default_encryption(self) -> tuple[bool, str]:
        """Return whether EBS encryption by default is on in this region, and the default
        KMS key.
        """
        on = self.send_request("ec2", "get_ebs_encryption_by_default")["EbsEncryptionByDefault"]
        return bool(on), str(self.send_request("ec2", "get_ebs_default_kms_key_id")["KmsKeyId"])

    def get_default_key_if_allowed(self) -> str:
        """Return the account's default KMS key for EBS, or "" if the caller may not read it."""
        response = self.send_request("ec2", "get_ebs_default_kms_key_id", done=DENIED)
        return str(response["KmsKeyId"]) if response else ""

    def list_foreign_resources(self, key: str, cluster: str) -> list[str]:
        """Return the IDs of the account's volumes and snapshots that are encrypted under a KMS key
        and are not the cluster's. This reads all encrypted ones, so it is done once in a run.
        """

        def under_key(kind: str, **arguments: Any) -> list[Any]:
            found = self._describe_resources(kind, {"encrypted": ["true"]}, **arguments)
            return [item for item in found if item.get("KmsKeyId") == key]

        if key not in self._key_users:
            items = [*under_key("volumes"), *under_key("snapshots", OwnerIds=["self"])]
            own_volume_ids = {
                item["VolumeId"] for item in items if parse_tags(item).get(CLUSTER) == cluster
            }
            self._key_users[key] = sorted(
                item["SnapshotId" if "StartTime" in item else "VolumeId"]
                for item in items
                if item["VolumeId"] not in own_volume_ids
            )
        return self._key_users[key]

    def describe_volumes(self, names: Sequence[str]) -> dict[str, EbsDisk]:
        """Return the EBS volumes with the given IDs that exist, by ID."""
        found = map(parse_volume, self._describe_by_ids("volumes", "volume-id", names))
        return {disk.id: disk for disk in found}

    def describe_modification(self, volume: str) -> EbsModification | None:
        """Return a volume's latest modification, or None if it was never modified."""
        found = self._describe_by_ids("volumes_modifications", "volume-id", [volume])
        return max(map(parse_modification, found), key=lambda item: item.started, default=None)

    def list_snapshots_of(self, volumes: Sequence[str]) -> list[EbsSnapshot]:
        """Return this account's snapshots of the given volumes, whoever took them."""
        found = self._describe_by_ids("snapshots", "volume-id", volumes, OwnerIds=["self"])
        return [*map(parse_snapshot, found)]

    def list_unencrypted_snapshot_copies(self) -> list[EbsSnapshot]:
        """Return this account's unencrypted snapshots that may be copies.

        The volume ID of a copy is arbitrary, so these are all whose volume does not exist.
        """
        found = self._describe_resources("snapshots", {"encrypted": ["false"]}, OwnerIds=["self"])
        snapshots = [*map(parse_snapshot, found)]
        existing = self.describe_volumes(sorted({item.volume for item in snapshots} - {""}))
        return [item for item in snapshots if item.volume not in existing]

    def list_recycle_bin(self) -> list[RecycledResource]:
        """Return the deleted snapshots and volumes that a retention rule keeps restorable."""
        page = {"PageSize": _PAGE_SIZE}
        found = self._paginate(
            "ec2", "list_snapshots_in_recycle_bin", "Snapshots[]", PaginationConfig=page
        )
        arguments: dict[str, Any] = {"MaxResults": _PAGE_SIZE}
        while True:  # botocore has no paginator for this request
            response = self.send_request("ec2", "list_volumes_in_recycle_bin", **arguments)
            found += response.get("Volumes", [])
            if not response.get("NextToken"):
                return [*map(parse_recycled_resource, found)]
            arguments["NextToken"] = response["NextToken"]

    def list_other_regions(self) -> list[str]:
        """Return the other regions that are enabled for the account."""
        regions = self.send_request("ec2", "describe_regions")["Regions"]
        return sorted({str(item["RegionName"]) for item in regions} - {self.region})

    def connect_to_region(self, region: str) -> EbsAwsClient:
        """Return a read-only EC2 client for another region, with this one's credentials."""
        retries: Any = {"mode": "standard", "total_max_attempts": 3}
        config = Config(retries=retries, connect_timeout=10, read_timeout=60)
        ec2 = _get_boto_session(self.region).client("ec2", region_name=region, config=config)
        return EbsAwsClient(region, dry=True, wait_s=self.wait_s, clients={"ec2": ec2})

    def list_snapshot_recipients(self, snapshot: str) -> list[str]:
        """Return the accounts with which a snapshot is shared; ``all`` if it is public."""
        response = self.send_request(
            "ec2",
            "describe_snapshot_attribute",
            SnapshotId=snapshot,
            Attribute="createVolumePermission",
        )
        permissions = response.get("CreateVolumePermissions", [])
        return sorted(str(item.get("UserId") or item["Group"]) for item in permissions)

    def list_volumes(self, cluster: str) -> dict[VolumeRef, list[EbsDisk]]:
        """Return all EBS volumes with the cluster's tag, grouped by their host and volume tags."""
        where = {f"tag:{CLUSTER}": [cluster]}
        tagged = self._list_when_consistent(
            "vol-", lambda: self._describe_resources("volumes", where), parse_volume
        )
        return group_by_volume_ref(cluster, tagged, parse_volume)

    def expect_volumes(self, cluster: str, names: Sequence[str]) -> None:
        """Make `list_volumes` wait until it shows the cluster's volumes among these, which are
        known to exist.
        """
        found = self.read_until_consistent(
            lambda: [*self._describe_by_ids("volumes", "volume-id", names)],
            lambda found: len(found) >= len(names),
        )
        for item in found:
            if parse_tags(item).get(CLUSTER) == cluster:
                self._changed.setdefault(item["VolumeId"], {})

    def expect_attached(self, disk: EbsDisk | None) -> None:
        """If a volume is attached, make `list_volumes` wait out responses from before that."""
        if disk and disk.is_attached:
            self._changed.setdefault(disk.id, {}).update(_EXPECTED["in-use"])

    def list_snapshots(self, cluster: str) -> dict[VolumeRef, list[EbsSnapshot]]:
        """Return this account's snapshots with the cluster's tag, by host and volume,
        oldest first.
        """
        tagged = self._describe_own_snapshots({f"tag:{CLUSTER}": [cluster]})
        return group_by_volume_ref(cluster, tagged, parse_snapshot)

    def list_reencryption_snapshots(self) -> list[EbsSnapshot]:
        """Return the snapshots that may be of a re-encryption, oldest first.

        They are found by their description, as removing a tag must not hide an outdated one.
        """
        return [*map(parse_snapshot, self._describe_own_snapshots({"description": ["vol-* of *"]}))]

    def _describe_own_snapshots(self, where: Mapping[str, Sequence[str]]) -> list[Any]:
        described = self._list_when_consistent(
            "snap-",
            lambda: self._describe_resources("snapshots", where, OwnerIds=["self"]),
            parse_snapshot,
        )
        return sorted(described, key=lambda item: (item["StartTime"], item["SnapshotId"]))

    def _list_when_consistent(
        self,
        kind: str,
        read: Callable[[], list[Any]],
        parse: Callable[[Any], EbsDisk | EbsSnapshot],
    ) -> list[Any]:
        """List EBS volumes or snapshots repeatedly, until AWS's eventually consistent response
        shows this deploy's changes.

        After `wait_s` seconds, return the latest listing even if it is stale.

        :param kind: the prefix of the resource IDs, ``vol-`` or ``snap-``.
        """

        def stale_ids(found: list[Any]) -> list[str]:
            by_id = {item.id: item for item in map(parse, found)}
            return [
                name
                for name, fields in self._changed.items()
                if name.startswith(kind)
                and not (name in by_id and _has_field_values(by_id[name], fields))
            ]

        found = (
            self.poll_until(read, lambda found: not stale_ids(found)) if self._changed else read()
        )
        for name in stale_ids(found):
            del self._changed[name]
        return found

    def describe_instances(self, names: Sequence[str]) -> dict[str, Ec2Instance]:
        """Return the EC2 instances with the given IDs that exist, including terminated
        ones, by ID.
        """
        found = self._describe_by_ids("instances", "instance-id", names)
        return {item.id: item for item in self._parse_instances(found)}

    def list_cluster_instances(self, cluster: str) -> list[Ec2Instance]:
        """Return the EC2 instances with the cluster's tag, except terminated ones.

        A stopped instance is a host that is down, but still a member of the cluster.
        """
        states = ["pending", "running", "stopping", "stopped"]
        where = {f"tag:{CLUSTER}": [cluster], "instance-state-name": states}
        return self._parse_instances(self._describe_resources("instances", where))

    def _parse_instances(self, items: Iterable[Mapping[str, Any]]) -> list[Ec2Instance]:
        return [
            Ec2Instance(
                id=item["InstanceId"],
                state=item["State"]["Name"],
                zone=item["Placement"]["AvailabilityZone"],
                devices=self._used_device_names(item),
                tags=parse_tags(item),
                address=item.get("PrivateIpAddress", ""),
                dns=item.get("PrivateDnsName", ""),
                root_volume=_find_root_volume(item),
            )
            for item in items
        ]

    def _used_device_names(self, item: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the device names in use on an EC2 instance, allowing for this deploy's changes
        that AWS may not report yet.
        """
        reported = {mapping["DeviceName"]: True for mapping in item.get("BlockDeviceMappings", [])}
        adjusted = {**reported, **self._devices[item["InstanceId"]]}
        return tuple(name for name, taken in adjusted.items() if taken)

    # Changes

    def create_key(
        self, cluster: str, policy: Mapping[str, Any], more_tags: Mapping[str, str]
    ) -> str:
        """Create a KMS key and return its ARN. The same request tags it, so a later run can find
        it.
        """
        tags = {**more_tags, CLUSTER: cluster}
        response = self.send_request(
            "kms",
            "create_key",
            Description=f"EBS volumes of the Kafka cluster {cluster}",
            KeyUsage="ENCRYPT_DECRYPT",
            KeySpec="SYMMETRIC_DEFAULT",
            Policy=policy_to_json(policy),
            Tags=[{"TagKey": name, "TagValue": value} for name, value in tags.items()],
        )
        arn = str(response["KeyMetadata"]["Arn"])
        self._made[arn] = cluster
        return arn

    def create_volume(
        self,
        place: VolumeRef,
        settings: EbsSettings,
        key: str,
        zone: str,
        copy_of: str = "",
        snapshot: str = "",
        request: VolumeRequest | None = None,
        stage: ReencryptionStage | None = None,
        node: str = "",
    ) -> str:
        """Request an encrypted EBS volume and return its ID.

        Success is not certain until `wait_for_volume` returns: AWS accepts a key that it later
        cannot use.

        :param request: repeating it returns the same volume, and no other request does.
        """
        desired = settings.volumes[place.volume]
        stage = stage or (ReencryptionStage.COPY if copy_of else ReencryptionStage.CURRENT)
        tags = {**settings.tags, "Name": f"{place.cluster} {place.host} {place.volume}"}
        tags |= {**place.tags(), STATE: stage.value, **({COPY_OF: copy_of} if copy_of else {})}
        tags |= {NODE: node} if node else {}
        made_from, now = f"{snapshot}/{zone}/{key}", datetime.datetime.now(datetime.UTC)
        if request:
            tags[REQUEST] = request.token
            made_from += f"/{request.token}"
            now = datetime.datetime.fromtimestamp(request.time, datetime.UTC)
        token = make_idempotency_token(place, made_from, desired, now)
        arguments: dict[str, Any] = {
            "AvailabilityZone": zone,
            "Size": desired.size_gib,
            "VolumeType": desired.type,
            "Iops": desired.iops,
            "Encrypted": True,
            "KmsKeyId": key,
            "ClientToken": token,
            "TagSpecifications": _tag_specifications("volume", tags),
        }
        if desired.type == "gp3":
            arguments["Throughput"] = desired.throughput_mib
        if snapshot:
            arguments["SnapshotId"] = snapshot
        return str(self.send_request("ec2", "create_volume", **arguments)["VolumeId"])

    def modify_volume_size(self, volume: str, size_gib: int) -> EbsModification:
        """Request a larger size for a volume. Its type, IOPS and throughput stay as they are."""
        response = self.send_request("ec2", "modify_volume", VolumeId=volume, Size=size_gib)
        return parse_modification(response["VolumeModification"])

    def create_snapshot(
        self,
        place: VolumeRef,
        volume: str,
        more_tags: Mapping[str, str] | None = None,
        purpose: SnapshotPurpose = SnapshotPurpose.FINAL,
    ) -> str:
        """Request a snapshot of a volume and return its ID."""
        labels = _snapshot_labels(place, volume, more_tags or {}, purpose)
        response = self.send_request("ec2", "create_snapshot", VolumeId=volume, **labels)
        return str(response["SnapshotId"])

    def require_snapshot_permission(
        self, place: VolumeRef, volume: str, more_tags: Mapping[str, str]
    ) -> None:
        labels = _snapshot_labels(place, volume, more_tags, SnapshotPurpose.FINAL)
        self.require_permission("create_snapshot", VolumeId=volume, **labels)

    def set_reencryption_stage_tag(self, volume: str, stage: ReencryptionStage) -> None:
        self.send_request(
            "ec2", "create_tags", Resources=[volume], Tags=[{"Key": STATE, "Value": stage.value}]
        )
        self._changed.setdefault(volume, {})["stage"] = stage

    def set_node_tag(self, volume: str, node: str) -> bool:
        """Tag a volume with its node, and return whether the caller was allowed to."""
        tags = [{"Key": NODE, "Value": node}]
        response = self.send_request(
            "ec2", "create_tags", done=DENIED, Resources=[volume], Tags=tags
        )
        return response is not None

    def attach_volume(self, volume: str, instance: str, device: str) -> None:
        """Attach a volume unless it is already attached, and wait for the attachment."""
        self._changed.pop(volume, None)
        where = {"VolumeId": volume, "InstanceId": instance, "Device": device}
        if self.send_request("ec2", "attach_volume", done=("VolumeInUse",), **where) is not None:
            self._devices[instance][device] = True
        self.wait_for_volume(volume, "in-use")

    def detach_volume(self, volume: str, instance: str, device: str) -> None:
        """Detach a volume if it is attached, and wait until it is available."""
        done = ("IncorrectState", "InvalidAttachment.NotFound")
        where = {"VolumeId": volume, "InstanceId": instance, "Device": device}
        self.send_request("ec2", "detach_volume", done=done, **where)
        self.wait_until_detached(volume, instance, device)

    def wait_until_detached(self, volume: str, instance: str, device: str) -> None:
        self._changed.pop(volume, None)
        self.wait_for_volume(volume, "available")
        self._devices[instance][device] = False

    def delete_volume(self, volume: str) -> None:
        """Delete a volume unless it is gone. Parts of AWS may not know a new one yet."""
        self._changed.pop(volume, None)
        done = ("InvalidVolume.NotFound",)
        self.find(lambda: self.send_request("ec2", "delete_volume", done=done, VolumeId=volume))

    # Waiting

    def _wait_for_resource[T](
        self,
        kind: str,
        name: str,
        parse: Callable[[Mapping[str, Any]], T],
        is_settled: Callable[[T], bool],
        patience_s: float | None = None,
    ) -> T | None:
        """Poll a volume or snapshot until it settles or time runs out; return it, or None if it is
        gone.
        """

        def find() -> T | None:
            found = self._describe_resources(f"{kind}s", {f"{kind}-id": [name]})
            return next(map(parse, found), None)

        return self.poll_until(
            lambda: self.find(find), lambda found: found is None or is_settled(found), patience_s
        )

    def wait_for_volume(self, volume: str, state: str, key_remedy: str = "") -> None:
        """Poll until a volume is in the given state; ``in-use`` means fully attached, and
        `CREATED` any state after ``creating``.

        :param key_remedy: replaces the advice for a volume that disappears.
        """
        expected = _EXPECTED.get(state, {"state": state})
        disk = self._wait_for_resource(
            "volume",
            volume,
            parse_volume,
            lambda disk: (
                disk.state in ("error", *DELETED_STATES) or _has_field_values(disk, expected)
            ),
        )
        if disk is None or disk.state in DELETED_STATES:
            remedy = key_remedy or (
                "check ebs_key_users, then run again in ten minutes, as AWS returns this same "
                "volume until then"
            )
            raise AwsError(
                f"AWS: {volume} disappeared after it was created, which happens when EC2 may not "
                f"use a KMS key (CloudTrail shows the denied request): {remedy}"
            )
        if disk.state == "error":
            raise AwsError(
                f"AWS: {volume} went to state error: EC2 could not use the KMS key, or lost the "
                "volume: check CloudTrail for the cause, delete the volume, then run again"
            )
        if not _has_field_values(disk, expected):
            raise AwsError(
                f"AWS: {volume} did not become {state} within {self.wait_s:g} s, it is "
                f"{disk.state}: run again to wait for longer"
            )
        self._changed.setdefault(volume, {}).update(expected)

    def wait_for_snapshot(self, snapshot: str, patience_s: float) -> None:
        """Poll until a snapshot is complete, or its percentage stays the same for *patience_s*."""
        began, percentages = time.monotonic(), set[str]()

        def has_ended_or_advanced(item: EbsSnapshot) -> bool:
            if not percentages:
                percentages.add(item.progress)
            return item.state in ("completed", "error") or item.progress not in percentages

        while True:
            latest = self._wait_for_resource(
                "snapshot", snapshot, parse_snapshot, has_ended_or_advanced, patience_s
            )
            if latest is None or latest.state != "pending" or latest.progress in percentages:
                break
            percentages.add(latest.progress)
        if latest is not None and latest.state == "error":
            raise AwsError(
                f"AWS: {snapshot} failed: {latest.reason.rstrip('.') or 'AWS gives no reason'}: "
                "check the volume and its KMS key, delete the snapshot, then run again"
            )
        if latest is None or latest.state != "completed":
            raise AwsError(
                f"AWS: {snapshot} is not complete after {time.monotonic() - began:.0f} s "
                f"({latest.progress if latest else 'not found'}), and has not advanced for "
                f"{patience_s:g} s: run again to wait for longer, or raise ebs_wait_s"
            )
        self._changed[snapshot] = {"state": latest.state}


def _has_field_values(item: object, fields: Mapping[str, object]) -> bool:
    return all(getattr(item, name) == value for name, value in fields.items())


def _tag_specifications(kind: str, tags: Mapping[str, str]) -> list[dict[str, Any]]:
    listed = [{"Key": name, "Value": value} for name, value in tags.items()]
    return [{"ResourceType": kind, "Tags": listed}]


def _snapshot_labels(
    volume_ref: VolumeRef, volume: str, more_tags: Mapping[str, str], purpose: SnapshotPurpose
) -> dict[str, Any]:
    tags = {**more_tags, **volume_ref.tags(), COPY_OF: volume}
    return {
        "Description": format_snapshot_description(volume_ref, volume, purpose),
        "TagSpecifications": _tag_specifications("snapshot", tags),
    }
