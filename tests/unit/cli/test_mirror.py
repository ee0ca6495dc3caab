"""The MirrorMaker configuration and warnings of `strongbox mirror` for various inventories."""

import pytest

from strongbox.workflows.mirror.mirrormaker_config import MIRROR_ACLS, _has_mirror_acls
from tests.support.cli.client import as_released
from tests.support.cli.client import site as site
from tests.support.cli.mirror import mirrored as mirrored
from tests.support.wiring.connectors import cluster

ORDERS = {"access_topics": {"orders": {}}}


def test_mirror_without_declared_topics_gives_a_warning(mirrored):
    assert "access_topics: neither cluster declares a topic" in mirrored()[1]
    assert "neither" not in mirrored("--renew", payments=ORDERS)[1]


@pytest.mark.parametrize(
    ("topic", "message"),
    [
        ("device-heartbeats", "names the mirrored topic payments.device-heartbeats"),
        (".hidden", "never mirrors it"),
        ("some-internal", "never mirrors it"),
        ("heartbeats-of-devices", ""),
    ],
)
def test_topic_names_that_mirrormaker_treats_specially_give_a_warning(mirrored, topic, message):
    output = mirrored(payments={"access_topics": {topic: {}}})[1]
    assert message in output and (f"{topic}: " in output) == bool(message)


@pytest.mark.parametrize(
    ("payments", "standby", "is_warned"),
    [
        (3_000_000, 0, True),
        (3_000_000, 3_000_000, False),
        (0, 3_000_000, False),  # standby has no topics to mirror
    ],
)
def test_smaller_message_size_limit_on_the_target_gives_a_warning(
    mirrored, payments, standby, is_warned
):
    limits = [
        {"kafka_config": {"message.max.bytes": it}} if it else {} for it in (payments, standby)
    ]
    output = mirrored(payments=ORDERS | limits[0], standby=limits[1])[1]
    assert ("standby only 1048588: the first larger message" in output) == is_warned
    # MirrorMaker copies a topic's own limit to the target.
    own = {"access_topics": {"orders": {"max.message.bytes": 4_000_000}}}
    assert "larger" not in mirrored("--renew", payments=own | limits[0], standby=limits[1])[1]


def test_renewal_keeps_the_keystore_location_unless_a_new_one_is_given(mirrored):
    at = "payments.ssl.keystore.location"
    original = mirrored("--location", "/etc/mirror", payments=ORDERS)[0]
    again, output = mirrored("--renew", payments=ORDERS)
    assert again[at] == original[at] == "/etc/mirror/payments/mirror/keystore.pem"
    assert "bin/connect-mirror-maker.sh /etc/mirror/mirror.properties" in output
    assert mirrored("--renew", "--location", "/srv")[0][at].startswith("/srv/payments/")


def test_moved_mirror_folder_of_an_earlier_release_suggests_the_location_option(site, mirrored):
    mirrored("--location", "/former")
    as_released(site)
    here = site.folder / "mirror"
    assert f"run this again with --location {here}\n" in mirrored("--renew")[1]
    renewed, output = mirrored("--renew", "--location", str(here))
    assert "run this again" not in output
    assert renewed["payments.ssl.keystore.location"] == f"{here}/payments/mirror/keystore.pem"


def test_cluster_that_lacks_mirrormaker_acls_is_named(mirrored):
    allowed = {"access_acls": {"mirror": {"may": [*MIRROR_ACLS]}}}
    # Without Alter, MirrorMaker would restart in a loop once a topic gets more partitions.
    before = {
        "access_acls": {
            "mirror": {"may": [MIRROR_ACLS[0].replace("Alter, ", ""), *MIRROR_ACLS[1:]]}
        }
    }
    assert "payments and standby have to grant MirrorMaker" in mirrored()[1]
    output = mirrored("--renew", payments=allowed, standby=before)[1]
    assert "  standby has to grant MirrorMaker" in output and "Alter," in output
    assert "grant MirrorMaker" not in mirrored("--renew", payments=allowed, standby=allowed)[1]


def test_mirror_acls_must_deny_the_internal_topics_of_connect():
    """Otherwise its ACL for all topics would let MirrorMaker write to the workers' topics."""
    may = {"may": [*MIRROR_ACLS]}
    assert not _has_mirror_acls(cluster(access_acls={"mirror": may}))
    kept = may | {"may_not": ["All topic workers-a-*"]}
    assert _has_mirror_acls(cluster(access_acls={"mirror": kept}))
