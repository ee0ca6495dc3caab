"""The connection to a cluster's servers."""

from dataclasses import replace

import pytest

from strongbox.protocol.any_server_query import ServerConnection, query_any_server

CONNECTION = ServerConnection(("kafka1:9093", "kafka2:9093"), "/k.p12", "/t.p12", "/password")


def test_connection_redirected_to_another_server_keeps_its_keystore_and_truststore():
    assert CONNECTION.to("c1:9096") == replace(CONNECTION, servers=("c1:9096",))


def test_query_names_a_keystore_that_it_cannot_load():
    given = ServerConnection(("kafka1:9093",), "/absent.pem")
    with pytest.raises(OSError, match=r"/absent\.pem"):
        query_any_server(given, print)
