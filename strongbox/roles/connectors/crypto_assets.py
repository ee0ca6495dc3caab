"""Lists the connectors' secrets and their plugins' connections for the cryptographic inventory.

Entries name properties but never their values, as a secret in `settings` can go unnoticed.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from strongbox.compliance.crypto_assets import Algorithm, Asset, KeyAsset, KeyKind, ProtocolAsset
from strongbox.compliance.cryptoperiods import DATES_SETTING
from strongbox.roles.connectors.settings import ConnectorsSettings

_DESTINATION = re.compile(
    r"(?i)(host(name)?|server|ur[il]|endpoint|address|connection.string)e?s?$"
)
_ENCRYPTION = re.compile(r"(?i)ssl|tls|security\.protocol|encrypt$")


def list_connector_assets(settings: ConnectorsSettings) -> Iterator[Asset]:
    """Yield each declared connector's connection and secrets, and each mirror's connection.

    A mirror's key is a client certificate of the other cluster, whose inventory lists it.
    """
    for name, connector in sorted(settings.connectors.items()):
        properties = sorted({*connector.settings, *connector.secrets})
        destination = ", ".join(filter(_DESTINATION.search, properties))
        encryption = ", ".join(filter(_ENCRYPTION.search, properties))
        yield ProtocolAsset(
            id=f"connector/{name}",
            name=f"protocol of {connector.class_name}",
            purpose=f"connector {name}; "
            + (f"encryption as in {encryption}" if encryption else "no TLS property is declared"),
            place=f"outbound from connector {name}"
            + (f", to the server in {destination}" if destination else ""),
            is_on_host=False,
            is_observed=False,
            family="unknown",
        )
        for key in sorted(connector.secrets):
            key_id = f"connector/{name}/{key}"
            yield KeyAsset(
                id=key_id,
                name=f"secret {key} of connector {name}",
                purpose="as the plugin uses it",
                place="the connector's secrets on the workers, and their source",
                is_on_host=False,
                is_observed=False,
                algorithm=Algorithm("as the plugin chooses", "unknown"),
                material="credential",
                protection="file permissions",
                kind=KeyKind.PASSWORD,
                keeps_id=True,
                rotation="change its file or command, run `strongbox run connectors`, and set the "
                f"date of {key_id} in {DATES_SETTING}",
            )
    for name in sorted(settings.mirrors):
        yield ProtocolAsset(
            id=f"tls-mirror-{name}",
            name="TLS",
            purpose="mirrors topics",
            place=f"outbound from the workers to cluster {name}",
            is_on_host=False,
            is_observed=False,
            family="tls",
        )
