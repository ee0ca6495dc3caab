"""A bank's set-up: the services around its cluster, its declaration and its applications."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from uuid import uuid4

from lab import network
from lab.state import GATEWAY
from tests.support.cluster.lab_cluster import Cluster, Result, lab_with
from tests.support.cluster.run_results import nothing_lost
from tests.support.databases import postgres
from tests.support.databases.database_connectors import (
    Copies,
    create_tables,
    declare_connectors,
    write_secret,
)
from tests.support.key_services import vault
from tests.support.monitoring import rsyslog
from tests.support.oidc.identity_provider import Provider

DEAD_LETTERS = "orders-rejected"
OIDC_PORT = 9098
# Each application has a topic of its name. demo has a certificate, and billing an OIDC token.
APPLICATIONS = ("demo", "billing")
_RATE = 50  # messages a second, of each application


@dataclass(frozen=True)
class Bank(Copies):
    """
    :ivar in_lab: runs functions in the lab's network.
    :ivar acknowledged: how many messages each application has sent so far.
    """

    in_lab: ThreadPoolExecutor
    bao: vault.OpenBao
    provider: Provider
    siem: rsyslog.Rsyslog
    acknowledged: Counter[str] = field(default_factory=Counter)

    @property
    def ca_dir(self) -> Path:
        return self.cluster.lab.ca_dir / "lab"

    def strongbox(self, *words: str) -> Result:
        done = self.cluster.python("-m", "strongbox", *words, "-i", str(self.inventory))
        assert done.returncode == 0, (done.stdout + done.stderr)[-4000:]
        return done

    def new_external_ca(self) -> str:
        """Give OpenBao a new root CA, and return its certificate in PEM."""
        for mount in ("root", "pki"):
            self.in_lab.submit(self.bao.call, f"sys/mounts/{mount}", "DELETE").result()
        return self.in_lab.submit(vault.company_pki, self.bao, "lab.test", "2160h").result()

    def trust_external(self, *roots: str) -> None:
        (self.ca_dir / "external").mkdir(exist_ok=True)
        (self.ca_dir / "external/trusted.pem").write_text("".join(f"{it}\n" for it in roots))
        self.strongbox("ca", "sign", "--yes")

    def issue_bundles(self, verb: str = "issue") -> None:
        clients = self.cluster.lab.clients
        for who in (("admin", "--operator"), ("demo",), ("billing", "--listener", "STAFF")):
            self.strongbox("clients", verb, *who, "--out", str(clients))
        properties = clients / "billing/librdkafka.properties"
        secret = self.provider.secret("billing-prod")
        text = re.sub(r"(?m)^(.*client\.secret=).*", rf"\g<1>{secret}", properties.read_text())
        properties.write_text(text)

    def application(self, name: str) -> Cluster:
        """The cluster as that application uses it."""
        bundle = self.cluster.lab.clients / name
        return replace(self.cluster, client=bundle / "librdkafka.properties")

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Both applications write and read with their current bundles, and must lose nothing."""
        with ExitStack() as loads:
            reports = {
                name: loads.enter_context(
                    self.application(name).under_load(
                        name, self.inventory.with_name(uuid4().hex), _RATE, admin=False
                    )
                )
                for name in APPLICATIONS
            }
            yield
        for name, report in reports.items():
            nothing_lost(report)
            self.acknowledged[name] += report["acknowledged"]

    def kcat(self, *words: str) -> str:
        """Run kcat as an operator, and return its output."""
        admin = self.cluster.lab.clients / "admin/librdkafka.properties"
        done = self.cluster.within("kcat", "-q", "-F", str(admin), *words)
        assert done.returncode == 0, done.stderr
        return done.stdout


@contextmanager
def declared(cluster: Cluster, folder: Path) -> Iterator[Bank]:
    """Starts OpenBao, the identity provider and PostgreSQL, and writes the inventory."""
    for name in ("bao", "siem"):
        (folder / name).mkdir()
    with ThreadPoolExecutor(1) as in_lab, ExitStack() as ends:
        in_lab.submit(network.enter, cluster.lab).result()
        bao = in_lab.submit(ends.enter_context, vault.running(folder / "bao")).result()
        provider = in_lab.submit(Provider, folder, GATEWAY).result()
        in_lab.submit(provider.start).result()
        ends.callback(provider.stop)
        siem = rsyslog.Rsyslog(cluster, folder / "siem")
        ends.callback(siem.stop)
        database = ends.enter_context(postgres.started(cluster))
        create_tables(database)
        settings = {
            "tls_client_issuer": "external",
            "tls_external_signer": in_lab.submit(_signer, bao, folder).result(),
            "kafka_listeners": {
                "STAFF": {
                    "port": OIDC_PORT,
                    "auth": "oidc",
                    "provider": provider.declared()
                    | {"application_proof": {"sub": "service-{azp}"}},
                    "applications": {"billing": "billing-prod"},
                }
            },
            "audit_siem": f"relp://{GATEWAY}:{rsyslog.PORT}",
            "audit_siem_ca_file": str(siem.ca_file),
            "audit_found": f"grep -F {{id}} {siem.events}",
            "access_topics": {name: {"partitions": 3} for name in APPLICATIONS},
            "access_acls": {
                name: {"produces": [name], "consumes": [name]} for name in APPLICATIONS
            },
            **_connect(folder),
        }
        inventory = lab_with(folder, **settings)
        yield Bank(cluster, inventory, database, settings, in_lab, bao, provider, siem)


def _signer(bao: vault.OpenBao, folder: Path) -> dict[str, str]:
    role = "auth/approle/role/strongbox"
    bao.call(role, token_policies=["kafka"])
    secret = bao.call(f"{role}/secret-id")["data"]["secret_id"]
    return {
        "vault": "pki/sign/kafka",
        "address": bao.address,
        "ca_file": str(bao.ca),
        "role_id": bao.call(f"{role}/role-id", "GET")["data"]["role_id"],
        "secret_id_file": write_secret(folder / "secret-id", secret),
    }


def _connect(folder: Path) -> dict[str, Any]:
    settings = declare_connectors(folder, postgres.CURRENT_SOURCE)
    source, sink = settings["connectors"].values()
    source["settings"]["heartbeat.interval.ms"] = 10_000
    sink["settings"] |= {
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": DEAD_LETTERS,
        "errors.deadletterqueue.topic.replication.factor": 1,
    }
    return settings
