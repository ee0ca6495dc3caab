import pytest

from tests.support.aws.simulated import SimulatedAws
from tests.support.roles.ebs.simulated_host import SimulatedHost


@pytest.fixture
def cloud(monkeypatch):
    """An empty AWS account, which every EbsAwsClient talks to."""
    made = SimulatedAws()
    made.patch(monkeypatch)
    return made


@pytest.fixture
def broker(cloud, monkeypatch, tmp_path):
    return SimulatedHost(cloud, monkeypatch, tmp_path)
