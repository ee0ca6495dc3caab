"""Connectors replicate a database through an end-to-end encrypted topic, also while workers fail.

The hosts have their own kernel and LUKS volumes.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab import network
from lab.dist.__main__ import KAFKA_3
from lab.state import GATEWAY
from tests.support.cluster.lab_cluster import INVENTORY, Cluster, lab_with
from tests.support.cluster.run_results import failure_output
from tests.support.cluster.topologies import lab_beside
from tests.support.databases import postgres
from tests.support.databases.database_connectors import (
    DEBEZIUM,
    PASSWORD,
    SHOP,
    TOPIC,
    Copies,
    create_tables,
    declare_connectors,
)
from tests.support.execution.speed import JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.patching import BOOT, INSTALLED
from tests.support.leaks.secret_search import _LEFT, assert_none
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE, renew_identities
from tests.support.pki.tls import canary
from tests.support.verification.deviations import UPDATE
from tests.support.verification.verify_runs import answers

pytestmark = takes_long
WORKERS = ("connect1", "connect2")
OLD_WORKER = f"http://{GATEWAY}:8083"


@pytest.fixture(scope="module")
def cluster(ready: subprocess.Popen[str]) -> Iterator[Cluster]:
    """Not provisioned yet, so that workers start once, with their plugins. For tests that reboot no
    host, STRONGBOX_LAB_DRIVER=nspawn is quicker."""
    made = Cluster(lab_beside("w"), ready=ready)
    try:
        made.up("--brokers", "1", "--shared-zookeepers", "1", "--workers", "2")
        for who in (("admin", "--operator"), ("demo",)):
            words = (
                "-m",
                "strongbox",
                "clients",
                "issue",
                "-i",
                INVENTORY,
                "--out",
                str(made.lab.clients),
            )
            if not (made.lab.clients / who[0]).exists():
                made.python(*words, *who).check_returncode()
        yield made
    finally:
        made.down()


@pytest.fixture(scope="module")
def copies(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Copies]:
    folder = tmp_path_factory.mktemp("database")
    settings = declare_connectors(folder, postgres.SOURCE) | {
        "messages_topics": {
            TOPIC: {"keys": ["age:lab"], "writers": ["shop-db"], "readers": ["shop-copy"]}
        },
        "messages_age_recipients": {"lab": [cluster.lab.recipient]},
    }
    for connector in settings["connectors"].values():
        connector["encrypted"] = True
        connector["settings"]["value.converter.schemas.enable"] = True
    sink = settings["connectors"]["shop-copy"]
    sink["settings"]["delete.enabled"] = True
    identity = {"file": str(cluster.lab.identity), "as_file": True}
    sink["secrets"]["value.converter.strongbox.age.identity.file"] = identity
    with postgres.started(cluster) as database:
        create_tables(database)
        made = Copies(cluster, lab_with(folder, **settings), database, settings)
        for deploy in ("site", "access", "connectors"):
            made.run(deploy)
        yield made


def test_database_change_is_replicated_and_brokers_store_no_plaintext(copies: Copies) -> None:
    card = canary()
    copies.database.sql("shop", f"insert into orders (amount, card) values (12, '{card}')")
    copies.arrive()
    copies.database.sql("shop", "update orders set amount = 13", "delete from orders where id > 1")
    copies.arrive()
    assert copies.orders("copy") == [[1, 13, card]]
    assert not copies.cluster.ssh("kafka1", f"grep -rl {card} /srv || :")
    assert "nothing changed" in copies.run("connectors").stderr


def test_connector_password_is_stored_only_in_its_secret_file(copies: Copies) -> None:
    """It is neither in Connect's internal topics nor in a log."""
    cluster = copies.cluster
    find = "grep -rlFf - --exclude-dir=secrets /srv /etc/strongbox || :"
    assert {*cluster.everywhere(find, stdin=PASSWORD).values()} == {""}
    kept = "grep -rlFf - /srv/strongbox/kafka-connect/secrets"
    assert cluster.ssh("connect1", kept, stdin=PASSWORD)
    for host, text in cluster.everywhere(_LEFT).items():
        assert_none(text, {PASSWORD}, f"journal or temporary files of {host}")


