"""Connector declarations, for several test files."""

from strongbox.roles.connectors.settings import ConnectorsSettings

SHOP = {
    "class": "io.debezium.connector.postgresql.PostgresConnector",
    "produces": ["shop.*"],
    "settings": {"database.hostname": "db1", "topic.prefix": "shop", "snapshot.fetch.size": 100},
}


def load(**settings):
    return ConnectorsSettings.load(settings)


def declared(**more):
    return load(connectors={"shop-db": SHOP | more}).connectors["shop-db"]
