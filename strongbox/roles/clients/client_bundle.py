"""Writes a client bundle: the folder with a client's credentials, truststore and properties files.

Paths in the properties are absolute, because Java and librdkafka resolve relative ones against the
program's working directory. A bundle that will be used elsewhere is written with the paths that it
has there (``location``).
"""

from __future__ import annotations

import datetime
import re
import shlex
import shutil
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path, PureWindowsPath
from typing import ClassVar

from cryptography import x509

from strongbox.engine.bundler import bundle_program
from strongbox.engine.settings import validate_principal_name
from strongbox.operator_io import atomic_write, git
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.secret_source import Secret
from strongbox.operator_io.text import decode_text
from strongbox.pki import (
    certificate_profiles,
    cluster_cas,
    external_ca,
    issued_client_certs,
    trust_anchor,
)
from strongbox.pki import keystores as pki_keystores
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.certificate_profiles import CaName, IssuedLeaf, LeafSpec
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.cluster_cas import CaKeyring, CertificateAuthority, ClusterCas
from strongbox.pki.issued_client_certs import ClientIdentity, RecordedBundleOptions
from strongbox.pki.keystores import StoreError
from strongbox.pki.private_keys import KeyType, PublicKey
from strongbox.pki.settings import LONGEST_LEAF, TlsSettings
from strongbox.pki.trust_anchor import Entries, TrustAnchor
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.clients.oauth_config import (
    LOGIN,
    PROVIDER,
    OAuthClientConfig,
    escape_jaas_value,
)
from strongbox.roles.clients.spring_properties import to_spring_properties
from strongbox.roles.clients.standalone.client_properties import (
    is_java_config,
    parse_client_properties,
)
from strongbox.roles.clients.standalone.own_key import CERTIFICATE, COMBINE_PEM, is_bundle_for_csr
from strongbox.roles.clients.standalone.reader_bundle import READER_NOTE, READER_SETTINGS

KEYSTORE, TRUSTSTORE = "keystore.pem", "truststore.pem"
KEYSTORE_12, TRUSTSTORE_12, PASSWORD = "keystore.p12", "truststore.p12", "password"
JAVA, JAVA_12 = "client.properties", "client-pkcs12.properties"
SPRING = "client-spring.properties"
LIBRDKAFKA = "librdkafka.properties"
# The script that diagnoses why a client cannot connect.
CHECK = "check.py"
# Where an application puts its own key, with the certificate for it. A renewal keeps the first.
# It refuses a folder with the second, whose password it may replace.
OWN, OWN_12 = "own.pem", "own.p12"
# Makes Git ignore the whole folder, wherever it is.
IGNORE = ".gitignore"
FILES = frozenset((
    IGNORE, CHECK, KEYSTORE, TRUSTSTORE, KEYSTORE_12, TRUSTSTORE_12, PASSWORD, JAVA, JAVA_12,
    SPRING, LIBRDKAFKA,
))  # fmt: skip
# The files for Prometheus.
IDENTITY, TRUSTED = "identity.pem", "trusted.pem"
# Only for applications that encrypt messages.
SIGNING_KEY, MESSAGES, JAVA_MESSAGES, SPRING_MESSAGES = (
    "writer.pem",
    "messages.properties",
    "client-messages.properties",
    "client-messages-spring.properties",
)
_MAY_HOLD = FILES | {SIGNING_KEY, MESSAGES, JAVA_MESSAGES, SPRING_MESSAGES, PROVIDER, LOGIN}
# Files for old Java clients, which do not support OIDC; left out of OIDC bundles.
_PKCS12_FILES = {JAVA_12, TRUSTSTORE_12, PASSWORD}

# A property of both Java and librdkafka, and the comment that explains it in the files.
COMPRESSION, LZ4 = "compression.type", "lz4"
_COMPRESSED = (
    f"# {COMPRESSION} reduces the load on brokers: remove it if messages are encrypted, or if the "
    "client or any consumer of its topics has no lz4, such as KafkaJS without a codec."
)

# What macOS, Windows and KDE leave in a folder that they have shown or copied.
_OF_FILE_MANAGERS = re.compile(
    r"(?i)\.DS_Store|\._.*|\.localized|Icon\r|Thumbs\.db|desktop\.ini|.*:Zone\.Identifier|\.directory"
)
_OWNER = re.compile(r"User:\S+ of cluster [a-z0-9-]+(?: on [A-Z0-9]+)?")
_PLACE = re.compile(rf"^ssl\.ca\.location=((?:[A-Za-z]:)?/.*)/{TRUSTSTORE}$", re.MULTILINE)
_BOOTSTRAP = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9.-]+):[0-9]{1,5}")

