"""A folder of `strongbox new --on aws`, on the simulated AWS."""

import re

import pytest

from tests.fake.conftest import ended, forked_run
from tests.support.aws.simulated import SimulatedAws


@pytest.fixture
def cloud():
    with SimulatedAws().serve(speed=500) as made:
        yield made


def test_tagged_instances_are_hosts_only_with_the_line_that_the_refusal_prints(
    cloud, ready, tmp_path
):
    folder = tmp_path / "payments"
    inventory = folder / "inventories/payments.py"

    def run(*words, cwd=folder):
        variables = cloud.environment() | {"HOME": str(tmp_path)}
        return forked_run(ready, tmp_path, ["strongbox", *words], variables, cwd=cwd)

    def launch(number):
        tags = {"cluster": "payments", "role": "broker", "number": number, "also": "controller"}
        instance = cloud.launch({f"strongbox:{name}": value for name, value in tags.items()})
        cloud.settle()
        return instance["InstanceId"]

    instances = [launch(number) for number in "123"]
    ended(run("new", "payments", "--on", "aws", cwd=tmp_path), 0)
    assert "`strongbox run ebs --dry`, which stops" in (folder / "README.md").read_text()
    refusal = run("run", "ebs", "--dry")
    ended(refusal, 1, "tags alone make no host", *instances)
    line = re.search(r"(?m)_INSTANCES = \{.*\}$", refusal.stderr)[0]
    inventory.write_text(re.sub(r"(?m)^_INSTANCES\b.*", line, inventory.read_text()))
    ended(run("ports"), 0)

    stranger = launch("4")
    ended(run("run", "site", "-y"), 1, f"does not list {stranger} as kafka4: ")
    assert cloud.changes == []
