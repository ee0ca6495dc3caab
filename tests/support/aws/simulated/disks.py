"""What an instance sees of its volumes: their content, and their NVMe names."""

import hashlib
import shutil
import subprocess
from collections import defaultdict

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

MIB = 1 << 20
MODEL = "Amazon Elastic Block Store"
_INSTANCE_STORE = ("AWS22A1B2C3D4E5F6A7B", "Amazon EC2 NVMe Instance Storage")


class DiskInUseError(Exception):
    """Raised by `on_detach` if the instance does not release the disk."""


class Disks:
    """Volumes as image files, which are made on first use.

    :ivar folder: for the images. Set it before using them.
    :ivar on_attach, on_detach: called with the volume's and the instance's ID.
    :ivar size_gib: the size of each volume that its instance sees, by serial number.
    """

    def __init__(self, random):
        self.folder, self._random = None, random
        self.on_attach = self.on_detach = lambda volume, instance: None
        self._origins, self._numbers = {}, defaultdict(dict)
        self.size_gib, self._in_sysfs = {}, {}

    def image(self, name, size=64 * MIB):
        """Return the image of a volume or snapshot. Blocks that nobody wrote are pseudorandom.

        :param size: of an image that is new or smaller. Tests need not use the volume's size.
        """
        path = self.folder / f"{name}.img"
        with path.open("ab") as file:
            key = hashlib.sha256(self._origins.get(name, name).encode()).digest()
            counter = (file.tell() // 16).to_bytes(16, "big")
            stream = Cipher(algorithms.AES(key), modes.CTR(counter)).encryptor()
            while file.tell() < size:
                file.write(stream.update(bytes(min(MIB, size - file.tell()))))
        return path

    def copy(self, source, name):
        """Give a new volume or snapshot the present content of *source*, if there is one."""
        if source:
            self._origins[name] = self._origins.get(source, source)
            if self.folder and (self.folder / f"{source}.img").exists():
                command = ["cp", "--sparse=always", f"{source}.img", f"{name}.img"]
                subprocess.run(command, cwd=self.folder, check=True)

    def delete(self, name):
        if self.folder:
            (self.folder / f"{name}.img").unlink(missing_ok=True)

    @property
    def state(self):
        """The dictionaries that `SimulatedAws.save` stores."""
        return self._origins, self._numbers, self.size_gib

    def add_instance(self, instance, root_volumes):
        for identity in (_INSTANCE_STORE, *map(_identity, root_volumes)):
            self._enumerate(instance, identity)

    def attach(self, volume, instance):
        self._enumerate(instance, _identity(volume))
        self.on_attach(volume, instance)

    def detach(self, volume, instance):
        self.on_detach(volume, instance)
        self._numbers[instance].pop(_identity(volume), None)

    def _enumerate(self, instance, identity):
        taken = self._numbers[instance]
        taken[identity] = self._random.choice(sorted({*range(27)} - {*taken.values()}))

    def reboot(self, instance):
        """Give the instance's disks new names."""
        for identity in self._numbers.pop(instance):
            self._enumerate(instance, identity)

    def nvme(self, instance):
        """Return the name, serial number and model of each of the instance's NVMe disks.

        Besides the attached volumes, these are its root volume and an instance store.
        """
        return sorted((f"nvme{n}n1", *identity) for identity, n in self._numbers[instance].items())

    def write_sysfs(self, instance, root):
        """Write the instance's /sys/block under *root*, with NVMe's space-padded fields."""
        disks = [(*it, self.size_gib.get(it[1], 8)) for it in self.nvme(instance)]
        if self._in_sysfs.get(root) == disks:
            return
        self._in_sysfs[root] = disks
        shutil.rmtree(root / "sys/block", ignore_errors=True)
        for name, serial, model, size_gib in disks:
            disk = root / "sys/block" / name
            for folder in ("device", "holders"):
                (disk / folder).mkdir(parents=True)
            (disk / "device/serial").write_text(f"{serial:20}\n")
            (disk / "device/model").write_text(f"{model:40}\n")
            (disk / "size").write_text(f"{size_gib << 21}\n")


def _identity(volume):
    return volume.replace("-", ""), MODEL