# Older clients have weaker defaults: Java's acks=1 before 3.0, and no batching before 4.0.
_WRITE_SETTINGS = {"acks": "all", "enable.idempotence": "true", "linger.ms": "5"}
# A request to a frozen broker is sent again after this time, by when its partitions have new
# leaders: KRaft waits for 9 seconds, and ZooKeeper for 18.
_REQUEST_TIMEOUT_MS = "20000"
JAVA_WRITE_SETTINGS = _WRITE_SETTINGS | {
    "batch.size": "65536",
    # Each batch takes its full size. This holds 2,048, as Kafka's defaults do: with fewer, a
    # producer for 1,000 partitions sends batches of one or two records.
    "buffer.memory": "134217728",
    "request.timeout.ms": _REQUEST_TIMEOUT_MS,
}
LIBRDKAFKA_WRITE_SETTINGS = _WRITE_SETTINGS | {"socket.timeout.ms": _REQUEST_TIMEOUT_MS}

#: Returns extra files, given the bundle's previous folder, the folder in its paths, and its files.
ExtraBundleFiles = Callable[[Path, str, Mapping[str, bytes]], Mapping[str, bytes]]


class BundleError(OperatorError):
    """A bundle could not be written. The message is one line; an existing bundle is left
    as it was.
    """


@dataclass(frozen=True)
class ScramLogin:
    """A user's SASL/SCRAM credentials, used instead of a client certificate or in
    addition to one.
    """

    mechanism: str
    password: Secret
    certificate: bool = False

    notes: ClassVar[Sequence[str]] = ["# This file holds the user's password: keep it private."]

    def java_sasl_properties(self, user: str, place: str) -> dict[str, str]:
        password = escape_jaas_value(self.password.reveal())
        return {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": self.mechanism,
            "sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required "
            f'username="{user}" password="{password}";',
        }

    def librdkafka_sasl_properties(self, user: str, place: str) -> dict[str, str]:
        return {
            "security.protocol": "sasl_ssl",
            "sasl.mechanism": self.mechanism,
            "sasl.username": user,
            "sasl.password": self.password.reveal(),
        }


@dataclass(frozen=True)
class BundleClient:
    """An application, user or operator outside the inventory, for whom a bundle is written.

    :param operator: connects to the INTERNAL listener with a certificate from the ``cluster`` CA.
        Others use CLIENT and the ``clients`` CA.
    :param listener: the listener to connect to, if it is neither of these.
    :param login: SCRAM or OIDC credentials, instead of a certificate or in addition to one.
    :param outside: has a certificate from an external CA, so none is issued.
    :param compression: the producer's compression.type; empty for none.
    :param public_key: from its CSR, if it keeps its private key.
    :param is_reader: brokers refuse it a producer ID, as it may write nothing.
    """

    name: str
    operator: bool = False
    listener: str = ""
    login: ScramLogin | OAuthClientConfig | None = None
    outside: bool = False
    compression: str = ""
    public_key: PublicKey | None = None
    is_reader: bool = False

    @property
    def has_own_key(self) -> bool:
        return self.outside or self.public_key is not None

    @property
    def gets_certificate(self) -> bool:
        return not self.outside and (not self.login or self.login.certificate)

    @property
    def principal(self) -> str:
        return f"User:{issued_client_certs.format_client_principal(self.name, self.operator)}"

    def certificate_spec(self, cluster: str) -> LeafSpec:
        if self.operator:
            return certificate_profiles.operator(cluster, self.name)
        if self.login:
            return certificate_profiles.user(cluster, self.name)
        return certificate_profiles.client(cluster, self.name)