def test_records_arrive_exactly_once_through_patches_a_kill_and_a_ca_rotation(
    copies: Copies,
) -> None:
    cluster = copies.cluster
    cluster.everywhere(UPDATE, WORKERS)
    boots = cluster.everywhere(BOOT, WORKERS)
    begins = "insert into orders (amount) values (0) returning id"
    ((first,),) = copies.database.sql("shop", begins)
    with copies.orders_come():
        cluster.hang_up(*WORKERS)
        copies.run("patch_hosts", "--limit", "connect", "--data", "patch_reboot=True")
        assert {*cluster.everywhere(INSTALLED, WORKERS).values()} == {"2"}
        assert not {*cluster.everywhere(BOOT, WORKERS).values()} & {*boots.values()}
        killed, port = _find_source_worker(copies)
        cluster.ssh(killed, "systemctl kill --signal=KILL kafka-connect")
        until(lambda: copies.http_status(f"https://{port}/health") == "200", killed, every_s=5)
        _rotate_cas_without_restart(copies)
    copies.arrive()
    orders = [order for order, _, _ in copies.orders("shop") if order >= first]
    print(f"{len(orders)} orders")
    assert len(orders) > 100
    assert sorted(copies.sent(first)) == orders


def _rotate_cas_without_restart(copies: Copies) -> None:
    """The workers reload their REST port through Jetty, whose version differs in Kafka 4."""
    cluster, pid = copies.cluster, "systemctl show -P MainPID kafka-connect"
    running = cluster.everywhere(pid, WORKERS)
    both_cas = ("--data", "rotate=ca", "--data", "rotate_ca=clients,cluster", *AT_ONCE)
    waiting = cluster.python("-m", "pyinfra", str(copies.inventory), ROTATE, "-y", *both_cas)
    assert "strongbox clients renew" in failure_output(waiting)
    renew_identities(cluster)
    copies.run("rotate_certs")
    assert cluster.everywhere(pid, WORKERS) == running


def _find_source_worker(copies: Copies) -> tuple[str, str]:
    """Return the name and the REST address of a worker that runs the source connector."""
    found = json.loads(copies.connectors("--json").stdout)
    port = next(item["workers"][0] for item in found if item["name"] == "shop-db")
    return port.partition(".")[0], port


def test_rebooted_worker_does_not_start_until_its_volume_is_unlocked(copies: Copies) -> None:
    cluster = copies.cluster
    kind = "lsblk -no TYPE $(findmnt -no SOURCE -T /srv/strongbox/kafka-connect/secrets)"
    assert {*cluster.everywhere(kind, WORKERS).values()} == {"crypt\n"}
    cluster.tool("reboot", "connect1")
    assert cluster.active("connect1") != "active"
    assert not cluster.ssh("connect1", "ls /srv/strongbox/kafka-connect 2>/dev/null || :")
    copies.database.sql("shop", "insert into orders (amount) values (1)")
    copies.arrive()  # through the other worker
    copies.run("unlock")
    assert copies.http_status("https://connect1.lab.test:8083/health") == "200"
    assert "nothing changed" in copies.run("site").stderr


def test_verify_reports_a_failed_task_and_a_modified_plugin(copies: Copies) -> None:
    cluster, sql = copies.cluster, copies.database.sql
    sql("copy", "alter table orders add constraint paid check (amount >= 0)")
    sql("shop", "insert into orders (amount) values (-1)")
    until(lambda: "task 0 failed" in copies.connectors().stdout, "the failure", every_s=3)
    listed = copies.connectors()
    print(listed.stdout)
    assert listed.returncode == 2
    jar = cluster.ssh("connect2", "ls /opt/strongbox/plugins/*/jdbc/*.jar").split()[0]
    cluster.ssh("connect2", f"echo >>{jar}")
    found = answers(copies.verify(), "finding")
    cluster.ssh("connect2", f"truncate -s -1 {jar}")
    print(found)
    assert {*found} == {("connect.declared", "connect1"), ("files.software", "connect2")}
    assert "shop-copy: task 0 failed" in found["connect.declared", "connect1"][0]
    (finding,) = found["files.software", "connect2"]
    assert finding.startswith(f"changed since installation: {jar}: investigate")

    sql("copy", "alter table orders drop constraint paid")
    assert copies.connectors("restart", "shop-copy").stdout == "restart: shop-copy\n"
    copies.arrive()
    assert copies.connectors().returncode == 0


def test_a_connector_is_paused_and_resumed(copies: Copies) -> None:
    assert copies.connectors("pause", "shop-db").returncode == 0
    until(lambda: copies.states()["shop-db"] == "PAUSED", "the pause")
    assert "paused or stopped, and not resumed: shop-db" in copies.run("connectors").stderr
    assert copies.connectors("resume", "shop-db").returncode == 0
    copies.database.sql("shop", "insert into orders (amount) values (2)")
    copies.arrive()
    assert {*copies.states().values()} == {"RUNNING"}


