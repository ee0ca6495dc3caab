"""Who gets a reader's bundle, and what happens when its ACLs change."""

import random
from pathlib import Path

import pytest

from lab.load import read_properties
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


def test_bundle_is_named_and_due_for_as_long_as_it_does_not_fit(site):
    copy = ["sh", "-c", 'mkdir -p store && cp "$STRONGBOX_BUNDLE"/* store']
    delivery = {"shop": {"command": copy, "location": "/etc/shop"}}
    site.write(tls_client_delivery=delivery)
    site.client("shop")
    draw, seen = random.Random(1), set()
    for _ in range(24):
        entry = draw.choice([READS, WRITES, {}])
        site.write(tls_client_delivery=delivery, access_acls={"shop": entry})
        is_outdated = bool(entry) and is_for_reader(Path("store")) != (entry == READS)
        assert len(list_bundle_renewal_steps(site.cluster("cluster.py"))) == is_outdated
        if draw.random() < 0.7:
            output = site.run("clients", "renew", "--due", *INVENTORY).output
            assert ("1 bundle renewed" in output) == is_outdated, output
            assert not entry or is_for_reader(Path("store")) == (entry == READS)
            seen.add((is_outdated, entry == READS))
    assert len(seen) == 4


def test_suspended_bundle_and_damaged_record_get_no_advice_to_renew(site):
    for name in ("shop", "till"):
        site.client(name)
    site.write(access_acls={"shop": READS, "till": READS})
    assert len(list_bundle_renewal_steps(site.cluster("cluster.py"))) == 2
    TrustedRecords.locate(Path("ca/payments"), None).suspend(["shop"])
    Path("ca/payments/issued/client-till.pem").write_text("damaged")
    assert list_bundle_renewal_steps(site.cluster("cluster.py")) == []