@dataclass(frozen=True)
class ClientCertIssuer:
    """Issues certificates to applications, users and operators, and records who has which."""

    cas: ClusterCas
    keyring: CaKeyring
    lifetime: datetime.timedelta
    now: datetime.datetime
    key_type: KeyType = KeyType.EC_P256

    @classmethod
    def from_settings(cls, settings: TlsSettings, cluster: str) -> ClientCertIssuer:
        return cls(
            cluster_cas.load_cluster_cas(settings.ca_dir, cluster),
            CaKeyring.from_settings(settings),
            datetime.timedelta(days=settings.leaf_days),
            datetime.datetime.now(datetime.UTC),
            settings.key_type,
        )

    def issuing_ca(self, spec: LeafSpec) -> CertificateAuthority:
        return self.cas.get_client_cert_issuer(spec.ca_name, self.now)

    def issue(self, spec: LeafSpec) -> IssuedLeaf:
        spec = replace(spec, key_type=self.key_type)
        return self.keyring.issue_certificate(spec, self.issuing_ca(spec), self.lifetime, self.now)

    def certify(self, spec: LeafSpec, key: PublicKey) -> x509.Certificate:
        """Issue a certificate for a key that the client has generated."""
        ca = self.issuing_ca(spec)
        return certificate_profiles.issue_leaf_for_key(
            spec, key, ca.certificate, self.keyring.get_private_key(ca), self.lifetime, self.now
        )

    @property
    def keys(self) -> ClientKeys:
        return ClientKeys.locate(self.cas.folder, self.keyring.trust_dir)

    def require_key_may_be_generated(self, client: BundleClient) -> None:
        """Raise BundleError if the trust anchor or the record says that a client keeps its key."""
        who = (client.name, client.operator, client.listener)
        record = issued_client_certs.find_issued_cert_record(self.cas.folder, *who)
        principal = issued_client_certs.format_client_principal(client.name, client.operator)
        name = issued_client_certs.format_bundle_name(principal, client.listener)
        if not (name in self.keys.list_own_key_bundles() or (record and record.options.key)):
            return
        if record and (problem := self.records.find_problem(record)):
            raise BundleError(
                f"{name} is listed as keeping its own key, and its record {problem}: restore "
                "that from Git, or add --csr FILE"
            )
        scope = "--operator" if client.operator else f"--listener {client.listener or 'CLIENT'}"
        undo = (
            f"run `strongbox clients forget -i INVENTORY {scope} {client.name}`"
            if record
            else f"delete {self.keys.locate_own_key_entry(name)}"
        )
        raise BundleError(
            f"{name} keeps its own key, so none is generated: ask for a CSR, and add --csr FILE. "
            f"For a bundle with a key, first {undo}, then issue it again"
        )

    @property
    def directory(self) -> CaDirectory:
        return CaDirectory(self.cas, self.keyring, self.now)

    @property
    def records(self) -> TrustedRecords:
        return TrustedRecords.locate(self.cas.folder, self.keyring.trust_dir)

    def authenticate(self, name: CaName) -> TrustAnchor:
        """Return a trust anchor that covers the CA's files, or raise."""
        return self.directory.authenticate([name])

    def trusted_certificates(self, name: CaName) -> tuple[x509.Certificate, ...]:
        """Return the verified CA certificates, external roots included, for a bundle's
        truststore.
        """
        cas = self.cas
        roots = (
            external_ca.read_external_roots(cas.folder, self.now) if name is CaName.CLIENTS else ()
        )
        self.authenticate(name)
        return (*cas.trusted_certificates(name, self.now), *roots)

    def add_to_anchor(self, entries: Entries) -> None:
        self.directory.add_entries(entries)

    def require_signed_output_folder(self, identity: ClientIdentity) -> None:
        """Raise BundleError unless the trust anchor lists the output folder of a client's record.

        The client's private key is written there, and anyone could have changed the record.
        """
        entry = trust_anchor.make_output_entry(identity, identity.options.out)
        if entry and self.authenticate(identity.ca_name).describe_unlisted(entry):
            raise BundleError(
                f"the record of {identity.principal} in {self.cas.folder} names "
                f"{identity.options.out!r} as the folder for its private key, but the trust anchor "
                "does not, so anyone could have changed it: confirm the folder, or choose "
                "another, with --out"
            )

    def require_listed_options(self, identity: ClientIdentity, given: Collection[str]) -> None:
        """Raise BundleError if a renewal would take an option from a record that was changed.

        :param given: those of ``days`` and ``location`` that the renewal does not take from it.
        """
        recorded = {"days": identity.options.days, "location": identity.options.location}
        taken = [f"--{key}" for key, value in recorded.items() if value and key not in given]
        if taken and (problem := self.records.find_problem(identity)):
            raise BundleError(
                f"the record of {identity.bundle_name} in {self.cas.folder} {problem}, so "
                "anyone could have chosen its options: restore it from Git, or give "
                + " and ".join(taken)
            )

    def record_issuance_and_write_files(
        self, identity: ClientIdentity, write: Callable[[], None]
    ) -> None:
        """Record an issued certificate and call *write* to save the client's files, in an order
        that is safe if either fails.

        A new client is recorded first, so that no certificate exists unrecorded. A renewal is
        written first, so that no certificate is recorded that the client does not have.
        """
        folder, who = self.cas.folder, (identity.name, identity.operator, identity.listener)
        self.add_to_anchor(trust_anchor.make_output_entry(identity, identity.options.out))
        if identity.options.key:
            self.keys.add_own_key(identity)
        if renewed := issued_client_certs.has_issued_cert_record(folder, *who):
            write()
        self.records.save(identity)
        if not renewed:
            write()
        self.records.resume(identity.bundle_name)
        if not identity.has_certificate:
            self.keys.allow_generated_key(identity.bundle_name)


@dataclass(frozen=True)
class Bundle:
    """A client bundle that has been written.

    :param certificate: the client's certificate, or the CA's if the client has none.
    :param place: the folder that the paths in its files refer to.
    :param in_doubt: *place* was taken from the previous bundle's files, and may be outdated.
    :param login: its SCRAM or OIDC credentials, if any.
    """

    folder: Path
    principal: str
    certificate: x509.Certificate
    place: str
    in_doubt: bool = False
    login: ScramLogin | OAuthClientConfig | None = None


