"""Existing users and groups, with the real queries, useradd and groupadd on a temporary /etc."""

import os
import subprocess

import pytest
from pyinfra.api.exceptions import FactProcessError

from strongbox.engine.facts import ExistingAccounts, MissingPrerequisites, UnavailablePackages
from strongbox.engine.host.probe_dispatcher import END
from strongbox.engine.service_accounts import (
    create_account_command,
    explain_refusals,
    explain_warnings,
)
from strongbox.roles.common.service_accounts import check_accounts
from strongbox.system.package_managers import Apt, Dnf

USER, GROUP = "kafka:x:990:990::/nonexistent:/usr/sbin/nologin", "kafka:x:990:"
DIRECTORY_USER = "kafka:*:70001:70513::/home/kafka:/bin/false"
# A fake getent: it searches the local files, and then files that simulate a directory service.
GETENT = '#!/bin/sh\ncat "$ROOT/etc/$1" "$ROOT/directory/$1" | grep -m1 "^$2:"\n'


class Host:
    def __init__(self, root):
        self.root = root

    def has(self, user="", group="", directory_user="", directory_group="", service=""):
        unit = "User=kafka\nExecStart=/opt/strongbox/x" if service else ""
        for name, text in {
            "etc/passwd": user, "etc/group": group,
            "directory/passwd": directory_user, "directory/group": directory_group,
            "etc/systemd/system/kafka.service": unit, "bin/getent": GETENT,
            "bin/systemctl": f"#!/bin/sh\n[ '{service}' = running ]",
        }.items():  # fmt: skip
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).touch(0o755)
            (self.root / name).write_text(text and f"{text}\n")
        return self.account()

    def query(self, fact, *arguments):
        command = fact.command(*arguments).get_raw_value().replace("/etc/", f"{self.root}/etc/")
        environment = {"PATH": f"{self.root}/bin:/usr/bin:/bin", "ROOT": str(self.root)}
        output = subprocess.check_output(["sh", "-c", command], env=environment, text=True)
        return fact.process(output.splitlines())

    def account(self):
        (account,) = self.query(ExistingAccounts(), ["kafka"])
        return account

    def absent(self):
        return self.query(MissingPrerequisites(), [], ["kafka"], Apt())[1]

    def run(self, program, *arguments):
        more = ["--no-log-init"] * (program == "useradd")
        # With --prefix, usermod would still look for a group in this machine's /etc.
        private = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0/etc" /etc && exec "$@"']
        subprocess.run([*private, self.root, f"/usr/sbin/{program}", *more, *arguments], check=True)


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


def assert_fit(host):
    account = host.account()
    assert host.absent() == ()
    assert explain_refusals(account) == explain_warnings(account) == []
    result = check_accounts([account], "other")
    assert not result.findings and result.evidence


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="useradd needs root")


@needs_root
@pytest.mark.parametrize("group", ["", GROUP])
def test_a_missing_user_is_created_with_or_without_an_existing_group(host, group):
    account = host.has(group=group)
    assert host.absent() == ("kafka",)
    assert explain_refusals(account) == []
    assert "the user kafka does not exist" in check_accounts([account], "kafka").findings[0]
    host.run(*create_account_command(account))
    assert_fit(host)


def test_service_account_from_a_directory_service_is_accepted(host):
    host.has(directory_user=DIRECTORY_USER, directory_group="kafka:*:70513:kafka")
    assert_fit(host)


