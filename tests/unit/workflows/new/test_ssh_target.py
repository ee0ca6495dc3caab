"""The hosts that `strongbox new` is given."""

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.new.dialog import parse_by_host
from strongbox.workflows.new.ssh_target import SshTarget


@pytest.mark.parametrize(
    ("text", "target"),
    [
        ("2001:db8::1", SshTarget("2001:db8::1")),
        ("deploy@2001:db8::1:22", SshTarget("2001:db8::1:22", "deploy")),
        ("deploy@[2001:db8::1]:22", SshTarget("2001:db8::1", "deploy", 22)),
    ],
)
def test_ipv6_address_needs_brackets_only_with_a_port(text, target):
    assert SshTarget.parse(text) == target


def test_ipv6_address_with_a_port_is_refused_without_brackets():
    with pytest.raises(OperatorError, match=r"\[2001:db8::1\]:22"):
        SshTarget.parse("2001:db8::1:50022")


@pytest.mark.parametrize("name", ["2001:db8::1", "[2001:db8::1]"])
def test_option_names_an_ipv6_host_in_either_form(name):
    targets = [SshTarget("2001:db8::1")]
    assert parse_by_host(targets, [f"{name}=sdb"], "--disks") == {"2001:db8::1": "sdb"}
