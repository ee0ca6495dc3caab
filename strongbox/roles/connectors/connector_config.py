"""Renders a declared connector's Connect configuration. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from strongbox.roles.connectors import implied_access
from strongbox.roles.connectors.settings import Connector

_CLIENTS = ("producer", "consumer", "admin")
_CONVERTER = "strongbox.messages.EncryptingConverter"
_JSON = "org.apache.kafka.connect.json.JsonConverter"


@dataclass(frozen=True)
class WorkerContext:
    """The properties of a Connect cluster that its connectors' configurations depend on.

    :param group: the workers' group.id.
    :param secrets: the folder of connector secrets on each worker.
    :param stores: returns the paths of a connector's keystore and truststore.
    :param store_type: the type of these stores, as Kafka's clients name it.
    :param brokers: ``host:port`` of each broker, at the listener that connectors use.
    :param broker_names: other host names and addresses of the brokers.
    """

    group: str
    secrets: str
    stores: Callable[[str], tuple[str, str]]
    store_type: str = "PEM"
    brokers: Sequence[str] = ()
    broker_names: Collection[str] = ()

    def ssl_store_properties(self, name: str) -> dict[str, str]:
        """Return the properties with which a Kafka client uses the connector's own stores."""
        keys, trusted = self.stores(name)
        return {
            "ssl.keystore.type": self.store_type,
            "ssl.keystore.location": keys,
            "ssl.truststore.type": self.store_type,
            "ssl.truststore.location": trusted,
        }

    def _embedded_client_properties(self, name: str, item: Connector) -> dict[str, str]:
        """Return the TLS properties for the Kafka clients that the connector creates itself.

        Skips a client that declares its own security.protocol or connects to another cluster.
        """
        broker_hosts = {*self.broker_names, *map(_hostname_from_address, self.brokers)}
        tls = {
            "security.protocol": "SSL",
            "ssl.engine.factory.class": "strongbox.RenewedTls",
            **self.ssl_store_properties(name),
        }
        properties: dict[str, str] = {}
        for prefix, bootstrap in implied_access.embedded_kafka_clients(item).items():
            servers = item.settings.get(bootstrap, ",".join(self.brokers))
            is_this_cluster = bootstrap not in item.secrets and broker_hosts & {
                *map(_hostname_from_address, servers.split(","))
            }
            if is_this_cluster and f"{prefix}security.protocol" not in {
                *item.settings,
                *item.secrets,
            }:
                properties |= {bootstrap: servers} | {prefix + key: it for key, it in tls.items()}
        return properties

    def secrets_folder(self, name: str, number: int) -> str:
        """Return the folder on a worker that holds version *number* of a connector's secrets."""
        return f"{self.secrets}/{name}/{number}"

    def render_connector_config(
        self, name: str, item: Connector, number: int, messages: Mapping[str, str]
    ) -> dict[str, str]:
        """Return a connector's configuration for the Connect REST API.

        :param number: the version of its secrets.
        :param messages: the properties for message encryption.
        """
        keys, trusted = self.stores(name)
        properties = {
            "name": name,
            "connector.class": item.class_name,
            "tasks.max": str(item.tasks),
            **{f"{client}.override.ssl.keystore.location": keys for client in _CLIENTS},
            **{f"{client}.override.ssl.truststore.location": trusted for client in _CLIENTS},
        }
        if not item.is_sink:
            properties |= {
                # A topic for each source: write access to a shared one would let it change other
                # connectors' offsets.
                "offsets.storage.topic": offsets_topic_name(self.group, name),
                # Use the brokers' defaults.
                "topic.creation.default.partitions": "-1",
                "topic.creation.default.replication.factor": "-1",
            }
        elif not item.settings.keys() & {"topics", "topics.regex"}:
            properties |= _sink_topic_properties(item.consumes)
        if item.encrypted:
            properties["value.converter"] = _CONVERTER
            converter_settings = {"strongbox.converter": _JSON, **messages}
            properties |= {
                f"value.converter.{key}": value for key, value in converter_settings.items()
            }
        folder = self.secrets_folder(name, number)
        secrets = {
            key: f"{folder}/{key}" if source.as_file else f"${{dir:{folder}:{key}}}"
            for key, source in item.secrets.items()
        }
        return properties | self._embedded_client_properties(name, item) | item.settings | secrets


def _hostname_from_address(server: str) -> str:
    return server.strip().rpartition("://")[2].rpartition(":")[0].strip("[]").lower()


def offsets_topic_name(group: str, name: str) -> str:
    """Return the name of a source connector's offsets topic, which the workers' own ACLs cover."""
    return f"{group}-offsets-{name}"


def _sink_topic_properties(names: Collection[str]) -> dict[str, str]:
    if not any(name.endswith("*") for name in names):
        return {"topics": ",".join(names)}
    each = (
        re.escape(name.removesuffix("*")) + (".*" if name.endswith("*") else "") for name in names
    )
    return {"topics.regex": "|".join(each)}