def validate_client_name(name: str) -> None:
    """Raise BundleError if *name* is not a valid client name."""
    try:
        validate_principal_name(name)
    except ValueError as error:
        raise BundleError(str(error)) from None


def create_bundle(
    parent: Path,
    client: BundleClient,
    issuer: ClientCertIssuer,
    *,
    bootstrap: Sequence[str] = (),
    location: str = "",
    days: int | None = None,
    renew: bool = False,
    more: ExtraBundleFiles = lambda *_: {},
    former: Path | None = None,
    deliver: Callable[[ClientIdentity, Path], None] | None = None,
) -> Bundle:
    """Issue a client's credentials and write its bundle to ``<parent>/<name>/``, atomically.

    + location: the absolute folder in which the bundle will be used, if not where it is written
    + days: the certificate's lifetime, if not the issuer's default
    + renew: replace an existing bundle; keeps location and days unless given, and the owner's edits
    + more: returns extra files for the bundle
    + former: the previous bundle, if it is in another folder
    + deliver: takes the written bundle, and records the client in place of this function
    """
    validate_client_name(client.name)
    _validate_bootstrap_servers(bootstrap)
    target = (parent / client.name).absolute()
    old_folder = former or target
    used_at = resolve_bundle_install_path(target, location)
    spec = client.certificate_spec(issuer.cas.cluster)
    ca_certificate = issuer.issuing_ca(spec).certificate
    owner = _describe_owner(client, issuer.cas.cluster)
    given_options = [key for key, value in (("days", days), ("location", location)) if value]
    in_doubt = False
    with _lock_bundle_for_writing(target):
        # 1. Check that the bundle may be written.
        previous = issued_client_certs.find_issued_cert_record(
            issuer.cas.folder, client.name, client.operator, client.listener
        )
        if client.gets_certificate and not client.public_key:
            issuer.require_key_may_be_generated(client)
        kept_files = _read_own_key_file(client, target)
        _check_bundle_may_be_written(target, renew, previous is not None, owner, [*kept_files])
        _refuse_secrets_in_git(target)

        # 2. A renewal keeps the options and edits of the previous bundle.
        if renew:
            recorded = previous.options if previous else RecordedBundleOptions()
            location, in_doubt = previous_bundle_install_path(
                location, recorded, target / LIBRDKAFKA, _PLACE
            )
            used_at = resolve_bundle_install_path(target, location)
            days = days or recorded.days
            client = _keep_edits_from_old_bundle(client, old_folder, recorded)
        _validate_lifetime(client, days)
        if renew and previous:
            issuer.require_listed_options(previous, given_options)

        # 3. Issue the certificate.
        trusted = issuer.trusted_certificates(spec.ca_name)
        if days:
            issuer = replace(issuer, lifetime=datetime.timedelta(days=days))
        issued = _issue_credentials(client, issuer, spec, ca_certificate)

        # 4. Render the files. The owner of a key has built own.p12 with the present password.
        password = _read_store_password(target) if client.has_own_key else ""
        contents = render_bundle_files(
            client,
            issued.leaf,
            trusted,
            place=used_at,
            bootstrap=bootstrap,
            owner=owner,
            chain=issued.chain,
            password=password,
        )
        contents |= {**more(old_folder, used_at, contents), **kept_files}

        # 5. Write them, and record the client.
        options = _list_options_to_record(client, parent, location and used_at, days)
        identity = ClientIdentity(
            client.name, client.operator, issued.certificate, trusted, client.listener, options
        )
        write = partial(_replace_folder_atomically, target, contents)
        if deliver:
            write()
            deliver(identity, target)
        else:
            issuer.record_issuance_and_write_files(identity, write)
    return Bundle(target, client.principal, issued.certificate, used_at, in_doubt, client.login)


def _validate_bootstrap_servers(bootstrap: Sequence[str]) -> None:
    for server in bootstrap:
        if not _BOOTSTRAP.fullmatch(server):
            raise BundleError(
                f"{server!r} is not host:port: correct this bootstrap server's common_hostname, "
                "or `advertised` of its listener"
            )


def _describe_owner(client: BundleClient, cluster: str) -> str:
    listener_suffix = f" on {client.listener}" if client.listener else ""
    return f"{client.principal} of cluster {cluster}{listener_suffix}"


@contextmanager
def _lock_bundle_for_writing(target: Path) -> Iterator[None]:
    """Lock the output folder, recover an interrupted write, and raise BundleError for OSError."""
    try:
        with _lock_output_folder(target.parent):
            _recover_interrupted_write(target)
            yield
    except OSError as error:
        raise BundleError(
            f"{error.filename or target}: {error.strerror}: the client bundle was not finished; "
            "check permissions and free space, then run again"
        ) from None


def _read_own_key_file(client: BundleClient, target: Path) -> dict[str, bytes]:
    """Return the file with the client's own key, which a renewal keeps, by name; empty if none."""
    path = target / OWN
    if client.has_own_key and path.is_file() and not path.is_symlink():
        return {OWN: read_file(path)}
    return {}


