"""A real worker of Kafka Connect with our classes: who gets in at its REST port, and as whom
connectors may come to brokers."""

from __future__ import annotations

import ssl
from collections.abc import Iterator

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.examples import takes_long
from tests.machine.conftest import Broker
from tests.machine.software import jars
from tests.machine.workers import NUMBERS, Worker, working
from tests.speed import until

pytestmark = takes_long


@pytest.fixture(scope="module", params=[KAFKA_3, KAFKA_4], ids=lambda release: release.version)
def worker(
    request: pytest.FixtureRequest, broker: Broker, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Worker]:
    libs = jars(request.param)
    with working(libs, tmp_path_factory.mktemp("worker"), broker.address) as made:
        yield made


@pytest.mark.parametrize("who", ["nobody", "application"])
def test_whom_the_ports_authority_did_not_sign_for_is_refused_at_once(
    worker: Worker, who: str
) -> None:
    with pytest.raises((ssl.SSLError, ConnectionError)):
        worker.ask("/connectors", who=who)


def test_operators_and_workers_alone_may_ask(worker: Worker) -> None:
    status, said = worker.ask("/connectors", who="prometheus")
    assert (status, said["message"]) == (403, "only operators and workers may ask")
    assert worker.ask("/nothing", who="prometheus")[0] == 403
    assert worker.ask("/connectors") == (200, [])


def test_a_new_certificate_is_shown_without_a_restart(worker: Worker) -> None:
    worker.forget()
    before = worker.shown
    worker.rest_store()
    until(lambda: worker.shown != before, "the new certificate")
    assert worker.is_ready
    # One that cannot be used changes nothing.
    now = worker.shown
    usable = (worker.tls / "rest.p12").read_bytes()
    (worker.tls / "rest.p12").write_bytes(usable[:100])
    state = worker.folder / "run/stores"
    until(lambda: "refused" in state.read_text(), "the refusal")
    assert worker.shown == now
    (worker.tls / "rest.p12").write_bytes(usable)
    until(lambda: "refused" not in state.read_text(), "the usable one")


@pytest.mark.parametrize("end", ["validate", "validate/", "validate;a=b", "%76alidate"])
def test_nothing_answers_with_secrets_in_clear(worker: Worker, end: str) -> None:
    secret = worker.folder / "secrets/password"
    secret.write_text("canary-of-the-answer")
    asked = {"connector.class": NUMBERS, "name": "a", "topic": "a",
             "password": f"${{dir:{secret.parent}:password}}"}  # fmt: skip
    _, said = worker.ask(f"/connector-plugins/{NUMBERS}/config/{end}", "PUT", asked)
    assert "canary-of-the-answer" not in str(said)


def test_a_connector_names_no_store_but_its_own(worker: Worker) -> None:
    def said(setting: str, value: object) -> str:
        asked = {"connector.class": NUMBERS, "topic": "a", setting: value}
        status, answer = worker.ask("/connectors/orders/config", "PUT", asked)
        assert worker.ask("/connectors/orders", "DELETE")[0] == (204 if status == 201 else 404)
        return "" if status == 201 else f"{status} {answer['message']}"

    location = "producer.override.ssl.keystore.location"
    assert said(location, f"{worker.tls}/connector-orders.pem") == ""
    assert said("producer.override.batch.size", 1000) == ""
    assert "only name its own store" in said(location, f"{worker.tls}/connector-billing.pem")
    assert "only name its own store" in said(location, f"{worker.tls}/kafka.pem")
    jaas = said("producer.override.sasl.jaas.config", "a.Module required;")
    assert "may not set this" in jaas
