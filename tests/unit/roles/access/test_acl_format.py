"""Mistyped ACLs, names in quotes, and networks."""

import pytest

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.acl_format import format_acls, parse_acls
from strongbox.roles.access.acl_networks import select_enforced_acls
from strongbox.roles.access.client_usage_log import find_missing_acls
from strongbox.roles.access.host.usage_log import UsageRecord
from strongbox.services.release_lines import LINES


def parse(text, allows=False):
    (acl,) = parse_acls(text, "User:etl", allows)
    return acl


@pytest.mark.parametrize("resource", ["group etl", "transactional-id etl-*", "topic a", "cluster"])
@pytest.mark.parametrize(
    "rest",
    [
        " from 10.0.0.1 10.0.0.2", " from 10.0.0.1, 10.0.0.2", " from 10.0.0.1,10.0.0.2",
        " from 10.0.0.1 and 10.0.0.2", " from 10.0.0.1 from 10.0.0.2", " from 10.0.0.0 /8",
        " from 10.0.0.1 # old", " from app1 app2", " from host 10.0.0.1", " from", " from:",
        " form 10.0.0.1", " form app.example.test", " FROM 10.0.0.1", " From *", " 10.0.0.1",
        " from10.0.0.1", "from 10.0.0.1", " from=10.0.0.1", " from: 10.0.0.1", "@10.0.0.1",
        "\tfrom 10.0.0.1", " from\N{NO-BREAK SPACE}10.0.0.1", " --deny-host 10.0.0.1", " 10.0.*",
        " fro 2001:db8::7", " ::1", " host=10.0.0.1", " (10.0.0.1)", " from 10.0.0.1-10.0.0.9",
    ],
)  # fmt: skip
def test_mistyped_address_does_not_become_part_of_the_name(resource, rest):
    with pytest.raises(ValueError, match=r"IP address|not a valid ACL"):
        parse(f"Describe {resource}{rest}")


@pytest.mark.parametrize(
    "name",
    ["etlRead group billing", "etl; Describe cluster", "etl and group billing", "etl # old",
     "etl prefixed", '"etl', "`etl`", "etl\tbilling", "etl\N{ZERO WIDTH SPACE}"],
)  # fmt: skip
def test_other_mistake_does_not_become_part_of_the_name(name):
    with pytest.raises(ValueError, match=r"the name would be .* in quotes"):
        parse(f"Read group {name}")


@pytest.mark.parametrize(
    "name",
    ["nightly reports", "reports from the shop", "etl 2", "etl v1.2", "etl-10.0.0.1", "10.0.0.1",
     "fromage", "order form", "bob's reports", "shop::etl", "app v1.2.3", "all group leads"],
)  # fmt: skip
def test_name_may_have_blanks_and_numbers(name):
    assert parse(f"Read group {name}")[1:5] == (name, "LITERAL", "User:etl", "*")
    assert parse(f"Read group {name} from 10.0.0.1").name == name


@pytest.mark.parametrize("quote", ['"', "'"])
@pytest.mark.parametrize(
    "rest",
    ['"etl" from "10.0.0.1"', '"etl" "billing"', '"etl" and "billing"', '"etl"; Read group "b"'],
)
def test_several_quoted_texts_do_not_become_one_name(rest, quote):
    with pytest.raises(ValueError, match=r"the name would be .* one name in quotes"):
        parse(f"Read group {rest}".replace('"', quote))


@pytest.mark.parametrize(
    "name", ["etl from 10.0.0.1", "a from b", "from", '"etl"', "etl # 1", "'a' b", "'a' \"b\""]
)
@pytest.mark.parametrize(("pattern", "host"), [("LITERAL", "*"), ("PREFIXED", "10.0.0.0/8")])
def test_ambiguous_name_is_printed_and_declared_in_quotes(name, pattern, host):
    acl = Acl("GROUP", name, pattern, "User:etl", host, "READ", True)
    (text,) = format_acls([acl])["etl"]
    assert parse(text, allows=True) == acl


@pytest.mark.parametrize(
    ("written", "stored"),
    [("10.0.0.0/8", "10.0.0.0/8"), ("10.0.0.0/255.0.0.0", "10.0.0.0/8"),
     ("2001:DB8:0::/32", "2001:db8::/32")],
)  # fmt: skip
def test_network_is_stored_in_cidr_notation(written, stored):
    assert parse(f"Read topic a from {written}").host == stored


@pytest.mark.parametrize(
    ("network", "reason"),
    [
        ("10.1.0.0/8", "write 10.0.0.0/8 for the network, or 10.1.0.0 for that IP address"),
        ("10.0.0/24", "is not a network"),
        ("::ffff:10.0.0.0/104", "is not a network"),
        ("fe80::%eth0/64", "is not a network"),
    ],
)
def test_invalid_network_is_refused(network, reason):
    with pytest.raises(ValueError, match=reason):
        parse(f"Read topic a from {network}")


@pytest.mark.parametrize(
    ("address", "release", "is_allowed"),
    [("10.1.2.3", "4.4", True), ("10.9.2.3", "4.4", False), ("192.0.2.1", "4.4", False),
     ("2001:db8:0:0:0:0:0:1", "4.4", True), ("*", "4.4", False), ("10.1.2.3", "3.9", False)],
)  # fmt: skip
def test_recorded_use_is_judged_by_the_networks_that_kafka_matches(address, release, is_allowed):
    acls = [
        parse("Read topic a from 10.0.0.0/8", allows=True),
        parse("Read topic a from 2001:db8::/32", allows=True),
        parse("Read topic a from 10.9.0.0/16"),
    ]
    use = UsageRecord(0, "etl", "CLIENT", address, "etl", "", "READ", "TOPIC", "a")
    enforced = select_enforced_acls(acls, LINES[release].metadata_level)
    assert bool(find_missing_acls([use], enforced)) is not is_allowed


@pytest.mark.parametrize("rest", ["from any host", "from app-a or app-b", "form app1", "form 10/8"])
def test_address_in_words_does_not_become_part_of_the_name(rest):
    with pytest.raises(ValueError, match="end each ACL with 'from'"):
        parse(f"Read group billing {rest}")