def _refuse_secrets_in_git(target: Path) -> None:
    private = {*FILES, SIGNING_KEY} - {IGNORE, CHECK, TRUSTSTORE, TRUSTSTORE_12}
    paths = [target / name for name in private]
    git.refuse_tracked_secrets(target, paths)


def _validate_lifetime(client: BundleClient, days: int | None) -> None:
    if days and days > LONGEST_LEAF:
        raise BundleError(
            f"{client.principal}: a lifetime of {days} days exceeds the maximum of "
            f"{LONGEST_LEAF}: set a shorter one with `strongbox clients renew NAME --days DAYS`"
        )


@dataclass(frozen=True)
class _Credentials:
    """What was issued to a client.

    :param certificate: the client's, or the CA's if the client gets none.
    :param leaf: the key and certificate, if the key was generated here.
    :param chain: the certificate and its CA's, if the client keeps its own key.
    """

    certificate: x509.Certificate
    leaf: IssuedLeaf | None = None
    chain: Sequence[x509.Certificate] = ()


def _issue_credentials(
    client: BundleClient, issuer: ClientCertIssuer, spec: LeafSpec, ca_certificate: x509.Certificate
) -> _Credentials:
    if client.public_key:
        certificate = issuer.certify(spec, client.public_key)
        return _Credentials(certificate, chain=[certificate, ca_certificate])
    if client.gets_certificate:
        leaf = issuer.issue(spec)
        return _Credentials(leaf.certificate, leaf=leaf)
    return _Credentials(ca_certificate)


def _list_options_to_record(
    client: BundleClient, parent: Path, location: str, days: int | None
) -> RecordedBundleOptions:
    return RecordedBundleOptions(
        out=str(parent),
        location=location,
        days=days,
        compression=client.compression,
        mechanism=client.login.mechanism if isinstance(client.login, ScramLogin) else "",
        key=issued_client_certs.OWN_KEY if client.public_key else "",
        role=issued_client_certs.READER if client.is_reader else "",
    )


def read_bundle_mechanism(folder: Path) -> str:
    """Return the SASL mechanism of the bundle in a folder; empty if it cannot be read."""
    try:
        return parse_client_properties(read_file(folder / JAVA)).get("sasl.mechanism", "")
    except OSError, ValueError:
        return ""


def _read_store_password(folder: Path) -> str:
    """Return the password of the bundle in a folder; empty unless it has a generated one's form."""
    path = folder / PASSWORD
    if path.is_symlink() or not path.is_file():
        return ""
    found = re.fullmatch(rb"([\w-]{32})\s*", read_file(path))
    return found[1].decode() if found else ""


def _keep_edits_from_old_bundle(
    client: BundleClient, folder: Path, recorded: RecordedBundleOptions
) -> BundleClient:
    """Return the client with the compression and OIDC settings that its owner edited in the old
    bundle.
    """
    former = []
    for path in (folder / name for name in (JAVA, JAVA_12, SPRING, LIBRDKAFKA)):
        # Skip a file that no client could read: it cannot have been in use.
        with suppress(FileNotFoundError, ValueError):
            former.append(parse_client_properties(read_file(path)))
    chosen = [settings.get(COMPRESSION, "") for settings in former]
    compression = next(
        (value for value in chosen if value != recorded.compression), recorded.compression
    )
    login = client.login
    if isinstance(login, OAuthClientConfig):
        login = next(filter(None, map(login.with_credentials_from, former)), login)
        login = login.with_previous_subject_claim(
            next((settings for settings in former if not is_java_config(settings)), {})
        )
    return replace(client, compression=compression, login=login)


def write_prometheus_bundle(folder: Path, issuer: ClientCertIssuer) -> None:
    """Issue a client certificate for Prometheus, and write it and the trusted CAs into *folder*."""
    git.refuse_tracked_secrets(folder, [folder / IDENTITY])
    spec = certificate_profiles.prometheus(issuer.cas.cluster)
    trusted = issuer.trusted_certificates(spec.ca_name)
    leaf = issuer.issue(spec)

    def write() -> None:
        atomic_write.write_atomically(folder / IGNORE, b"*\n")
        atomic_write.write_atomically(
            folder / TRUSTED, pki_keystores.encode_pem_certificates(trusted)
        )
        atomic_write.write_atomically(folder / IDENTITY, pki_keystores.encode_pem_keystore(leaf))

    name = spec.common_name
    issuer.record_issuance_and_write_files(
        ClientIdentity(name, True, leaf.certificate, trusted, issued_client_certs.METRICS), write
    )


