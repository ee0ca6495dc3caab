"""EC2 instances, volumes and snapshots. A method that is named like an API action implements it."""

from copy import deepcopy
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase
from ipaddress import IPv4Address

from tests.support.aws.simulated.disks import DiskInUseError
from tests.support.aws.simulated.kms import AWS_MANAGED_ALIAS
from tests.support.aws.simulated.wire import ApiError

# What EC2 asks of KMS for its caller: "Amazon EBS encryption" and "Copy an Amazon EBS snapshot" in
# the EBS user guide. The guide does not say which of two keys needs which action.
_TO_ATTACH = ("CreateGrant", "Decrypt")
_TO_ENCRYPT = (*_TO_ATTACH, "DescribeKey", "GenerateDataKeyWithoutPlaintext")
_TO_READ = (*_TO_ATTACH, "DescribeKey", "ReEncryptFrom")
KEY_NOT_ACCESSIBLE = "Given key ID is not accessible"
_ROOT_DEVICE, _FIRST_ADDRESS = "/dev/sda1", IPv4Address("172.31.0.10")
_SNAPSHOT_INTERVAL_S = 15
_MODIFICATIONS_PER_DAY, _DAY_S = 4, 24 * 3600
_KINDS = {"vol": "volume", "snap": "snapshot", "i": "instance"}
_NOT_FOUND = {
    "volume": "InvalidVolume.NotFound",
    "snapshot": "InvalidSnapshot.NotFound",
    "instance": "InvalidInstanceID.NotFound",
}
# Filter name -> the values that a resource has for it.
_FILTERS = {
    "volume-id": lambda item: [item["VolumeId"]],
    "snapshot-id": lambda item: [item.get("SnapshotId", "")],
    "instance-id": lambda item: [item["InstanceId"]],
    "instance-state-name": lambda item: [item["State"]["Name"]],
    "status": lambda item: [item["State"]],
    "owner-id": lambda item: [item["OwnerId"]],
    "description": lambda item: [item.get("Description", "")],
    "encrypted": lambda item: [str(item["Encrypted"]).lower()],
    "availability-zone": lambda item: [item.get("Placement", item)["AvailabilityZone"]],
    "attachment.instance-id": lambda item: [part["InstanceId"] for part in item["Attachments"]],
    "tag-key": lambda item: list(tags_of(item)),
}
_MOST_FILTER_VALUES = 200
_OTHER_REGIONS = {"aws": "eu-north-1", "aws-cn": "cn-northwest-1", "aws-us-gov": "us-gov-east-1"}
_IN_OTHER_REGION = {
    "CopySnapshot", "CreateTags", "DeleteSnapshot", "DescribeSnapshotAttribute",
    "DescribeSnapshots", "DescribeVolumes", "ModifySnapshotAttribute",
}  # fmt: skip


def tags_of(item):
    return {tag["Key"]: tag.get("Value", "") for tag in item.get("Tags", [])}


def _listed(tags):
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def _requested_tags(kind, specifications):
    """Return the tags for a new resource."""
    for item in specifications:
        if item.get("ResourceType") != kind or not item.get("Tags"):
            raise ApiError("InvalidParameterValue", f"Tags must be given, and be for the {kind}.")
    return [{"Value": ""} | tag for item in specifications for tag in item["Tags"]]


def _kind(name):
    return _KINDS[name.partition("-")[0]]


def _matches(item, name, patterns):
    if name.startswith("tag:"):
        values = [value for key, value in tags_of(item).items() if key == name[4:]]
    else:
        values = _FILTERS[name](item)
    return any(fnmatchcase(value, pattern) for value in values for pattern in patterns)


