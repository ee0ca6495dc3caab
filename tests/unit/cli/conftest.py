"""Fixtures that last for all tests of the command line."""

import pytest

from tests.support.cli.java import Jvm


@pytest.fixture(scope="package")
def jvm():
    made = Jvm()
    yield made
    made.stop()