def render_bundle_files(
    client: BundleClient,
    leaf: IssuedLeaf | None,
    trusted: Sequence[x509.Certificate],
    place: str,
    bootstrap: Sequence[str],
    owner: str,
    chain: Sequence[x509.Certificate] = (),
    password: str = "",
) -> dict[str, bytes]:
    """Return the contents of a bundle's files by name, with *place* as the folder in
    their paths.

    :param chain: in place of *leaf*, the certificate for the client's own key, and its CA's.
    :param password: of the PKCS#12 stores; by default, a new one.
    """
    password = password or pki_keystores.generate_store_password()
    issued = [leaf.certificate] if leaf else chain
    until = f", until {issued[0].not_valid_after_utc:%Y-%m-%d}" if issued else ""
    common = _CommonProperties(
        title=f"{owner}{until}.",
        notes=_list_notes(client, place, has_chain=bool(chain)),
        servers=",".join(bootstrap),
        place=place,
        keystores=_select_keystore_names(client, leaf),
    )
    contents = {
        IGNORE: b"*\n",
        **_render_stores(leaf, chain, trusted, password),
        **_render_java_files(client, common, password),
        LIBRDKAFKA: _render_librdkafka_file(client, common),
        CHECK: bundle_program(Path(__file__).parent / "standalone/check_connection.py").encode(),
    }
    if not isinstance(client.login, OAuthClientConfig):
        return contents
    without_pkcs12 = {name: data for name, data in contents.items() if name not in _PKCS12_FILES}
    return without_pkcs12 | client.login.provider_ca_and_login_files()


@dataclass(frozen=True)
class _CommonProperties:
    """What all properties files of a bundle have in common.

    :param title: the end of the first comment.
    :param notes: the comments after it.
    :param keystores: the file names of the PEM and PKCS#12 keystores, if there are any.
    """

    title: str
    notes: Sequence[str]
    servers: str
    place: str
    keystores: Sequence[str]


def _select_keystore_names(client: BundleClient, leaf: IssuedLeaf | None) -> Sequence[str]:
    if client.has_own_key:
        return OWN, OWN_12
    return (KEYSTORE, KEYSTORE_12) if leaf else ()


def _list_notes(client: BundleClient, place: str, *, has_chain: bool) -> list[str]:
    notes = [f"# The paths must be absolute: change {place} in all of them when the folder moves."]
    if client.login:
        notes += client.login.notes
    if client.compression:
        notes.append(_COMPRESSED)
    if client.outside:
        notes.append(
            "# Put the application's key (PKCS#8, not encrypted), its certificate and any "
            f"intermediate CA certificates into {OWN}, as PEM."
        )
    elif has_chain:
        notes.append(f"# With the CSR's private key in the file KEY, run: {COMBINE_PEM}")
    return notes


def _render_stores(
    leaf: IssuedLeaf | None,
    chain: Sequence[x509.Certificate],
    trusted: Sequence[x509.Certificate],
    password: str,
) -> dict[str, bytes]:
    files = {}
    if leaf:
        files[KEYSTORE] = pki_keystores.encode_pem_keystore(leaf)
        files[KEYSTORE_12] = pki_keystores.encode_pkcs12_keystore(leaf, password)
    if chain:
        files[CERTIFICATE] = pki_keystores.encode_pem_certificates(chain)
    files[TRUSTSTORE] = pki_keystores.encode_pem_certificates(trusted)
    files[TRUSTSTORE_12] = pki_keystores.encode_pkcs12_truststore(trusted, password)
    files[PASSWORD] = password.encode()
    return files


def _render_java_files(
    client: BundleClient, common: _CommonProperties, password: str
) -> dict[str, bytes]:
    """Return the properties for PEM stores, for PKCS#12 stores, and for Spring Boot."""
    servers, place, keystores = common.servers, common.place, common.keystores
    # With -1, the kernel sizes the socket buffers, as it does for librdkafka by default.
    extra = {
        "send.buffer.bytes": "-1",
        "receive.buffer.bytes": "-1",
        **JAVA_WRITE_SETTINGS,
        COMPRESSION: client.compression,
    }
    if client.login:
        extra |= client.login.java_sasl_properties(client.name, place)
    pem_settings = _java_tls_settings(servers, place, keystores) | extra
    pkcs12_settings = _java_tls_settings(servers, place, keystores, password) | extra

    # The password is in the properties file itself: most clients that cannot read PEM stores cannot
    # resolve references to another file either.
    pkcs12_notes = [
        "# This file holds the password of the stores: keep it as private as the keystore."
    ]
    if client.has_own_key:
        pkcs12_notes.append(
            f"# Then: openssl pkcs12 -export -in {OWN} -out {OWN_12} -passout file:{PASSWORD}"
        )

    def list_comments(audience: str) -> list[str]:
        return [f"# {audience}: {common.title}", *common.notes]

    since = _find_oldest_java_client(client, has_keystore=bool(keystores))
    pem = list_comments(f"Java clients from Kafka {since} on")
    pkcs12 = list_comments("Java clients before that, with Java 8u301, 11.0.12 or any from 12 on")
    spring = list_comments(f"Spring Boot 3 or 4, by spring.config.import=file:{place}/{SPRING}")
    spring.append("# ${NAME:VALUE} is the application's own setting NAME, or else VALUE.")
    return {
        JAVA: render_java_properties(pem, pem_settings),
        JAVA_12: render_java_properties([*pkcs12, *pkcs12_notes], pkcs12_settings),
        SPRING: render_java_properties(spring, to_spring_properties(pem_settings)),
    }