@pytest.mark.parametrize(
    ("existing", "reason"),
    [
        ({"directory_user": DIRECTORY_USER}, "directory service's user kafka has no group kafka"),
        ({"user": USER}, "the user kafka has no group kafka"),
        ({"user": USER, "service": "stopped"}, "the user kafka has no group kafka"),
        ({"user": USER, "group": "kafka:x:991:"}, "is 990, not the group kafka (991): run sudo"),
        ({"directory_user": DIRECTORY_USER, "group": GROUP}, "(990): change it in that service"),
        ({"user": USER.replace("990", "0", 1), "group": GROUP}, "the user kafka has ID 0"),
        ({"user": USER.replace("990::", "0::"), "group": "kafka:x:0:"}, "group kafka has ID 0"),
        ({"group": "kafka:x:0:"}, "the group kafka has ID 0"),
        ({"directory_group": "kafka:*:70600:ann,bob"}, "has other members (ann, bob)"),
        ({"service": "running"}, "kafka is running, but its user kafka cannot be found"),
    ],
)
def test_unsuitable_existing_account_is_refused_with_the_reason(host, existing, reason):
    (refusal,) = explain_refusals(host.has(**existing))
    assert reason in refusal


@pytest.mark.parametrize(
    ("existing", "reason"),
    [
        ({"user": "kafka:x:990:990::/:/bin/bash"}, "has the login shell /bin/bash"),
        ({"user": "kafka:x:990:990::/:"}, "has the login shell /bin/sh"),
        ({"user": "kafka:x:990:990::/:/bin/\x1b[2J"}, "has the login shell /bin/\\"),
        ({"group": "kafka:x:990:kafka,a,b,c,d,e,f,g"}, "(a, b, c, d, e and 2 more)"),
        ({"group": "kafka:x:991:", "service": "running"}, "not the group kafka (991)"),
        ({"user": USER.replace("990", "0", 1), "service": "stopped"}, "has ID 0"),
        ({"user": f"{USER}\nbob:x:990:5::/:", "service": "stopped"}, "bob has the ID of kafka"),
        ({"user": f"{USER}\nbob:x:5:990::/:"}, "is the primary group of bob"),
    ],
)
def test_service_account_with_a_login_shell_or_shared_access_is_a_warning_and_a_finding(
    host, existing, reason
):
    account = host.has(**{"user": USER, "group": GROUP} | existing)
    assert explain_refusals(account) == []
    (warning,) = explain_warnings(account)
    assert reason in warning
    assert check_accounts([account], "other").findings == [warning]


@needs_root
@pytest.mark.parametrize(
    "existing",
    [
        {"user": USER},
        {"user": USER, "group": "kafka:x:991:"},
        {"user": "kafka:x:990:990::/:/bin/bash", "group": GROUP},
    ],
)
def test_printed_fix_makes_the_account_acceptable(host, existing):
    account = host.has(**existing)
    (message,) = explain_refusals(account) or explain_warnings(account)
    for command in message.partition(": run ")[2].split(" && "):
        host.run(*command.split()[1:])
    assert_fit(host)


@pytest.mark.parametrize("line", ["missing netcat", "absent root2", "absent kafka; reboot"])
def test_reply_that_lists_an_unrequested_package_or_account_as_missing_is_refused(line):
    fact = MissingPrerequisites()
    fact.command(["curl"], ["kafka"], Apt())
    assert fact.process(["missing curl", "missing curl", END]) == (("curl",), ())
    with pytest.raises(FactProcessError, match="which was not asked for"):
        fact.process([line, END])


@pytest.mark.parametrize(("manager", "name"), [(Apt(), "curl=8"), (Dnf(), "curl-8")])
def test_reply_that_lists_an_unrequested_package_as_unavailable_is_refused(manager, name):
    fact = UnavailablePackages()
    fact.command(["curl=8"], manager)
    unknown, (error,) = fact.process([f"unknown {name}", "unfetched \x1b" + "x" * 9000, END])
    assert unknown == (name,)
    assert error.isprintable() and len(error) < 400
    with pytest.raises(FactProcessError, match="'netcat', which was not asked for"):
        fact.process(["unknown netcat", END])


def test_account_reply_ignores_unrequested_accounts_and_refuses_a_malformed_uid():
    fact = ExistingAccounts()
    fact.command(["kafka"])
    assert [it.name for it in fact.process(["other user 1:1:/bin/sh", END])] == ["kafka"]
    with pytest.raises(FactProcessError, match="unexpected output"):
        fact.process(["kafka user one:1:/bin/sh", END])
