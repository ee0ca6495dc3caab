"""A simulated host whose EBS volume is swapped, for several test files."""

from dataclasses import dataclass, field, replace

from strongbox.roles.ebs.aws_resource_types import (
    EbsDisk,
    EbsSnapshot,
    Ec2Instance,
    ReencryptionStage,
    VolumeRef,
)
from strongbox.roles.ebs.reencryption_plan import (
    ReencryptionHostState,
    ReencryptionStep,
    derive_reencryption_state,
    next_reencryption_step,
)

ARN = "arn:aws:kms:eu-central-1:123456789012:key/1"
PLACE = VolumeRef("payments", "kafka1.test", "main")
INSTANCE = Ec2Instance("i-1", "running", "a")
OLD, NEW = "vol-0001", "vol-0002"


def disk(name, *, attached=True, key="", **more):
    made = EbsDisk(
        name, "in-use" if attached else "available", "a", bool(key), key, 100, "gp3", 3000, 125,
        ("i-1",) if attached else (), "attached" if attached else "", "/dev/sdf",
    )  # fmt: skip
    return replace(made, **more)


@dataclass
class World:
    """A model of AWS and a host: requests are accepted first and take effect later.

    ``content`` is what each volume and snapshot holds, as the number of writes before it was taken.
    """

    disks: dict[str, EbsDisk] = field(default_factory=lambda: {OLD: disk(OLD)})
    snapshots: list[EbsSnapshot] = field(default_factory=list)
    content: dict[str, int] = field(default_factory=lambda: {OLD: 1})
    writes: int = 1
    running: bool = True
    mounted: str = OLD
    recorded: set[str] = field(default_factory=set)
    in_sync: bool = True

    def look(self):
        host = ReencryptionHostState(
            self.running, self.mounted, frozenset(self.recorded), lambda: self.in_sync
        )
        return derive_reencryption_state(
            PLACE, ARN, INSTANCE, host, list(self.disks.values()), self.snapshots, 100
        )

    def set(self, name, **change):
        self.disks[name] = replace(self.disks[name], **change)

    def settle(self):
        """Complete the accepted requests."""
        for name, item in self.disks.items():
            if item.state == "creating":
                self.set(name, state="available")
            elif item.attachment == "attaching":
                self.set(name, attachment="attached")
            elif item.attachment == "detaching":
                self.set(name, state="available", attached_to=(), attachment="")
        self.snapshots = [replace(item, state="completed") for item in self.snapshots]

    def write(self):
        """Let the broker write, if it can."""
        if self.running and self.mounted:
            self.writes += 1
            self.content[self.mounted] = self.writes

    def request(self, step):
        """Send a step's request; if the run is killed now, AWS still completes it."""
        new = next((d.id for d in self.disks.values() if d.copy_of == OLD), "")
        match step:
            case ReencryptionStep.STOP:
                self.running = self.in_sync = False
            case ReencryptionStep.UNMOUNT:
                assert not self.running
                self.mounted = ""
            case ReencryptionStep.DETACH:
                assert self.mounted == ""
                self.set(OLD, attachment="detaching")
            case ReencryptionStep.SNAPSHOT if not self.snapshots:
                assert self.disks[OLD].state == "available"
                self.snapshots.append(EbsSnapshot("snap-1", "pending", OLD, False, ""))
                self.content["snap-1"] = self.content[OLD]
            case ReencryptionStep.CREATE if NEW not in self.disks:
                assert self.snapshots[-1].state == "completed"
                self.disks[NEW] = disk(
                    NEW,
                    attached=False,
                    key=ARN,
                    state="creating",
                    stage=ReencryptionStage.COPY,
                    copy_of=OLD,
                    source="snap-1",
                )
                self.content[NEW] = self.content["snap-1"]
            case ReencryptionStep.ATTACH if self.disks[new].state == "available":
                self.set(new, state="in-use", attached_to=("i-1",), attachment="attaching")
            case ReencryptionStep.RETIRE:
                self.set(OLD, stage=ReencryptionStage.REPLACED)
            case ReencryptionStep.SWAP:
                self.set(new, stage=ReencryptionStage.SWAPPED)
            case ReencryptionStep.RECORD:
                self.recorded.add(new)
            case ReencryptionStep.MOUNT:
                assert not self.running
                assert new in self.recorded
                self.mounted = new
            case ReencryptionStep.START:
                self.running = True
            case ReencryptionStep.FINISH:
                self.set(new, stage=ReencryptionStage.CURRENT)

    def finish(self, step):
        self.settle()
        if step is ReencryptionStep.START:
            self.in_sync = True

    def check(self):
        """Check that some volume holds all writes, and that the old one is unchanged."""
        assert max(self.content[name] for name in self.disks) == self.writes
        assert OLD in self.disks
        if self.running:
            assert self.content[self.mounted] == self.writes


def run(world, kills):
    """Run to completion, with a kill after each step's request for which *kills* is true."""
    taken = []
    for _ in range(100):
        now = world.look()
        if now is None:
            return taken
        step = next_reencryption_step(now)
        if step is None:
            return taken
        taken.append(step)
        world.request(step)
        world.check()
        killed = kills.pop(0) if kills else False
        if not killed:
            world.finish(step)
        world.write()
        world.check()
    raise AssertionError(f"does not end: {taken}")
