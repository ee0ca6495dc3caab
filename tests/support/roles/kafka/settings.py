"""Broker settings, for several test files."""

from strongbox.roles.kafka.settings import KafkaSettings

MINIMAL = {"kafka_broker_id": 1, "kafka_archive": "kafka.tgz"}


def load(**changes):
    return KafkaSettings.load({**MINIMAL, **changes})


def cluster(count, **changes):
    return {f"kafka{n}": load(kafka_broker_id=n, **changes) for n in range(1, count + 1)}


LOGIN = "https://login.example.com/realms/bank"
PROVIDER = {
    "issuer": LOGIN, "keys": f"{LOGIN}/certs", "tokens": f"{LOGIN}/token", "audience": "kafka",
    "claim": "azp", "person_claim": "preferred_username", "person_client": "kafka-shell",
    "application_proof": {"sub": "service-{azp}"},
}  # fmt: skip


def staff(**changes):
    """Return a listener for OIDC tokens."""
    found = {"port": 9095, "auth": "oidc", "provider": PROVIDER, "people": "example.com"}
    return {**found, "applications": {"billing": "9c1e"}, **changes}
