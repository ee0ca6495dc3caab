"""A PostgreSQL database and its connectors, for several test files."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab.state import GATEWAY
from tests.support.cluster.lab_cluster import Cluster, Result, lab_with
from tests.support.databases.postgres import PORT, SINK, Postgres, fetched
from tests.support.execution.speed import until
from tests.support.pki.tls import canary

TOPIC = "shop.public.orders"
ORDERS = "select id, amount, card from orders order by id"
PASSWORD = canary()
# For an hour at most.
_ORDERING = """do $$ begin for turn in 1..3600 loop
    exit when exists (select from closed);
    insert into orders (amount) select generate_series(1, 5); commit; perform pg_sleep(1);
end loop; end $$"""
DEBEZIUM = "io.debezium.connector.postgresql.PostgresConnector"
SHOP = {
    "database.hostname": GATEWAY,
    "database.port": PORT,
    "database.user": "shop",
    "database.dbname": "shop",
    "plugin.name": "pgoutput",
    "publication.autocreate.mode": "disabled",
}


def create_tables(database: Postgres) -> None:
    database.sql("postgres", f"create role shop with replication login password '{PASSWORD}'")
    for name in ("shop", "copy"):
        database.sql("postgres", f"create database {name} owner shop")
        table = "create table orders (id serial primary key, amount int, card text)"
        database.sql(name, table, "alter table orders owner to shop")
    database.sql("shop", "create publication shop for table orders", "create table closed (id int)")


def write_secret(path: Path, secret: str) -> str:
    path.touch(0o600)
    path.write_text(f"{secret}\n")
    return str(path)


def declare_connectors(folder: Path, debezium: str) -> dict[str, Any]:
    """Return the settings of a source that copies a table to a topic, and of a sink that copies
    that topic to a second database.

    :param debezium: the Maven artifact of the source's plugin.
    """
    password = {"file": write_secret(folder / "password", PASSWORD)}
    archives = {"debezium": fetched(debezium, folder), "jdbc": fetched(SINK, folder)}
    source = {
        "plugin": "debezium",
        "class": DEBEZIUM,
        "produces": ["shop.*"],
        "secrets": {"database.password": password},
        "settings": {
            **SHOP,
            "publication.name": "shop",
            "topic.prefix": "shop",
            "table.include.list": "public.orders",
            "exactly.once.support": "required",
        },
    }
    sink = {
        "plugin": "jdbc",
        "class": "io.debezium.connector.jdbc.JdbcSinkConnector",
        "consumes": [TOPIC],
        "secrets": {"connection.password": password},
        "settings": {
            "connection.url": f"jdbc:postgresql://{GATEWAY}:{PORT}/copy",
            "connection.username": "shop",
            "insert.mode": "upsert",
            "primary.key.mode": "record_key",
            "collection.name.format": "${source.table}",
        },
    }
    return {
        "connect_plugins": {
            name: {
                "archive": str(path),
                "archive_sha512": hashlib.sha512(path.read_bytes()).hexdigest(),
            }
            for name, path in archives.items()
        },
        "connectors": {"shop-db": source, "shop-copy": sink},
    }


@dataclass(frozen=True)
class Copies:
    """
    :ivar inventory: the lab's, with two connectors.
    :ivar settings: the settings that it adds to the lab's.
    """

    cluster: Cluster
    inventory: Path
    database: Postgres
    settings: dict[str, Any]

    def declare(self, **changes: object) -> None:
        """Write the inventory with these changes to `settings`."""
        lab_with(self.inventory.parent, **self.settings | changes)

    def connectors(self, *words: str) -> Result:
        return self.cluster.python(
            "-m", "strongbox", "connectors", "-i", str(self.inventory), *words
        )

    def states(self) -> dict[str, str]:
        return {it["name"]: it["state"] for it in json.loads(self.connectors("--json").stdout)}

    def run(self, deploy: str, *options: str) -> Result:
        words = ("-m", "pyinfra", str(self.inventory), f"deploys/{deploy}.py", "-y", *options)
        done = self.cluster.python(*words)
        assert done.returncode == 0, (done.stdout + done.stderr)[-4000:]
        return done

    def orders(self, database: str) -> list[list[object]]:
        return self.database.sql(database, ORDERS)

    def arrive(self) -> None:
        """Wait until both databases have the same rows."""
        until(lambda: self.orders("copy") == self.orders("shop"), "the copy", every_s=2)

    def sent(self, first: int, topic: str = TOPIC) -> list[int]:
        """Return the row IDs in the topic from *first* on, with duplicates. Keys are plaintext."""
        admin = self.cluster.lab.clients / "admin/librdkafka.properties"
        found = self.cluster.within(
            "kcat", "-F", str(admin), "-X", "isolation.level=read_committed", "-C", "-t", topic,
            "-o", "beginning", "-e", "-q", "-f", "%k\n",
        )  # fmt: skip
        assert found.returncode == 0, found.stderr
        orders = [json.loads(line)["payload"]["id"] for line in found.stdout.splitlines()]
        return [order for order in orders if order >= first]

    def verify(self) -> dict[str, Any]:
        words = ("-m", "pyinfra", str(self.inventory), "deploys/verify.py", "-y", "--json")
        done = self.cluster.python(*words)
        assert done.stdout, done.stderr[-3000:]
        return dict(json.loads(done.stdout))

    def http_status(self, url: str, client: str = "admin") -> str:
        """Return the HTTP status that a client with that bundle gets; 000 without a connection."""
        clients = self.cluster.lab.clients
        return self.cluster.within(
            "curl", "-s", "-m", "30", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}",
            "--cacert", str(clients / "admin/truststore.pem"),
            "--cert", str(clients / client / "keystore.pem"), url,
        ).stdout  # fmt: skip

    @contextmanager
    def orders_come(self) -> Iterator[None]:
        """Insert five orders per second while the block runs."""
        self.database.sql("shop", "delete from closed")
        with ThreadPoolExecutor(1) as pool:
            ordering = pool.submit(self.database.sql, "shop", _ORDERING)
            try:
                yield
            finally:
                self.database.sql("shop", "insert into closed default values")
            ordering.result()
