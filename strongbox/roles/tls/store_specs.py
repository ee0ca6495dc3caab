"""Types that declare a host's keystores and the certificates in them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from strongbox.engine.tls_port_spec import Listener
from strongbox.pki import keystores
from strongbox.pki.certificate_profiles import SERVER_AUTH, LeafSpec
from strongbox.pki.keystores import StorePaths, StoreType
from strongbox.pki.settings import TlsSettings


@dataclass(frozen=True)
class StoreSpec:
    """The declaration of one keystore on a host, and of its truststore.

    :param listeners: the listeners that present its certificate.
    :param shown_as: the name of the CA for which verification probes use this keystore as their
        client certificate; empty if they do not use it.
    :param issuers: a file with external CAs that the truststore holds instead of the cluster's own
        CA.
    :param pem: whether it belongs to a non-Java process, and so is always PEM.
    :param pkcs12: whether its reader does not support PEM, so that it is always PKCS#12.
    :param kafka_client: whether its owner connects to a client listener, as an application does.
        The certificate is then always from the cluster's own CA, and the truststore also holds the
        external root CAs.
    :param owner: the service that reads it, if that is not the host's main service.
    """

    spec: LeafSpec
    listeners: tuple[Listener, ...] = ()
    shown_as: str = ""
    issuers: str = ""
    pem: bool = False
    pkcs12: bool = False
    kafka_client: bool = False
    owner: str = ""


@dataclass(frozen=True)
class HostCertificates:
    """The declared keystores and truststores of one host, with its TLS settings.

    ``stores`` is keyed by base path: the path without the suffix, which depends on the store type.
    ``name`` is the host's name in the inventory, ``hostname`` the name in its certificates.
    ``java`` is the path of the Java launcher; keytool is in the same directory. ``all_hosts``
    returns the same for every host that is not down.
    """

    name: str
    cluster: str
    hostname: str
    java: str
    settings: TlsSettings
    owner: str
    stores: Mapping[str, StoreSpec]
    all_hosts: Callable[[], Iterable[HostCertificates]] = field(
        default=tuple, compare=False, repr=False
    )

    def get_owner(self, path: str) -> str:
        """Return the service whose group may read a store, given its base path or any of its files.

        The stores in one folder belong to one service.
        """
        folder = path.rpartition("/")[0]
        owners = (
            store.owner for base, store in self.stores.items() if base.rpartition("/")[0] == folder
        )
        return next(owners, "") or self.owner

    def list_service_stores(self, unit: str = "") -> list[str]:
        """Return the base paths of the stores of one Java service, or of all on the host."""
        return [
            base
            for base, store in self.stores.items()
            if not store.pem and unit in ("", store.owner or self.owner)
        ]

    def get_store_type(self, base: str) -> StoreType:
        if self.stores[base].pkcs12:
            return StoreType.PKCS12
        return StoreType.PEM if self.stores[base].pem else self.settings.store_type

    def is_externally_signed(self, base: str) -> bool:
        """Whether an external CA issues the store's certificate."""
        store = self.stores[base]
        return self.settings.uses_external_ca(store.spec.ca_name) and not store.kafka_client

    def presents_ca_chain(self, base: str) -> bool:
        """Whether the store is a server's, and so gets its CA's chain to a company's root."""
        spec = self.stores[base].spec
        return SERVER_AUTH in spec.usages and self.settings.uses_ca_chain(spec.ca_name)

    def get_store_paths(self, base: str) -> StorePaths:
        return keystores.build_store_paths(base, self.get_store_type(base))

    @property
    def pem(self) -> list[str]:
        """The paths, without suffix, of the keystores of non-Java processes, which are
        always PEM.
        """
        return [base for base, store in self.stores.items() if store.pem]

    @property
    def listeners(self) -> list[tuple[str, Listener]]:
        """Each of the host's listeners, paired with the path (without suffix) of the keystore whose
        certificate it presents.
        """
        return [(base, item) for base, store in self.stores.items() for item in store.listeners]
