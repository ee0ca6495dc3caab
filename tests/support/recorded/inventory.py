"""An inventory with KRaft controllers, for several test files."""


def controllers(*ids):
    """Return a function that replaces an inventory's ZooKeeper servers with these controllers."""

    def change(inventory):
        of_broker = inventory.data("kafka1")
        archive = {key: value for key, value in of_broker.items() if "archive" in key}
        del inventory.groups["zookeepers"]
        inventory.groups["controllers"] = [
            (
                f"@fake/c{at}",
                {"controller_id": id_, "common_hostname": f"c{at}.fake.test"} | archive,
            )
            for at, id_ in enumerate(ids, 1)
        ]

    return change