@contextmanager
def _old_worker(copies: Copies, folder: Path) -> Iterator[None]:
    """Run a worker that was set up without strongbox, against the same brokers."""
    lab = copies.cluster.lab
    plugin = copies.settings["connect_plugins"]["debezium"]["archive"]
    for name, archive in (("plugins", plugin), ("kafka", lab.archives / KAFKA_3.archive)):
        (folder / name).mkdir()
        subprocess.run(["tar", "-xzf", archive, "-C", folder / name], check=True)
    client = re.findall(r"(?m)^\w.*", (lab.clients / "admin/client.properties").read_text())
    lines = [
        *(f"{of}{line}" for of in ("", "producer.", "admin.") for line in client),
        *(f"{of}.storage.{line}" for of in ("config", "offset", "status")
          for line in (f"topic=old-{of}", "replication.factor=1", "partitions=1")),
        *(f"{of}.converter=org.apache.kafka.connect.json.JsonConverter" for of in ("key", "value")),
        "group.id=old", f"listeners={OLD_WORKER}", f"plugin.path={folder}/plugins",
        "plugin.discovery=service_load", "offset.flush.interval.ms=1000",
    ]  # fmt: skip
    (folder / "worker.properties").touch(0o600)
    (folder / "worker.properties").write_text("\n".join(lines))
    (libs,) = folder.glob("kafka/*/libs")
    command = [
        *network.inside_with_names(lab), *JAVA, "-Xmx384m", "-cp", f"{libs}/*",
        "org.apache.kafka.connect.cli.ConnectDistributed", f"{folder}/worker.properties",
    ]  # fmt: skip
    with subprocess.Popen(command) as process:

        def serves() -> bool:
            assert process.poll() is None
            return copies.http_status(f"{OLD_WORKER}/health") == "200"

        try:
            until(serves, "the old worker", every_s=2)
            yield
        finally:
            process.kill()


def test_connector_resumes_from_imported_offsets_and_is_deleted_with_its_secrets(
    copies: Copies, tmp_path: Path
) -> None:
    """By the commands of docs/connect.md. Without offsets it would copy the table again."""
    cluster, sql = copies.cluster, copies.database.sql
    ten = "insert into items select from generate_series(1, 10)"
    sql(
        "shop", "create table items (id serial primary key)", "alter table items owner to shop",
        "create publication stock for table items", ten,
    )  # fmt: skip
    settings = SHOP | {
        "publication.name": "stock", "slot.name": "stock", "topic.prefix": "stock",
        "table.include.list": "public.items",
    }  # fmt: skip
    there = settings | {
        "connector.class": DEBEZIUM, "database.password": PASSWORD,
        "topic.creation.default.partitions": 1, "topic.creation.default.replication.factor": 1,
    }  # fmt: skip
    (tmp_path / "there.json").touch(0o600)
    (tmp_path / "there.json").write_text(json.dumps(there))
    (tmp_path / "offsets").mkdir()
    at = f"{OLD_WORKER}/connectors/stock-db"

    def shell(command: str) -> str:
        done = cluster.within("sh", "-c", f"cd {tmp_path} && {command}")
        assert done.returncode == 0, done.stderr
        return done.stdout

    with _old_worker(copies, tmp_path):
        shell(f"curl -f -X PUT -H 'Content-Type: application/json' -d @there.json {at}/config")
        until(lambda: "lsn" in shell(f"curl {at}/offsets"), "the table", every_s=2)
        sql("shop", ten)
        until(lambda: "lsn_proc" in shell(f"curl {at}/offsets"), "its changes", every_s=2)
        shell(f"curl -X PUT {at}/stop")
        until(lambda: '"tasks":[]' in shell(f"curl {at}/status"), "its end", every_s=2)
        print(shell(f"curl {at}/status"))
        shell(f"curl {at}/offsets >offsets/stock-db.json")
    sql("shop", ten)
    declared = copies.settings["connectors"]
    here = {"produces": ["stock.*"], "encrypted": False, "settings": settings}
    copies.declare(connectors=declared | {"stock-db": declared["shop-db"] | here})
    copies.run("site")
    copies.run("access")
    moved = copies.run("connectors", "--data", f"connectors_offsets={tmp_path}/offsets")
    assert "which resumes from the imported offsets" in moved.stderr
    rows: list[int] = []

    def has_all() -> bool:
        rows[:] = copies.sent(0, "stock.public.items")
        return 30 in rows

    until(has_all, "the rows inserted during the move")
    assert rows == [*range(1, 31)]

    copies.declare()
    deleted = copies.run("connectors")
    assert "- connector stock-db" in deleted.stderr
    assert [*copies.states()] == ["shop-copy", "shop-db"]
    copies.run("site")
    assert not cluster.ssh("connect1", "find /srv/strongbox/kafka-connect -name '*stock-db*'")
