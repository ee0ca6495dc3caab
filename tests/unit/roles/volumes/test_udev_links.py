"""Which other disks udev's database lets a link point at."""

from strongbox.roles.volumes.host import udev_links


def test_rivals_are_the_present_devices_that_claim_a_link_with_its_priority(tmp_path, monkeypatch):
    monkeypatch.setattr(udev_links, "_BLOCK_CLASS", tmp_path)
    monkeypatch.setattr(udev_links, "_DATABASE", tmp_path)
    for number, name in enumerate(("sda", "sdb", "sdc", "unrecorded")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "dev").write_text(f"8:{number}\n")
    for number, more in ((0, "S:disk/by-id/x_1"), (1, ""), (2, "L:-100"), (9, "")):
        (tmp_path / f"b8:{number}").write_text(f"S:disk/by-id/x\n{more}\n")
    records = udev_links.read_udev_records()
    assert udev_links.list_rival_devices("/dev/disk/by-id/x", "sda", records) == ("sdb",)
    assert udev_links.list_rival_devices("/dev/disk/by-id/x_1", "sda", records) == ()