class Ec2:
    """
    :ivar change_s: the most seconds to create, attach, detach or delete a volume.
    :ivar snapshot_s: the most seconds to take or copy a snapshot.
    :ivar optimize_s: the most seconds for which a modified volume is optimized.
    :ivar modification_failures: status messages with which the next modifications fail.
    :ivar retention_days: those of a Recycle Bin rule for the whole region; 0 without one.
    :ivar other_region: the second region that is enabled for the account.
    :ivar requested_region: that of the request which is being handled.
    """

    def __init__(self, cloud):
        self._cloud, self._timeline, self._kms = cloud, cloud.timeline, cloud.kms
        self.change_s, self.snapshot_s = 6, 60
        self.optimize_s, self.modification_failures = 6 * 3600, []
        self.retention_days, self._recycled = 0, {}
        self._tokens, self._last_snapshot, self._modified = {}, {}, {}
        self.other_region, self.requested_region = _OTHER_REGIONS[cloud.partition], cloud.region
        self._timeline.immediate = True
        self._timeline.publish("setting", "default key", AWS_MANAGED_ALIAS)
        self._timeline.publish("setting", "encrypt", False)
        self._timeline.immediate = False

    def authorize(self, role, operation, parameters):
        """Refuse a call unless the role's policy allows it on each resource, and tagging too."""
        is_remote = self.requested_region != self._cloud.region
        assert not is_remote or operation in _IN_OTHER_REGION, f"not simulated: {operation}"
        names = [parameters.get(f"{kind}Id") for kind in ("Volume", "Snapshot", "Instance")]
        names = [*filter(None, names), *parameters.get("Resources", [])]
        created = {"CreateVolume": "volume", "CreateSnapshot": "snapshot"}
        created = (created | {"CopySnapshot": "snapshot"}).get(operation)
        requested = tags_of(parameters)
        for specification in parameters.get("TagSpecifications", []):
            requested |= tags_of(specification)
        context = {f"aws:RequestTag/{key}": value for key, value in requested.items()}
        context["aws:RequestedRegion"] = self.requested_region
        checks = []
        for name in names:
            tags = tags_of(self._timeline.current[_kind(name)].get(name, {}))
            of_resource = {
                f"{prefix}:ResourceTag/{key}": value
                for key, value in tags.items()
                for prefix in ("aws", "ec2")
            }
            checks.append((operation, f"{_kind(name)}/{name}", context | of_resource))
        if created:
            checks.append((operation, f"{created}/*", context))
        if created and requested:
            checks.append(("CreateTags", f"{created}/*", context | {"ec2:CreateAction": operation}))
        for action, resource, values in checks or [(operation, "", context)]:
            arn = self._cloud.arn("ec2", resource) if resource else "*"
            if not role.may(f"ec2:{action}", arn, values):
                raise ApiError(
                    "UnauthorizedOperation",
                    f"You are not authorized to perform this operation. User: {role.arn} is not "
                    f"authorized to perform: ec2:{action} on resource: {arn}",
                    403,
                )
        if parameters.pop("DryRun", False):
            raise ApiError("DryRunOperation", "Request would have succeeded.", 412)

    def _view(self, kind, region=None):
        """Return the resources that a replica in a region knows, by default in the request's."""
        return {
            name: item
            for name, item in self._timeline.view(kind).items()
            if item.get("Region", self._cloud.region) == (region or self.requested_region)
        }

    def _get(self, name, region=None):
        """Return a resource to change. A replica that does not know it yet refuses the change."""
        kind = _kind(name)
        if name not in self._timeline.current[kind] or name not in self._view(kind, region):
            raise ApiError(_NOT_FOUND[kind], f"The {kind} '{name}' does not exist.")
        return self._timeline.current[kind][name]

    def _update(self, name, **fields):
        if item := self._timeline.current[_kind(name)].get(name):
            self._timeline.publish(_kind(name), name, item | fields)

    def _describe(self, kind, names, filters):
        if sum(len(item.get("Values", [])) for item in filters) > _MOST_FILTER_VALUES:
            raise ApiError("FilterLimitExceeded", "The maximum number of filter values is 200")
        if not all(item.get("Values") for item in filters):
            raise ApiError("InvalidParameterValue", "A filter has no value.")
        view = self._view(kind)
        if missing := [name for name in names if name not in view]:
            raise ApiError(_NOT_FOUND[kind], f"The {kind} '{missing[0]}' does not exist.")
        return [
            item
            for name, item in view.items()
            if (not names or name in names)
            and all(_matches(item, part["Name"], part["Values"]) for part in filters)
        ]

    def _choose_key(self, role, source, encrypted, name, more_actions=()):
        """Return a new volume's or snapshot's key, and whether EC2 may use the keys involved."""
        settings, old = self._timeline.current["setting"], source.get("KmsKeyId")
        if name and not (encrypted or old):
            raise ApiError("InvalidParameterDependency", "KmsKeyId requires Encrypted to be set.")
        if not (encrypted or old or settings["encrypt"]):
            return None, True
        key = self._kms.resolve(name or old or settings["default key"])
        actions = (*_TO_ENCRYPT, *(("ReEncryptTo", *more_actions) if old else ()))
        is_usable = self._kms.lets_ec2(role, key, actions)
        return key, is_usable and (not old or self._kms.lets_ec2(role, old, _TO_READ))

    def describe_regions(self, role):
        return {"Regions": [{"RegionName": it} for it in (self._cloud.region, self.other_region)]}

    # Instances

    def run_instances(
        self, role, ImageId, MinCount, MaxCount, Placement=None, TagSpecifications=(),
        BlockDeviceMappings=(), ClientToken=None,
    ):  # fmt: skip
        assert MinCount == MaxCount == 1, "only one instance at a time is simulated"
        name, region = f"i-{self._cloud.new_id()}", self._cloud.region
        zone = Placement["AvailabilityZone"] if Placement else f"{region}a"
        address = str(_FIRST_ADDRESS + len(self._timeline.current["instance"]))
        disks = {item["DeviceName"]: item["Ebs"] for item in BlockDeviceMappings}
        mappings = []
        for device, disk in (disks or {_ROOT_DEVICE: {"VolumeSize": 8}}).items():
            key = self._kms.resolve(AWS_MANAGED_ALIAS) if disk.get("Encrypted") else None
            volume = self._new_volume(key, zone, disk["VolumeSize"])
            common = {"VolumeId": volume["VolumeId"], "DeleteOnTermination": True}
            attachment = common | {"InstanceId": name, "Device": device, "State": "attached"}
            volume |= {"State": "in-use", "Attachments": [attachment]}
            self._timeline.publish("volume", volume["VolumeId"], volume)
            mappings.append({"DeviceName": device, "Ebs": common | {"Status": "attached"}})
        instance = {
            "InstanceId": name, "ImageId": ImageId, "State": {"Name": "running", "Code": 16},
            "Placement": {"AvailabilityZone": zone}, "PrivateIpAddress": address,
            "PrivateDnsName": f"ip-{address.replace('.', '-')}.{region}.compute.internal",
            "RootDeviceName": _ROOT_DEVICE, "BlockDeviceMappings": mappings,
            "Tags": _requested_tags("instance", TagSpecifications),
        }  # fmt: skip
        self._timeline.publish("instance", name, instance)
        return {"Instances": [instance]}

    def describe_instances(self, role, InstanceIds=(), Filters=()):
        found = self._describe("instance", InstanceIds, Filters)
        return {"Reservations": [{"Instances": [item]} for item in found]}

    def stop_instances(self, role, InstanceIds):
        for name in InstanceIds:
            self._update(name, State={"Name": "stopped", "Code": 80})

    def terminate_instances(self, role, InstanceIds):
        for name in InstanceIds:
            for mapping in self._get(name)["BlockDeviceMappings"]:
                volume = self._get(mapping["Ebs"]["VolumeId"])
                self._finish_detaching(volume["VolumeId"], name)
                if volume["Attachments"][0]["DeleteOnTermination"]:
                    self._timeline.publish("volume", volume["VolumeId"], None)
            state = {"Name": "terminated", "Code": 48}
            self._update(name, State=state, PrivateDnsName="", PrivateIpAddress=None)

    # Volumes

    def describe_volumes(self, role, VolumeIds=(), Filters=()):
        for name, volume in [*self._timeline.current["volume"].items()]:
            for attachment in volume["Attachments"]:
                if attachment["State"] == "busy":
                    self._finish_detaching(name, attachment["InstanceId"])
        return {"Volumes": self._describe("volume", VolumeIds, Filters)}

    def _new_volume(
        self, key, AvailabilityZone, Size=None, SnapshotId="", VolumeType="gp2", Iops=None,
        Throughput=None, TagSpecifications=(),
    ):  # fmt: skip
        if AvailabilityZone[:-1] != self._cloud.region:
            raise ApiError("InvalidZone.NotFound", f"The zone '{AvailabilityZone}' does not exist.")
        if Size is None:
            raise ApiError("MissingParameter", "The request must contain a size or a snapshot.")
        if VolumeType == "gp3":
            Iops = Iops or 3000
        elif Throughput or bool(Iops) != (VolumeType in ("io1", "io2")):
            raise ApiError("InvalidParameterDependency", f"Wrong Iops or Throughput: {VolumeType}")
        return {
            "VolumeId": f"vol-{self._cloud.new_id()}", "AvailabilityZone": AvailabilityZone,
            "Size": Size, "SnapshotId": SnapshotId, "VolumeType": VolumeType, "Iops": Iops,
            "Throughput": Throughput, "Encrypted": bool(key), "KmsKeyId": key,
            "State": "creating", "CreateTime": datetime.now(UTC), "Attachments": [],
            "Tags": _requested_tags("volume", TagSpecifications),
        }  # fmt: skip

    def create_volume(self, role, ClientToken=None, **parameters):
        if ClientToken and (len(ClientToken) > 64 or not ClientToken.isascii()):
            raise ApiError("InvalidParameterValue", "A client token is up to 64 ASCII characters.")
        if ClientToken in self._tokens:
            earlier, volume = self._tokens[ClientToken]
            if earlier != parameters:
                raise ApiError("IdempotentParameterMismatch", "The token has other parameters.")
            gone = volume | {"State": "deleted"}
            return self._timeline.current["volume"].get(volume["VolumeId"], gone)
        source = self._completed(parameters["SnapshotId"]) if "SnapshotId" in parameters else {}
        if parameters.get("Size", float("inf")) < source.get("VolumeSize", 0):
            raise ApiError("InvalidParameterValue", "The volume is smaller than its snapshot.")
        plain = {"Size": source.get("VolumeSize")} | parameters
        wanted = plain.pop("Encrypted", False), plain.pop("KmsKeyId", None)
        key, is_usable = self._choose_key(role, source, *wanted)
        volume = self._new_volume(key, **plain)
        name = volume["VolumeId"]
        self._timeline.publish("volume", name, volume)
        self._cloud.disks.copy(parameters.get("SnapshotId"), name)
        self._cloud.disks.size_gib[name.replace("-", "")] = volume["Size"]
        if ClientToken:
            self._tokens[ClientToken] = parameters, deepcopy(volume)

        def finish():
            if is_usable:
                self._update(name, State="available")
            else:
                self._timeline.publish("volume", name, None)

        self._timeline.later(self.change_s, finish)
        return volume

    def attach_volume(self, role, VolumeId, InstanceId, Device):
        volume, instance = self._get(VolumeId), self._get(InstanceId)
        mappings = instance["BlockDeviceMappings"]
        if volume["Attachments"]:
            raise ApiError("VolumeInUse", f"{VolumeId} is already attached to an instance")
        if volume["State"] != "available":
            raise ApiError("IncorrectState", f"{VolumeId} is not 'available'.")
        if instance["State"]["Name"] not in ("running", "stopped"):
            raise ApiError("IncorrectState", f"Instance '{InstanceId}' is not 'running'.")
        if volume["AvailabilityZone"] != instance["Placement"]["AvailabilityZone"]:
            raise ApiError("InvalidVolume.ZoneMismatch", f"{VolumeId} is in another zone.")
        if Device in [item["DeviceName"] for item in mappings]:
            raise ApiError("InvalidParameterValue", f"Attachment point {Device} is already in use")
        if volume["Encrypted"] and not self._kms.lets_ec2(role, volume["KmsKeyId"], _TO_ATTACH):
            raise ApiError(
                "CustomerKeyHasBeenRevoked",
                f"Volume {VolumeId} cannot be attached. The encrypted volume was unable to access "
                "the KMS key.",
            )
        common = {"VolumeId": VolumeId, "DeleteOnTermination": False}
        attachment = common | {"InstanceId": InstanceId, "Device": Device, "State": "attaching"}
        mapping = {"DeviceName": Device, "Ebs": common | {"Status": "attached"}}
        self._update(VolumeId, State="in-use", Attachments=[attachment])
        self._update(InstanceId, BlockDeviceMappings=[*mappings, mapping])

        def finish():
            if self._timeline.current["volume"][VolumeId]["Attachments"] == [attachment]:
                self._update(VolumeId, Attachments=[attachment | {"State": "attached"}])
                self._cloud.disks.attach(VolumeId, InstanceId)

        self._timeline.later(self.change_s, finish)
        return attachment

    def detach_volume(self, role, VolumeId, InstanceId=None, Device=None):
        volume = self._get(VolumeId)
        if [item["State"] for item in volume["Attachments"]] != ["attached"]:
            raise ApiError("IncorrectState", f"Volume '{VolumeId}' is not attached.")
        attachment = volume["Attachments"][0] | {"State": "detaching"}
        instance = attachment["InstanceId"]
        if InstanceId not in (None, instance) or Device not in (None, attachment["Device"]):
            raise ApiError("InvalidAttachment.NotFound", f"{VolumeId} is attached elsewhere.")
        self._update(VolumeId, Attachments=[attachment])
        self._timeline.later(self.change_s, lambda: self._finish_detaching(VolumeId, instance))
        return attachment

    def _finish_detaching(self, volume, instance):
        mappings = self._timeline.current["instance"][instance]["BlockDeviceMappings"]
        others = [item for item in mappings if item["Ebs"]["VolumeId"] != volume]
        if others == mappings:
            return
        try:
            self._cloud.disks.detach(volume, instance)
        except DiskInUseError:
            (attachment,) = self._timeline.current["volume"][volume]["Attachments"]
            self._update(volume, Attachments=[attachment | {"State": "busy"}])
        else:
            self._update(instance, BlockDeviceMappings=others)
            self._update(volume, State="available", Attachments=[])

    def describe_volumes_modifications(self, role, VolumeIds=(), Filters=()):
        view = self._timeline.view("modification")
        if missing := [name for name in VolumeIds if name not in view]:
            raise ApiError("InvalidVolumeModification.NotFound", f"'{missing[0]}' has none.")
        found = self._describe("modification", (), Filters)
        return {
            "VolumesModifications": [
                item for item in found if not VolumeIds or item["VolumeId"] in VolumeIds
            ]
        }

    def modify_volume(self, role, VolumeId, Size):
        volume, timeline = self._get(VolumeId), self._timeline
        last = timeline.current["modification"].get(VolumeId, {}).get("ModificationState")
        recent = [at for at in self._modified.get(VolumeId, ()) if at > timeline.now - _DAY_S]
        if volume["State"] not in ("available", "in-use"):
            raise ApiError("IncorrectState", f"The volume '{VolumeId}' is '{volume['State']}'.")
        if len(recent) >= _MODIFICATIONS_PER_DAY:
            wait_s = recent[0] + _DAY_S - timeline.now
            raise ApiError("VolumeModificationRateExceeded", f"Wait for {wait_s:.0f} seconds.")
        if last in ("modifying", "optimizing"):
            raise ApiError("IncorrectModificationState", f"{VolumeId} is {last.upper()}")
        if not volume["Size"] <= Size <= 65536:
            raise ApiError("InvalidParameterValue", "The size is too small or too large.")
        self._modified[VolumeId] = [*recent, timeline.now]
        modification = {
            "VolumeId": VolumeId, "OriginalSize": volume["Size"], "TargetSize": Size,
            "ModificationState": "modifying", "Progress": 0,
            "StartTime": datetime.now(UTC) + timedelta(seconds=timeline.clock.slept),
        }  # fmt: skip

        def enter(state, **more):
            changed = modification | {"ModificationState": state, **more}
            timeline.publish("modification", VolumeId, changed)

        def take_effect():
            if self.modification_failures:
                enter("failed", StatusMessage=self.modification_failures.pop(0))
                return
            enter("optimizing", Progress=1)
            self._update(VolumeId, Size=Size)
            seen = {VolumeId.replace("-", ""): Size}
            timeline.later(10 * self.change_s, lambda: self._cloud.disks.size_gib.update(seen))
            timeline.later(self.optimize_s, lambda: enter("completed", Progress=100))

        enter("modifying")
        timeline.later(self.change_s, take_effect)
        return {"VolumeModification": modification}

    def delete_volume(self, role, VolumeId):
        volume = self._get(VolumeId)
        if volume["Attachments"]:
            raise ApiError("VolumeInUse", f"Volume {VolumeId} is currently attached")
        if volume["State"] == "creating":
            raise ApiError("IncorrectState", f"The volume '{VolumeId}' is 'creating'.")
        self._recycle(VolumeId, volume)
        self._update(VolumeId, State="deleting")
        self._cloud.disks.delete(VolumeId)
        self._timeline.later(
            self.change_s, lambda: self._timeline.publish("volume", VolumeId, None)
        )

    # Snapshots

    def describe_snapshots(self, role, SnapshotIds=(), Filters=(), OwnerIds=()):
        return {"Snapshots": self._describe("snapshot", SnapshotIds, Filters)}

    def describe_snapshot_attribute(self, role, SnapshotId, Attribute):
        assert Attribute == "createVolumePermission", f"not simulated: {Attribute}"
        (snapshot,) = self._describe("snapshot", [SnapshotId], [])
        return {"SnapshotId": SnapshotId, "CreateVolumePermissions": snapshot.get("Shared", [])}

    def modify_snapshot_attribute(self, role, SnapshotId, CreateVolumePermission):
        assert [*CreateVolumePermission] == ["Add"], "only adding is simulated"
        snapshot, added = self._get(SnapshotId), CreateVolumePermission["Add"]
        if snapshot["Encrypted"] and {"Group": "all"} in added:
            raise ApiError("OperationNotPermitted", "Encrypted snapshots cannot be public.")
        self._update(SnapshotId, Shared=[*snapshot.get("Shared", []), *added])

    def _completed(self, name, region=None):
        snapshot = self._get(name, region)
        if snapshot["State"] != "completed":
            raise ApiError("IncorrectState", f"Snapshot is in invalid state - {snapshot['State']}")
        return snapshot

    def create_snapshot(self, role, VolumeId, **parameters):
        volume, now = self._get(VolumeId), self._timeline.now
        if volume["State"] not in ("available", "in-use"):
            raise ApiError("IncorrectState", f"The volume '{VolumeId}' is '{volume['State']}'.")
        if not role.is_unlimited:
            if now < self._last_snapshot.get(VolumeId, float("-inf")) + _SNAPSHOT_INTERVAL_S:
                raise ApiError(
                    "SnapshotCreationPerVolumeRateExceeded",
                    "The maximum per volume CreateSnapshot request rate has been exceeded.",
                )
            self._last_snapshot[VolumeId] = now
        made = {"VolumeId": VolumeId, "VolumeSize": volume["Size"]}
        return self._begin_snapshot(made, VolumeId, volume.get("KmsKeyId"), True, **parameters)

    def copy_snapshot(
        self, role, SourceSnapshotId, SourceRegion, Encrypted=False, KmsKeyId=None,
        PresignedUrl="", DestinationRegion="", **parameters,
    ):  # fmt: skip
        source = self._completed(SourceSnapshotId, SourceRegion)
        key, is_usable = self._choose_key(role, source, Encrypted, KmsKeyId, ["GenerateDataKey"])
        # EC2 calls the volume ID of a copy arbitrary.
        copy = {"VolumeId": f"vol-{self._cloud.new_id(8)}", "VolumeSize": source["VolumeSize"]}
        copy |= {"Region": self.requested_region}
        return self._begin_snapshot(copy, SourceSnapshotId, key, is_usable, **parameters)

    def _begin_snapshot(
        self, snapshot, source, key, is_usable, Description="", TagSpecifications=()
    ):
        name, tags = f"snap-{self._cloud.new_id()}", _requested_tags("snapshot", TagSpecifications)
        snapshot |= {"SnapshotId": name, "Description": Description, "Tags": tags}
        # With the time that was skipped, so that snapshots sort in the order of their creation.
        began = datetime.now(UTC) + timedelta(seconds=self._timeline.clock.slept)
        snapshot |= {"State": "pending", "Progress": "0%", "StartTime": began}
        snapshot |= {"Encrypted": bool(key), "KmsKeyId": key, "OwnerId": self._cloud.account}
        self._timeline.publish("snapshot", name, snapshot)
        self._cloud.disks.copy(source, name)
        end = {"State": "completed", "Progress": "100%"}
        if not is_usable:
            end = {"State": "error", "StateMessage": KEY_NOT_ACCESSIBLE}
        self._timeline.later(self.snapshot_s, lambda: self._update(name, **end))
        return snapshot

    def delete_snapshot(self, role, SnapshotId):
        self._recycle(SnapshotId, self._get(SnapshotId))
        self._timeline.publish("snapshot", SnapshotId, None)
        self._cloud.disks.delete(SnapshotId)

    # The Recycle Bin

    def _recycle(self, name, item):
        if self.retention_days:
            leaves = datetime.now(UTC) + timedelta(days=self.retention_days)
            until_s = self._timeline.now + self.retention_days * _DAY_S
            self._recycled[name] = until_s, item | {"RecycleBinExitTime": leaves}

    def _list_recycled(self, kind):
        return [
            item
            for name, (until_s, item) in self._recycled.items()
            if _kind(name) == kind and self._timeline.now < until_s
        ]

    def list_snapshots_in_recycle_bin(self, role):
        return {"Snapshots": self._list_recycled("snapshot")}

    def list_volumes_in_recycle_bin(self, role):
        return {"Volumes": self._list_recycled("volume")}

    # Tags and settings

    def create_tags(self, role, Resources, Tags):
        for name, item in [(name, self._get(name)) for name in Resources]:
            self._update(name, Tags=_listed(tags_of(item) | tags_of({"Tags": Tags})))

    def delete_tags(self, role, Resources, Tags):
        for name, item in [(name, self._get(name)) for name in Resources]:
            kept = [
                tag
                for tag in item.get("Tags", [])
                if tag not in Tags and {"Key": tag["Key"]} not in Tags
            ]
            self._update(name, Tags=kept)

    def get_ebs_encryption_by_default(self, role):
        return {"EbsEncryptionByDefault": self._timeline.view("setting")["encrypt"]}

    def enable_ebs_encryption_by_default(self, role):
        self._timeline.publish("setting", "encrypt", True)
        return {"EbsEncryptionByDefault": True}

    def get_ebs_default_kms_key_id(self, role):
        return {"KmsKeyId": self._timeline.view("setting")["default key"]}

    def modify_ebs_default_kms_key_id(self, role, KmsKeyId):
        self._timeline.publish("setting", "default key", self._kms.resolve(KmsKeyId))
        return {"KmsKeyId": self._kms.resolve(KmsKeyId)}

    def reset_ebs_default_kms_key_id(self, role):
        self._timeline.publish("setting", "default key", AWS_MANAGED_ALIAS)
        return {"KmsKeyId": AWS_MANAGED_ALIAS}