def _find_oldest_java_client(client: BundleClient, *, has_keystore: bool) -> str:
    """Return the first Kafka release whose Java client can use the properties for PEM stores."""
    if isinstance(client.login, OAuthClientConfig):
        return "3.9"
    # Older Java clients require a password for a PEM key, and then reject an unencrypted key.
    return "3.3" if has_keystore else "2.7"


def _render_librdkafka_file(client: BundleClient, common: _CommonProperties) -> bytes:
    login, place = client.login, common.place
    since = "1.4 on" if client.is_reader else "1.1 on"
    if isinstance(login, OAuthClientConfig):
        since = f"{login.min_librdkafka_version} on"
    elif isinstance(login, ScramLogin):  # Kafka 4 refuses the SCRAM nonce of older ones
        since += ", with Kafka 4 brokers from 2.6.1 on"
    # librdkafka takes the certificate and the key from the same file.
    keystore = f"{place}/{common.keystores[0]}" if common.keystores else ""
    settings = {
        "bootstrap.servers": common.servers,
        "security.protocol": "ssl",
        "ssl.ca.location": f"{place}/{TRUSTSTORE}",
        "ssl.certificate.location": keystore,
        "ssl.key.location": keystore,
        "ssl.endpoint.identification.algorithm": "https",
        **(login.librdkafka_sasl_properties(client.name, place) if login else {}),
        **LIBRDKAFKA_WRITE_SETTINGS,
        **(READER_SETTINGS if client.is_reader else {}),
        COMPRESSION: client.compression,
    }
    title = f"# librdkafka from {since} (Python, Go, .NET, C): {common.title}"
    notes = [*common.notes, READER_NOTE] if client.is_reader else common.notes
    return _render_properties([title, *notes], settings)


def _render_properties(comments: Iterable[str], values: Mapping[str, str]) -> bytes:
    settings = (f"{key}={value}" for key, value in values.items() if value)
    return "".join(f"{line}\n" for line in (*comments, *settings)).encode()


def _java_tls_settings(
    servers: str, place: str, keys: Sequence[str], password: str = ""
) -> dict[str, str]:
    """Return a Java client's bootstrap and TLS properties.

    :param keys: the file names of the PEM and PKCS#12 keystores, if there are any.
    :param password: of the PKCS#12 stores; without one, the PEM stores are used.
    """
    store_type, truststore = ("PKCS12", TRUSTSTORE_12) if password else ("PEM", TRUSTSTORE)
    keystore_settings = {}
    if keys:
        keystore_settings = {
            "ssl.keystore.type": store_type,
            "ssl.keystore.location": f"{place}/{keys[bool(password)]}",
            "ssl.keystore.password": password,
            "ssl.key.password": password,
        }
    return {
        "bootstrap.servers": servers,
        "security.protocol": "SSL",
        **keystore_settings,
        "ssl.truststore.type": store_type,
        "ssl.truststore.location": f"{place}/{truststore}",
        "ssl.truststore.password": password,
        "ssl.endpoint.identification.algorithm": "https",
    }


def remove_compression_property(properties: bytes) -> bytes:
    """Remove compression.type from a properties file, as encrypted messages do not compress."""
    return re.sub(rb"(?m)^(# |spring\.kafka\.properties\[)?compression\.type.*\n", b"", properties)


def render_java_properties(comments: Iterable[str], values: Mapping[str, str]) -> bytes:
    # java.util.Properties reads Latin-1, takes '\' as an escape and drops leading blanks.
    escaped = {key: _escape_non_ascii(value.replace("\\", r"\\")) for key, value in values.items()}
    return _render_properties(map(_escape_non_ascii, comments), escaped)


def _escape_non_ascii(text: str) -> str:
    if text.isascii() and text.isprintable():
        return text
    units = text.encode("utf-16-be")
    codes = (int.from_bytes(units[at : at + 2]) for at in range(0, len(units), 2))
    return "".join(chr(code) if 32 <= code < 127 else f"\\u{code:04x}" for code in codes)


def resolve_bundle_install_path(folder: Path, location: str) -> str:
    """Return the validated absolute folder that the paths in a bundle's files refer to.

    :param location: the folder in which the bundle will be used; empty for *folder* itself.
    """
    location = location or str(folder.absolute())
    windows = PureWindowsPath(location)
    if windows.drive and windows.is_absolute():
        location = windows.as_posix()  # Windows accepts '/', which needs no escaping
    elif not location.startswith("/"):
        raise BundleError(
            f"location {location!r} is not an absolute path: give --location the folder's full "
            "path on the machine that uses it"
        )
    if any(ord(character) < 32 for character in location):
        raise BundleError(
            f"location {location!r} contains control characters: give --location or --out a path "
            "without them"
        )
    return location.rstrip("/") or "/"


