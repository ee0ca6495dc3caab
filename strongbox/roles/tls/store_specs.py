"""Types that declare a host's keystores and the certificates in them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from strongbox.engine.listener import Listener
from strongbox.roles.tls.pki import keystores
from strongbox.roles.tls.pki.certificate_profiles import LeafSpec
from strongbox.roles.tls.pki.keystores import StorePaths, StoreType
from strongbox.roles.tls.settings import TlsSettings


@dataclass(frozen=True)
class StoreSpec:
    """The declaration of one keystore on a host, and of its truststore.

    :param listeners: the listeners that present its certificate.
    :param shown_as: the CA to whose peers the host can present the certificate; empty for none.
    :param issuers: file with external CAs that are trusted instead of the store's own CA.
    :param pem: the store belongs to a process that is not Java, and is always PEM.
    :param pkcs12: the store's reader does not support PEM, so it is always PKCS#12.
    :param kafka_client: it connects to a client listener, as an application does: its certificate
        is always from the cluster's own CA, and it also trusts the external roots.
    """

    spec: LeafSpec
    listeners: tuple[Listener, ...] = ()
    shown_as: str = ""
    issuers: str = ""
    pem: bool = False
    pkcs12: bool = False
    kafka_client: bool = False


@dataclass(frozen=True)
class HostCertificates:
    """The declared keystores and truststores of one host, with its TLS settings.

    ``stores`` is keyed by base path: the path without the suffix, which depends on the store type.
    ``name`` is the host's name in the inventory, ``hostname`` the name in its certificates.
    ``java`` is the path of the Java launcher; keytool is in the same directory.
    """

    name: str
    cluster: str
    hostname: str
    java: str
    settings: TlsSettings
    owner: str
    stores: Mapping[str, StoreSpec]

    def get_store_type(self, base: str) -> StoreType:
        if self.stores[base].pkcs12:
            return StoreType.PKCS12
        return StoreType.PEM if self.stores[base].pem else self.settings.store_type

    def is_externally_signed(self, base: str) -> bool:
        """Whether an external CA issues the store's certificate."""
        store = self.stores[base]
        return self.settings.uses_external_ca(store.spec.authority) and not store.kafka_client

    def get_store_paths(self, base: str) -> StorePaths:
        return keystores.build_store_paths(base, self.get_store_type(base))

    @property
    def pem(self) -> list[str]:
        """The base paths of the stores that belong to non-Java processes."""
        return [base for base, store in self.stores.items() if store.pem]

    @property
    def listeners(self) -> list[tuple[str, Listener]]:
        """Pairs of a store's base path and a listener that presents the store's certificate."""
        return [(base, item) for base, store in self.stores.items() for item in store.listeners]
