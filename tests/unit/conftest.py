"""Fixtures for the unit tests, which need no cluster."""

import os
from functools import cache

import botocore.session
import pytest
from pyinfra.api import connectors

from strongbox.pki import keystores

# Prefer the system's Python, as hosts do. A pyenv shim takes longer than the code that it runs.
os.environ["PATH"] = f"{os.defpath}:{os.environ['PATH']}"
# Each pyinfra inventory would search all packages for connectors, and each boto3 session would
# parse AWS's service models.
connectors.entry_points = cache(connectors.entry_points)
botocore.session.create_loader = cache(botocore.session.create_loader)


@pytest.fixture(scope="package", autouse=True)
def pkcs12_rounds():
    """Derive the keys of PKCS#12 stores in one round. Yield the product's number of rounds."""
    rounds = keystores._ROUNDS
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(keystores, "_ROUNDS", 1)
        yield rounds


@pytest.fixture(scope="package", autouse=True)
def _no_disk_flush():
    """Let fsync only check its descriptor, as no test's file has to survive a power cut."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", os.fstat)
        yield


# The fixtures import their mock servers lazily, because those imports are slow.
@pytest.fixture(scope="module")
def credentials():
    """Set dummy AWS credentials, and hide the user's own AWS configuration."""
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
    """Yield a boto3 client of moto's in-process KMS."""
    import boto3
    from moto import mock_aws

    from strongbox.custody import aws_kms

    with mock_aws():
        aws_kms.get_kms_client.cache_clear()
        yield boto3.client("kms", region_name="eu-central-1")
        aws_kms.get_kms_client.cache_clear()  # cached clients would now contact the real AWS


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    """Yield a running KMIP server."""
    from tests.support.key_services.kmip import Platform

    with Platform(tmp_path_factory.mktemp("platform")) as running:
        yield running