def previous_bundle_install_path(
    location: str, options: RecordedBundleOptions, file: Path, place: re.Pattern[str]
) -> tuple[str, bool]:
    """Return the folder in which a renewed client bundle will be used, and whether that is a guess.

    "" stands for the folder that the bundle is written to. A path found only in the old bundle's
    files is a guess, because the bundle may have moved since.

    :param location: the folder given for this renewal, which takes precedence.
    :param file: a file of the old bundle, which the regex *place* searches for the folder. Earlier
        releases recorded it nowhere else.
    """
    if location or options.out or options.location:
        return location or options.location, False
    found = place.search(decode_text(read_file(file), "replace") if file.exists() else "")
    if not found or found[1] == str(file.parent.absolute()):
        return "", False
    return found[1], True


def guessed_install_path_warning(folder: Path) -> str:
    """Return the warning that a renewed bundle's install folder was guessed from the old bundle's
    files, and may be outdated.
    """
    context = shlex.quote(str(folder.absolute()))
    return (
        "that path comes from the previous bundle: if it is used here, run this again with "
        f"--location {context}"
    )


def _scratch_path(target: Path, what: str) -> Path:
    return target.with_name(f".{target.name}.{what}")


@contextmanager
def _lock_output_folder(parent: Path) -> Iterator[None]:
    try:
        parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise BundleError(
            f"{error.filename}: {error.strerror}: choose another folder with --out"
        ) from None
    with atomic_write.lock_folder(
        parent,
        BundleError(
            f"another `strongbox clients` is writing to {parent}: run this again when it has "
            "finished"
        ),
    ):
        yield


def _recover_interrupted_write(target: Path) -> None:
    """Clean up after a killed run: delete a partial new bundle, and restore the old one if it was
    moved.
    """
    new, old = _scratch_path(target, "new"), _scratch_path(target, "old")
    if new.exists():
        shutil.rmtree(new)
    if old.exists():
        if target.exists():
            shutil.rmtree(old)
        else:
            old.rename(target)


def _check_bundle_may_be_written(
    target: Path, renew: bool, known: bool, owner: str, kept: Sequence[str] = ()
) -> None:
    """Raise BundleError unless the folder *target* is absent, or holds this client's bundle and
    *renew* is set.

    :param known: a certificate was already issued to the client, so the error can suggest renewal.
    :param kept: the owner's files that the new bundle will have too.
    """
    if target.is_symlink() or (target.exists() and not target.is_dir()):
        raise BundleError(
            f"{target} exists and is not a folder: move it away, or choose another folder with "
            "--out"
        )
    if not target.exists():
        return
    names = {path.name for path in target.iterdir() if not _OF_FILE_MANAGERS.fullmatch(path.name)}
    allowed = _MAY_HOLD | {CERTIFICATE} if is_bundle_for_csr(target) else _MAY_HOLD
    foreign = sorted(names - allowed - {*kept})
    if foreign:
        raise BundleError(
            f"{target} contains files that are not part of a bundle ({', '.join(foreign[:3])}): "
            "move them away first"
        )
    properties = target / LIBRDKAFKA
    text = decode_text(read_file(properties), "replace") if properties.exists() else ""
    found = _OWNER.search(text)
    if found and found[0] != owner:
        exists = "" if renew else " already exists, and"
        raise BundleError(
            f"{target}{exists} is the bundle of {found[0]}: choose another folder with --out"
        )
    if not renew:
        replace_it = "`strongbox clients renew` replaces it, or --renew for a mirror"
        remedy = replace_it if known else "choose another folder with --out"
        raise BundleError(f"{target} already exists{_format_valid_until_suffix(target)}: {remedy}")


def _format_valid_until_suffix(target: Path) -> str:
    file = target / (CERTIFICATE if is_bundle_for_csr(target) else KEYSTORE)
    try:
        certificate = pki_keystores.parse_pem_certificates(read_file(file))[0]
    except OSError, StoreError:
        return ""
    return f", valid until {certificate.not_valid_after_utc:%Y-%m-%d}"


def _replace_folder_atomically(target: Path, contents: Mapping[str, bytes]) -> None:
    new, old = _scratch_path(target, "new"), _scratch_path(target, "old")
    try:
        new.mkdir(mode=0o700)
        new.chmod(0o700)
        for name, data in contents.items():
            atomic_write.write_atomically(new / name, data)
        if target.exists():
            target.rename(old)
        new.rename(target)
        atomic_write.sync_folder(target.parent)
    except BaseException:
        _recover_interrupted_write(target)
        raise
    shutil.rmtree(old, ignore_errors=True)
