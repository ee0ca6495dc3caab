"""The names and addresses that `strongbox new` chooses in the networks of each platform."""

import subprocess
from dataclasses import dataclass

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.new.dialog import Dialog
from strongbox.workflows.new.host_survey import HostSurvey, parse_survey

LONG = "kafka#.europe-west4-a.c.example-payments-production-123456.internal"
EC2 = "ec2-203-0-113-#.eu-west-1.compute.amazonaws.com"
TWO = "203.0.113.# 172.17.0.1 10.0.0.#"


@dataclass(frozen=True)
class Target:
    """Runs scripts in a local shell, whose getent knows only the lines in `table`."""

    name: str
    reached: str
    table: str
    folder: str

    def resolve(self):
        return {"hostname": self.reached}

    def run_script(self, script):
        variables = {"PATH": f"{self.folder}:/usr/bin:/bin", "TABLE": self.table}
        return subprocess.check_output(["sh", "-c", script], env=variables, text=True)


@pytest.fixture
def declare(tmp_path, capsys):
    """Return a function that declares two hosts. In its arguments, # is a host's number."""
    (tmp_path / "getent").write_text(
        '#!/bin/sh\necho "$TABLE" | awk -v name="$2" \'$2 == name {print $1, "STREAM"}\'\n'
    )
    (tmp_path / "getent").chmod(0o755)

    def run(addresses, dns="", hostname="k#.test", reached="192.0.2.#", own="", chosen=None):
        surveys = {}
        for number, other in ("12", "21"):
            table = f"{(own or dns).replace('#', number)}\n{dns.replace('#', other)}"
            target = Target(f"vm{number}", reached.replace("#", number), table, str(tmp_path))
            listed = tuple(addresses.replace("#", number).split())
            surveys[target] = HostSurvey(
                hostname.replace("#", number), listed[0], False, (), listed
            )
        first, _ = Dialog(False, None, None, {}, {}, {}, (), chosen or {}).name_hosts(surveys, ())
        return " ".join([first.hostname, *first.addresses]), capsys.readouterr().err

    return run


@pytest.mark.parametrize(
    ("addresses", "dns", "more", "declared"),
    [
        (TWO, "10.0.0.# k#.test", {}, "k1.test 10.0.0.1"),
        (TWO, "203.0.113.# k#.test", {}, "k1.test 203.0.113.1"),
        (TWO, "10.0.0.# k#.test", {"own": "127.0.1.1 k#.test"}, "k1.test 10.0.0.1"),
        ("10.0.2.15 192.168.56.#", "192.168.56.# k#.test", {}, "k1.test 192.168.56.1"),
        ("10.0.0.# fd00::#", "fd00::# k#.test\n10.0.0.# k#.test", {}, "k1.test 10.0.0.1 fd00::1"),
        (TWO, f"10.0.0.# {LONG}\n10.0.0.# kafka#", {"hostname": LONG}, "kafka1 10.0.0.1"),
        (TWO, f"10.0.0.# {EC2}\n10.0.0.# k#.test", {"reached": EC2}, "k1.test 10.0.0.1"),
        (TWO, "10.0.0.# a#.test\n10.0.0.# k#.test", {"reached": "a#.test"}, "a1.test 10.0.0.1"),
        (TWO, "192.0.2.9 nat.test\n10.0.0.# k#.test", {"reached": "nat.test"}, "k1.test 10.0.0.1"),
        (TWO, "127.0.1.1 debian\n10.0.0.# vm#", {"hostname": "debian"}, "vm1 10.0.0.1"),
        (TWO, "203.0.113.# k#.test\n10.0.0.# k#", {"chosen": {"vm1": "10.0.0.1"}}, "k1 10.0.0.1"),
    ],
)
def test_name_and_address_are_those_that_the_hosts_resolve(declare, addresses, dns, more, declared):
    assert declare(addresses, dns, **more) == (declared, "")


@pytest.mark.parametrize(
    ("dns", "own", "warning"),
    [
        ("", "", "k1.test does not resolve on vm1, vm2"),
        ("", "127.0.1.1 k#.test", "\n  10.0.0.1 k1.test\n  10.0.0.2 k2.test"),
        ("127.0.0.1 k#.test", "", "k1.test resolves to a local address on vm2"),
        ("10.0.0.2 k#.test", "", "k1.test resolves to vm2's address 10.0.0.2"),
        ("192.0.2.9 k#.test", "", "resolves to 192.0.2.9, but vm1 is declared with 10.0.0.1"),
    ],
)
def test_name_that_does_not_lead_to_its_host_gets_a_warning(declare, dns, own, warning):
    declared, output = declare(TWO, dns, own=own)
    assert declared == "k1.test 10.0.0.1" and warning in output


def test_host_cannot_replace_the_full_name_that_the_operator_uses(declare):
    declared, output = declare(TWO, "10.0.0.# k#.test", reached="mine#.test")
    assert declared == "mine1.test 10.0.0.1" and "--dns-name vm1=NAME" in output


@pytest.mark.parametrize("private", ["172.2#.0.1", "10.19.0.# 10.114.0.#"])
def test_address_of_ssh_is_kept_without_one_common_private_network(declare, private):
    assert declare(f"203.0.113.# {private}")[0] == "k1.test 203.0.113.1"


def test_address_of_a_container_bridge_is_ignored():
    output = "address 192.0.2.1\naddress 10.42.0.1\nbridge 10.42.0.1"
    assert parse_survey("a", output).addresses == ("192.0.2.1",)


def test_given_address_of_another_host_is_refused(declare):
    with pytest.raises(OperatorError, match="--address: vm2 has"):
        declare(TWO, chosen={"vm1": "203.0.113.2"})


def test_long_names_without_an_alternative_are_refused_together(declare):
    with pytest.raises(OperatorError, match=r"64 characters.*--dns-name vm1=NAME\n.*vm2=NAME"):
        declare(TWO, f"10.0.0.# {LONG}", LONG)


def test_guests_with_only_the_same_nat_address_are_refused(declare):
    with pytest.raises(OperatorError, match=r"vm2 has 10\.0\.2\.15 too.*private_network"):
        declare("10.0.2.15")
