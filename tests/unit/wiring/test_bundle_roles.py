"""Who gets a reader's bundle, and what happens when its ACLs change."""

import random
from pathlib import Path

import pytest

from lab.load import read_properties
from strongbox.pki.issued_client_certs import load_issued_cert_records
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.workflows.clients.outdated_bundles import list_bundle_renewal_steps
from tests.support.cli.client import LISTENERS
from tests.support.cli.client import site as site
from tests.support.roles.kafka.settings import staff
from tests.support.roles.messages import bundles
from tests.support.roles.messages.bundles import INVENTORY

encrypting = bundles.site
READS, WRITES = {"consumes": ["orders"]}, {"produces": ["orders"]}
STAFF = ("--listener", "STAFF")


def is_for_reader(folder):
    settings = read_properties(folder / "librdkafka.properties")
    assert (settings["enable.idempotence"], settings["acks"]) == ("true", "all")
    assert not any("transactional" in it.read_text() for it in folder.glob("client*.properties"))
    return "transactional.id" in settings


@pytest.mark.parametrize(
    ("who", "acls", "expected"),
    [
        (("shop",), {"shop": READS}, True),
        (("shop",), {"shop": READS | WRITES}, False),
        (("shop",), {"other": READS}, False),
        (("shop",), {"shop": {"may_not": "All topic a"}}, False),
        (("shop",), {"shop": WRITES, "*": {"may_not": "Write topic orders"}}, True),
        (("billing", "--listener", "PARTNERS"), {"billing": READS}, True),
        (("payroll", *STAFF), {"payroll": READS}, True),
        (("example.com", *STAFF), {"a@example.com": READS, "b@example.com": READS}, True),
        (("example.com", *STAFF), {"a@example.com": READS, "b@example.com": WRITES}, False),
        (("ann", "--operator"), {"ann@operators": READS, "ann": WRITES}, True),
        (("admin", "--operator"), {"admin": READS}, False),
    ],
)
def test_only_a_declared_reader_gets_a_readers_bundle(site, who, acls, expected):
    listeners = LISTENERS | {"STAFF": staff(port=9099, applications={"payroll": "9c1e"})}
    site.write(access_acls=acls, kafka_listeners=listeners)
    site.client(*who)
    assert is_for_reader(Path("clients", who[0])) == expected


def test_readers_and_writers_of_encrypted_topics_count(encrypting):
    for name, expected in (("payments", False), ("billing", True)):
        encrypting.client(name)
        assert is_for_reader(Path("clients", name)) == expected


def test_nobody_is_a_reader_during_a_takeover(site):
    joins = {"brokers": {9: "old1:9292"}, "listeners": {"PLAINTEXT": 9292}}
    joins |= {"zookeeper": "old1:2181", "protocol": "3.9"}
    site.write(access_acls={"shop": READS}, kafka_joins=joins)
    del site.hosts["zk1"]
    site.client("shop")
    assert not is_for_reader(Path("clients/shop"))
    assert list_bundle_renewal_steps(site.cluster("cluster.py")) == []


def test_unattended_renewal_lets_new_writers_write_and_never_stops_one(site):
    def declare(entry, location):
        copy = ["sh", "-c", 'mkdir -p store && cp "$STRONGBOX_BUNDLE"/* store']
        delivery = {"shop": {"command": copy, "location": location}}
        site.write(tls_client_delivery=delivery, access_acls={"shop": entry})

    declare({}, "/etc/shop")
    site.client("shop")
    draw, seen = random.Random(1), set()
    for _ in range(48):
        entry, location = draw.choice([READS, WRITES, {}]), draw.choice(["/etc/shop", "/opt/shop"])
        declare(entry, location)
        was_reader, reads = is_for_reader(Path("store")), entry == READS
        is_outdated = bool(entry) and was_reader != reads
        assert len(list_bundle_renewal_steps(site.cluster("cluster.py"))) == is_outdated
        if draw.random() < 0.3:
            output = site.client("shop", verb="renew")
            assert is_for_reader(Path("store")) == reads
            assert ("is now a reader's bundle" in output) == (reads and not was_reader)
            continue
        has_moved = location not in Path("store/librdkafka.properties").read_text()
        is_due = has_moved or (was_reader and entry == WRITES)
        output = site.run("clients", "renew", "--due", *INVENTORY).output
        assert ("1 bundle renewed" in output) == is_due, output
        assert is_for_reader(Path("store")) == (was_reader and (reads or not is_due))
        if entry:
            seen.add((was_reader, reads, has_moved))
    assert {(False, True, False), (False, True, True), (True, False, False)} <= seen


def test_role_in_a_record_cannot_pass_for_another_option(site):
    site.write(access_acls={"shop": READS})
    site.client("shop")
    file = Path("ca/payments/issued/client-shop.pem")
    file.write_text(file.read_text().replace("role: reader", "key: reader"))
    (record,) = load_issued_cert_records(Path("ca/payments"))
    assert TrustedRecords.locate(Path("ca/payments"), None).find_problem(record)


def test_suspended_bundle_and_damaged_record_get_no_advice_to_renew(site):
    for name in ("shop", "till"):
        site.client(name)
    site.write(access_acls={"shop": READS, "till": READS})
    assert len(list_bundle_renewal_steps(site.cluster("cluster.py"))) == 2
    TrustedRecords.locate(Path("ca/payments"), None).suspend(["shop"])
    Path("ca/payments/issued/client-till.pem").write_text("damaged")
    assert list_bundle_renewal_steps(site.cluster("cluster.py")) == []
