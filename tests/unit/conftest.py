"""For tests without a cluster."""

import os

import pytest

# Hosts have their Python there. One that pyenv has to find first costs more than what it then runs.
os.environ["PATH"] = f"{os.defpath}:{os.environ['PATH']}"


# What serves tests is imported when one asks for it, as that takes long.
@pytest.fixture(scope="module")
def credentials():
    """That no AWS would take."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_ACCESS_KEY_ID", "testing")
        patch.setenv("AWS_SECRET_ACCESS_KEY", "testing")
        patch.setenv("AWS_CONFIG_FILE", "/absent")
        patch.setenv("AWS_SHARED_CREDENTIALS_FILE", "/absent")
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        for name in ("AWS_PROFILE", "AWS_SESSION_TOKEN", "AWS_ENDPOINT_URL"):
            patch.delenv(name, raising=False)
        yield


@pytest.fixture(scope="module")
def kms(credentials):
    """A client of a KMS in this process."""
    import boto3
    from moto import mock_aws

    from strongbox.roles.custody import aws_kms

    with mock_aws():
        aws_kms.get_kms_client.cache_clear()
        yield boto3.client("kms", region_name="eu-central-1")
        aws_kms.get_kms_client.cache_clear()  # they would ask AWS itself from now on


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    """One that speaks KMIP."""
    from tests.kmip import Platform

    with Platform(tmp_path_factory.mktemp("platform")) as running:
        yield running
