"""The settings of a broker, and their validation across the cluster."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import Annotated, Any, ClassVar, Literal, Self, override

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    ValidationInfo,
    field_validator,
    model_validator,
)

from strongbox.engine.file_plan import TakeoverPhase
from strongbox.engine.settings import (
    HOSTNAME,
    WEAKER,
    Hostname,
    Names,
    Port,
    Settings,
    SettingsError,
    find_differing_settings,
    find_duplicate_values,
    raise_problems,
)
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.any_server_query import BROKER_PRINCIPAL
from strongbox.roles.kafka.cluster_to_join_settings import AdoptedCluster
from strongbox.roles.kafka.declared_classes import find_missing_classes
from strongbox.roles.kafka.oidc_settings import Domains, OidcProvider
from strongbox.roles.kafka.principal_mapping import Applications, ExternalApplication
from strongbox.roles.kafka.rack_settings import (
    report_brokers_without_rack,
    report_different_spellings,
    validate_rack_name,
)
from strongbox.roles.kafka.scram_user_settings import ScramUser, check_principal_names
from strongbox.roles.kafka.supported_releases import find_release_by_file_name
from strongbox.services import jvm_option_validation, kafka_config_validation
from strongbox.services.hybrid_key_exchange_lockouts import KeyExchange
from strongbox.services.java_service import KafkaNodeSettings
from strongbox.services.kafka_config_validation import NO_NEW_PROPERTIES, NewProperties
from strongbox.services.node_names import ADMIN_PRINCIPAL
from strongbox.system.archive_spec import Archive

PROTOCOLS = ("TLSv1.3", "TLSv1.2")

_LEAST_HEAP_MIB = 256
_NEW = "kafka_new_properties"
_MAX_FLUSH_INTERVAL_MS, _NO_INTERVAL = 600_000, 2**63 - 1
# Names of built-in listeners, and of a broker's other keystores.
_RESERVED = ("INTERNAL", "CLIENT", "CONTROLLER", "ZOOKEEPER", "PLAINTEXT")

# What strongbox sets or leaves at Kafka's default. kafka_config may repeat it.
_ENFORCED = {
    "allow.everyone.if.no.acl.found": False,
    "auto.create.topics.enable": False,
    "broker.id.generation.enable": False,
    "controlled.shutdown.enable": True,
    "controlled.shutdown.max.retries": 3,
    "controlled.shutdown.retry.backoff.ms": 5000,
    "inter.broker.listener.name": "INTERNAL",
    "process.roles": "broker",
    "remote.log.storage.system.enable": False,
    "security.inter.broker.protocol": "SSL",
    "ssl.endpoint.identification.algorithm": "https",
    "ssl.protocol": "TLSv1.3",
    "unclean.leader.election.enable": False,
    "zookeeper.set.acl": True,
    "zookeeper.ssl.client.enable": True,
}
# The properties that have the value of a setting, which kafka_config may repeat too.
_FOLLOWS = {
    "broker.id": "broker_id",
    "node.id": "broker_id",
    "default.replication.factor": "default_replication_factor",
    "offsets.topic.replication.factor": "default_replication_factor",
    "share.coordinator.state.topic.replication.factor": "default_replication_factor",
    "transaction.state.log.replication.factor": "default_replication_factor",
    "min.insync.replicas": "min_insync_replicas",
    "share.coordinator.state.topic.min.isr": "min_insync_replicas",
    "transaction.state.log.min.isr": "min_insync_replicas",
    "ssl.client.auth": "client_auth",
}
# Checked in this order.
_CONFIG_REFUSED = (
    (r"default\.replication\.factor", "set kafka_default_replication_factor"),
    (r"(offsets\.topic|(transaction|share)\..*state.*)\.replication\.factor",
     "it follows kafka_default_replication_factor"),
    (r"min\.insync\.replicas", "set kafka_min_insync_replicas"),
    (r"(transaction|share)\..*state.*\.min\.isr", "it follows kafka_min_insync_replicas"),
    (r"broker\.id.*|node\.id|reserved\.broker\.max\.id", "set kafka_broker_id"),
    (r"super\.users", "set kafka_super_users"),
    (r"(advertised\.)?listeners|listener\.security\.protocol\.map|inter\.broker\.listener\.name"
     r"|security\.inter\.broker\.protocol|control\.plane\.listener\.name|early\.start\.listeners",
     "declare listeners in kafka_listeners; all of them use TLS"),
    (r"(.*\.)?ssl\..*",
     "strongbox manages TLS: see kafka_client_auth and kafka_client_tls_protocols"),
    (rf"(?!{kafka_config_validation.LISTENER_LIMIT.pattern}$)listener\.name\..*",
     "set kafka_listeners"),
    (r"connections\.max\.reauth\.ms", "set kafka_reauth_s, in seconds"),
    (r"(?!sasl\.server\.max\.receive\.size$)(.*\.)?sasl\..*|security\..*|principal\.builder\.class",
     "strongbox manages authentication: set `auth` in kafka_listeners"),
    (r"authorizer\..*|allow\.everyone\.if\.no\.acl\.found|early\.start.*",
     "strongbox manages authorization, and denies by default: declare ACLs in access_acls"),
    (r"zookeeper\.(?!(session|connection)\.timeout|max\.in\.flight|sync\.time).*",
     "strongbox manages the connection to ZooKeeper"),
    (r"log\.dirs?|metadata\.log\.dir",
     "data is stored on the encrypted volumes: see common_base_dir and volumes_layout"),
    (r"password\.encoder\..*", "strongbox stores no passwords in dynamic configurations"),
    (r"delegation\.token\..*", "delegation tokens need a secret in the brokers' configuration"),
    (r"config\.providers.*", "config providers are not supported on brokers"),
    (r"remote\.log\..*", "tiered storage takes data off the encrypted volume, and Kafka 3.9.2 "
     "logs the passwords of its clients"),
    (r"process\.roles|controller\.(quorum\.(voters|bootstrap|auto)|listener).*",
     "node roles and the quorum follow from the inventory's groups"),
    (r"controlled\.shutdown\..*", "rolling restarts depend on the default controlled shutdown"),
    (r"unclean\.leader\.election\.enable",
     "an unclean leader election loses acknowledged records; set it per topic if you need it"),
    (r"auto\.create\.topics\.enable",
     "a misspelt topic would be created with default settings; declare topics in access_topics"),
)  # fmt: skip


def _validate_tls_protocols(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        if re.fullmatch(r"SSL.*|TLS|TLSv1(\.1)?", value):
            raise ValueError(
                f"{value} is refused: it has known vulnerabilities; use TLSv1.3, TLSv1.2"
            )
        if value not in PROTOCOLS:
            raise ValueError("must be TLSv1.3, or TLSv1.3 and TLSv1.2")
    if "TLSv1.3" not in values:
        raise ValueError(
            "must include TLSv1.3: list both versions if some clients support only TLSv1.2"
        )
    # The newest version first, whatever the declared order.
    return tuple(protocol for protocol in PROTOCOLS if protocol in values)


def validate_kafka_config(
    values: dict[str, str], new: NewProperties = NO_NEW_PROPERTIES
) -> dict[str, str]:
    """Validate the broker properties in kafka_config, and return them unchanged.

    :raises ValueError: with a line for each that strongbox manages, or that Kafka would reject.
    """
    raise_problems(_find_property_problem(name, value, new) for name, value in values.items())
    return values


def _find_property_problem(name: str, value: str, new: NewProperties) -> str:
    # No property that strongbox knows, and that is not reserved, holds a secret.
    return (
        kafka_config_validation.find_reserved_problem(name, _CONFIG_REFUSED)
        # The Kafka release is not known here: only the archive shows it.
        or new.find_problem("broker", name, value)
        or kafka_config_validation.find_text_problem(name, value)
    )


def _validate_super_users(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        if not re.fullmatch(r"[A-Za-z0-9._-]+@operators", value):
            raise ValueError(
                f"{value[:60]!r} is not NAME@operators: only the principals of operator "
                "certificates can be super users, such as alice@operators"
            )
    return values


def _list_crl_files(value: object) -> object:
    if "://" in str(value):
        raise ValueError("must name files, as nothing is fetched: download the CRL with a timer")
    return (value,) if isinstance(value, str) else value


def _list_crl_urls(value: object) -> object:
    return (value,) if isinstance(value, str) else value


def _reject_sasl_plain(value: object) -> object:
    if "plain" in str(value).lower():
        raise ValueError(
            "SASL/PLAIN is refused: clients would send their passwords to the broker, which stores "
            "them in clear text; use 'scram'"
        )
    return value


def _normalise_address(text: str) -> str:
    """Return an address with its name as in a certificate: in lower case, without a final dot."""
    return re.sub(r"(?<=[\w}])\.(?=:|\Z)", "", text.lower())


def _resolve_client_advertised(value: object, info: ValidationInfo) -> object:
    """Replace ``{id}`` in the name or the port that CLIENT advertises."""
    if not isinstance(value, str):
        return value
    text = _normalise_address(value).replace("{id}", str(info.data.get("broker_id", 1)))
    if info.field_name == "client_advertised_port":
        return int(text) if "{id}" in value and text.isdecimal() else value
    if re.fullmatch(r"[^:]+:\d+", text):
        raise ValueError("takes a name alone: put the port into kafka_client_advertised_port")
    return text


def _validate_advertised_address(given: str) -> str:
    value = _normalise_address(given)
    name, colon, port = value.replace("{id}", "1").partition(":")
    if value and not (
        HOSTNAME.fullmatch(name)
        and (not colon or (re.fullmatch(r"\d{1,7}", port) and 0 < int(port) < 65536))
    ):
        raise ValueError(
            f"{given[:80]!r} is not NAME or NAME:PORT, in which {{id}} stands for kafka_broker_id, "
            "such as kafka{id}.partners.example:443. NAME is a DNS name of letters, digits, '-' "
            "and '.', or an IPv4 address"
        )
    return value


class ListenerSettings(Settings):
    """The settings of an additional client listener in kafka_listeners."""

    port: Port = Field(description="Port of the listener on every broker.")
    auth: Annotated[
        Literal["certificate", "scram", "certificate+scram", "oidc"],
        BeforeValidator(_reject_sasl_plain),
    ] = Field(
        default="certificate",
        description="Authentication: a client certificate (mTLS), a SASL/SCRAM password, both, or "
        "an OIDC token (SASL/OAUTHBEARER).",
    )
    key_exchange: KeyExchange = Field(
        default="any",
        description="`hybrid` accepts only TLS 1.3 with hybrid ML-KEM groups. See `strongbox help "
        "key-exchange`.",
    )
    advertised: Annotated[str, AfterValidator(_validate_advertised_address)] = Field(
        default="",
        description="Advertised address behind a load balancer or NAT, as NAME or NAME:PORT. "
        "`{id}` is replaced by kafka_broker_id; each broker needs its own address.",
    )
    names: tuple[Hostname, ...] = Field(
        default=(), strict=False, description="Additional SANs for the listener's certificate."
    )
    issuers: str = Field(
        default="",
        json_schema_extra=WEAKER,
        description="Weaker: the listener trusts client certificates from the external CAs in "
        "this file, so anyone who can sign with these CAs can impersonate each of its "
        "applications.",
    )
    crl: Annotated[tuple[str, ...], BeforeValidator(_list_crl_files)] = Field(
        default=(),
        strict=False,
        description="Files on this machine with a CRL of each CA in `issuers`, in DER or PEM, and "
        "its delta CRL if it has one. `strongbox run site` and `strongbox run rotate-certs` "
        "verify them, and copy their serials to the brokers. Only an explicit `[]` removes them "
        "there.",
    )
    complete_crl_urls: Annotated[tuple[str, ...], BeforeValidator(_list_crl_urls)] = Field(
        default=(),
        strict=False,
        description="The distribution points whose CRLs cover all clients of their CA, as "
        "step-ca's does. A CRL that names any other may be a partition, and is refused. Nothing is "
        "fetched from these URLs.",
    )
    provider: OidcProvider | None = Field(
        default=None, description="The OIDC identity provider. Required if `auth` is `oidc`."
    )
    people: Domains = Field(
        default=(),
        strict=False,
        description="E-mail domains of the users who may log in through the identity provider. A "
        "user's principal is the e-mail address in lower case.",
    )
    applications: Applications = Field(
        default={},
        strict=False,
        description="Principal mapping for `issuers` or `provider`: each principal with its "
        "certificate subject (DN) or its token claim value, or with a dictionary of the keys "
        "below.",
    )

    @model_validator(mode="before")
    @classmethod
    def _expand_oidc_shorthand(cls, data: Any) -> Any:
        """Expand the shorthand ``name: claim value`` in an OIDC listener's ``applications`` to
        ``name: {"value": claim value}``.
        """
        if not isinstance(data, dict) or data.get("auth") != "oidc":
            return data
        names = data.get("applications")
        if not isinstance(names, dict):
            return data
        values = {
            name: value if isinstance(value, dict) else {"value": value}
            for name, value in names.items()
        }
        return data | {"applications": values}

    @model_validator(mode="after")
    def _check_oidc_settings(self) -> Self:
        if (self.auth == "oidc") != (self.provider is not None):
            raise ValueError("auth 'oidc' and 'provider' require each other: set both or neither")
        if self.people and not (self.provider and self.provider.person_client):
            raise ValueError(
                "'people' requires OIDC login: set 'auth' to 'oidc', and set 'person_client' in "
                "'provider'"
            )
        if both := sorted({*self.people} & self.applications.keys()):
            raise ValueError(
                f"{both[0]} is a domain in 'people' and also a name in 'applications': rename the "
                "application"
            )
        for name, application in self.applications.items():
            if bool(application.value) != (self.auth == "oidc") or bool(
                application.subject
            ) == bool(application.value):
                what = "its token's claim" if self.auth == "oidc" else "its certificate's subject"
                key = "value" if self.auth == "oidc" else "subject"
                raise ValueError(
                    f"applications: {name} needs {what}, and nothing else: set only '{key}' for it"
                )
        return self

    @model_validator(mode="after")
    def _check_principal_mapping(self) -> Self:
        if self.applications and not (self.issuers or self.provider):
            raise ValueError(
                "'applications' maps certificates from an external CA to principals: set 'issuers' "
                "to the file with that CA's certificates"
            )
        if self.crl and not self.issuers:
            raise ValueError(
                "'crl' is for certificates from an external CA: set 'issuers' too. Revoke the "
                "cluster's own with `strongbox revoke NAME --serial HEX`"
            )
        if self.complete_crl_urls and "crl" not in self.model_fields_set:
            raise ValueError(
                "'complete_crl_urls' fetches nothing: name the CRL's file in 'crl' too"
            )
        if self.issuers and self.auth != "certificate":
            raise ValueError(
                "'issuers' requires auth 'certificate': set 'auth' to that, or remove 'issuers'"
            )
        check_principal_names(self.applications, "applications")
        owners: dict[str, str] = {}
        for name, application in self.applications.items():
            for subject in application.subjects_or_token_claims:
                if (owner := owners.setdefault(subject, name)) != name:
                    what = "the subject " if application.subject else ""
                    raise ValueError(
                        f"{owner} and {name} both have {what}{subject}, which can map to only one "
                        "principal: remove it from one of them"
                    )
        return self


@dataclass(frozen=True)
class ClientListener:
    """A client listener, with its settings resolved for one broker.

    :param certificate: whether clients must present a certificate (mTLS).
    :param login: whether clients log in with a SCRAM password.
    :param advertised_name: the host name that clients use; empty for the broker's own.
    :param names: additional SANs for the listener's certificate.
    :param issuers: the file of external CAs that it trusts in place of the cluster's own.
    :param provider: the OIDC provider whose tokens it accepts, in place of certificates and
        passwords.
    :param people: the e-mail domains of users who may log in with these tokens.
    :param applications: the principals for these external certificates or tokens.
    :param hybrid: it accepts only hybrid key exchange.
    """

    name: str
    port: int
    certificate: bool
    login: bool
    advertised_name: str
    advertised_port: int
    names: tuple[str, ...] = ()
    issuers: str = ""
    provider: OidcProvider | None = None
    people: tuple[str, ...] = ()
    applications: Mapping[str, ExternalApplication] = field(default_factory=dict)
    hybrid: bool = False

    @property
    def keystore_name(self) -> str:
        """The name of the listener's keystore and truststore.

        The name changes when the listener begins to trust external CAs, so that no broker ever
        combines those CAs with its previous principal mapping rules.
        """
        return f"{self.name.lower()}{'-outside' if self.issuers else ''}"

    def advertised_address(self, hostname: str) -> str:
        """Return the ``host:port`` that the listener advertises to clients."""
        return f"{self.advertised_name or hostname}:{self.advertised_port}"


class KafkaSettings(KafkaNodeSettings):
    prefix: ClassVar[str] = "kafka"
    unit: ClassVar[str] = "kafka"

    broker_id: Annotated[int, Field(ge=0, le=2**31 - 1)] = Field(
        description="ID of this broker, unique in the cluster. It is stored with the data and "
        "cannot be changed later."
    )
    internal_port: Port = Field(
        default=9093,
        description="Port of the INTERNAL listener, for brokers and operators; mTLS 1.3.",
    )
    client_port: Port = Field(
        default=9094, description="Port of the CLIENT listener, for applications; TLS."
    )
    client_auth: Literal["required", "none"] = Field(
        default="required",
        json_schema_extra=WEAKER,
        description="Whether the CLIENT listener requires a client certificate (mTLS). `none` is "
        "weaker: connections are encrypted but not authenticated, and every client is the "
        "principal ANONYMOUS.",
    )
    client_advertised_name: Annotated[
        Hostname | None, BeforeValidator(_resolve_client_advertised)
    ] = Field(
        default=None,
        description="Host name that the CLIENT listener advertises, if it is not common_hostname. "
        "`{id}` is replaced by kafka_broker_id. It is added to the listener's certificate as a "
        "SAN.",
    )
    client_advertised_port: Annotated[Port | None, BeforeValidator(_resolve_client_advertised)] = (
        Field(
            default=None,
            description="Port that the CLIENT listener advertises, if it is not kafka_client_port. "
            'In a string such as `"900{id}"`, `{id}` is replaced by kafka_broker_id.',
        )
    )
    client_tls_protocols: Annotated[tuple[str, ...], AfterValidator(_validate_tls_protocols)] = (
        Field(
            default=PROTOCOLS,
            strict=False,
            description="TLS versions of the client listeners. All other connections use TLS 1.3.",
        )
    )
    client_key_exchange: KeyExchange = Field(
        default="any",
        description="Key exchange of the CLIENT listener: `hybrid` accepts only TLS 1.3 with "
        "hybrid ML-KEM groups. See `strongbox help key-exchange`.",
    )
    internal_key_exchange: KeyExchange = Field(
        default="any",
        description="Key exchange of the INTERNAL listener: `hybrid` accepts only hybrid ML-KEM "
        "groups, and requires KRaft. See `strongbox help key-exchange`.",
    )
    listeners: dict[str, ListenerSettings] = Field(
        default={},
        strict=False,
        description='Additional client listeners by name, such as `{"PARTNERS": {"port": 9095, '
        '"advertised": "kafka{id}.partners.example:443"}}`. See `strongbox help authentication`.',
    )
    users: dict[str, ScramUser] = Field(
        default={},
        strict=False,
        description="SASL/SCRAM users by name, each with the source of its password on the "
        'operator\'s machine, such as `{"billing": {"sha512_file": "secrets/billing"}}`. See '
        "`strongbox help authentication`.",
    )
    reauth_s: Annotated[int, Field(ge=10, le=86_400)] = Field(
        default=3600,
        description="Seconds after which a SCRAM or OIDC client must authenticate again "
        "(connections.max.reauth.ms). A removed user can stay connected for this long.",
    )
    super_users: Annotated[tuple[str, ...], AfterValidator(_validate_super_users)] = Field(
        default=(),
        strict=False,
        description=f"Super users in addition to the brokers and {ADMIN_PRINCIPAL}. They bypass "
        "ACLs. Write NAME@operators for the operator certificate NAME.",
    )
    heap: Annotated[
        str, AfterValidator(jvm_option_validation.make_heap_validator(_LEAST_HEAP_MIB))
    ] = Field(default="1g", description="JVM heap size, such as 1g or 6g.")
    join_tls_records: bool = Field(
        default=True,
        description="Send fetched data to authenticated consumers and replicas with several TLS "
        "records per system call. This saves CPU time, and takes 33 KiB of heap for each such "
        "connection, up to about 3% of kafka_heap.",
    )
    default_replication_factor: Annotated[int, Field(ge=1, le=100)] = Field(
        default=3, description="Replication factor of new topics and of Kafka's internal topics."
    )
    min_insync_replicas: Annotated[int, Field(ge=1, le=100)] = Field(
        default=2,
        description="min.insync.replicas: the replicas that must have a record before acks=all is "
        "acknowledged. It must be less than kafka_default_replication_factor, or every restart of "
        "a broker would block writes. A cluster of one broker has 1 for both.",
    )
    allow_acks_from_one_replica: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: permits kafka_min_insync_replicas = 1, so a record may be "
        "acknowledged while only one broker has it.",
    )
    allow_acks_from_memory: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: a record is acknowledged before it is on disk, so one power cut can "
        "lose it. See `strongbox help outages`.",
    )
    allow_unsafe_restart: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: a rolling restart continues even if it takes partitions below "
        "min.insync.replicas or offline. For one run: --data kafka_allow_unsafe_restart=True.",
    )
    restart_batch: Annotated[int, Field(ge=1)] = Field(
        default=1,
        description="Maximum number of brokers that restart, or are patched, at the same time. A "
        "batch never holds two replicas of a partition, nor more than half of the brokers. See "
        "`strongbox help restarts`.",
    )
    rack: Annotated[str, AfterValidator(validate_rack_name)] = Field(
        default="",
        description="Rack or availability zone of this broker (broker.rack). Set it on all brokers "
        "or on none. A broker.rack in kafka_config overrides it. See `strongbox help scaling`.",
    )
    start_timeout_s: Annotated[int, Field(ge=10, le=86_400)] = Field(
        default=300,
        description="Seconds that a starting broker may go without progress in log recovery or "
        "replication. It is six times as long while the process is still busy.",
    )
    new_properties: Names = Field(
        default=(),
        description="Names in kafka_config that a Kafka release has added and strongbox does not "
        "know yet. The installed Kafka validates them before any restart, and controllers get "
        "them too. See `strongbox help upgrade-kafka`.",
    )
    config: Annotated[
        dict[str, str], BeforeValidator(kafka_config_validation.stringify_config_values)
    ] = Field(
        default={},
        description="Additional broker properties (server.properties) by their Kafka names, such "
        'as `{"log.retention.hours": 72}`. Unknown properties, '
        "invalid values, and other values than strongbox enforces are refused. Controllers get "
        "those that concern them, and then restart too.",
    )

    joins: AdoptedCluster | None = Field(
        default=None,
        description="An existing cluster that these brokers join in order to take it over, as "
        "`strongbox adopt` prints it. Until `strongbox run adopt` closes them, the brokers also "
        "open that cluster's plaintext ports, on which anyone may do anything. See `strongbox "
        "help adopt`.",
    )

    @field_validator("config")
    @classmethod
    def _validate_config(cls, values: dict[str, str], info: ValidationInfo) -> dict[str, str]:
        """Return kafka_config without the properties that only repeat what strongbox sets."""
        earlier = info.data  # lacks the settings that are invalid
        enforced = _ENFORCED | {name: earlier.get(key) for name, key in _FOLLOWS.items()}
        enforced["connections.max.reauth.ms"] = earlier.get("reauth_s", 0) * 1000
        protocols = earlier.get("client_tls_protocols", ())
        if {*values.get("ssl.enabled.protocols", "").replace(" ", "").split(",")} == {*protocols}:
            enforced["ssl.enabled.protocols"] = values["ssl.enabled.protocols"]
        values = kafka_config_validation.drop_enforced(values, enforced)
        return validate_kafka_config(values, NewProperties.load(info.context, _NEW))

    @classmethod
    @override
    def _advise_on_property(cls, key: str) -> str:
        name = key.removeprefix("kafka_")
        advice = kafka_config_validation._advise_on_property_as_setting(
            "broker", name, "kafka_config"
        )
        if advice or name == key:
            return advice
        return kafka_config_validation._find_reason(name.replace("_", "."), _CONFIG_REFUSED)

    @classmethod
    @override
    def load(cls, data: Mapping[str, Any], host: str = "") -> Self:
        """Build the settings. An error also lists the properties and classes that Kafka lacks.

        Those are otherwise reported once the archive has been read, which would take another run.
        """
        try:
            return super().load(data, host)
        except SettingsError as error:
            archive = Archive(str(data.get("kafka_archive")), "")
            release = find_release_by_file_name(archive.source)
            config = kafka_config_validation.stringify_config_values(data.get("kafka_config"))
            if release is None or not isinstance(config, dict):
                raise
            new = NewProperties.load(data, _NEW)
            rest = {
                name: value
                for name, value in config.items()
                if isinstance(name, str)
                and isinstance(value, str)
                and not _find_property_problem(name, value, new)
            }
            prefix = (f"{host}: " if host else "") + "kafka_config: "
            more = release.config_problems(rest, new=new) + find_missing_classes(rest, archive)
            raise SettingsError(
                "\n".join([str(error), *(prefix + problem for problem in more)])
            ) from None

    @model_validator(mode="after")
    def _validate_consistency(self) -> Self:
        """Validate the settings against each other: ports, listeners, kafka_joins, users,
        replication.
        """
        ports = self._validate_listeners()
        if self.joins:
            self._validate_joins(self.joins, ports)
        self._validate_listener_limits(ports)
        check_principal_names(self.users)
        if self.users and not self.scram_listeners:
            raise ValueError(
                "kafka_users: no listener accepts SCRAM logins: declare a listener with auth "
                "'scram' or 'certificate+scram' in kafka_listeners"
            )
        # Whether one replica is all that the cluster can have, only `problems` knows.
        if (self.default_replication_factor, self.min_insync_replicas) != (1, 1):
            raise_problems([self.find_replication_problem()])
        return self

    def find_endless_flush_intervals(self) -> list[str]:
        """Return a message for each interval with which Kafka would flush rarely or never.

        strongbox's periodic flush leaves out each log that has an interval, of its topic or of its
        broker. Kafka's scheduler flushes those, and runs only once if its period is not positive.
        """
        minimums = {"log.flush.scheduler.interval.ms": 1}
        if self.allow_acks_from_memory:
            minimums["log.initial.task.delay.ms"] = 0
            if int(self.config.get("log.flush.interval.ms", _NO_INTERVAL)) != _NO_INTERVAL:
                minimums["log.flush.interval.ms"] = 0
        return [
            f"kafka_config: with {name} = {self.config[name]}, Kafka's periodic flush would run "
            f"rarely or never: remove it, or set {least} to {_MAX_FLUSH_INTERVAL_MS}"
            for name, least in minimums.items()
            if not least <= int(self.config.get(name, least)) <= _MAX_FLUSH_INTERVAL_MS
        ]

    def _validate_listeners(self) -> dict[int, str]:
        """Validate the listeners' names and ports, and return the names by port."""
        if self.internal_port == self.client_port:
            raise ValueError(
                "kafka_internal_port and kafka_client_port must differ: give each listener its "
                "own port"
            )
        ports = {self.internal_port: "INTERNAL", self.client_port: "CLIENT"}
        for name, item in self.listeners.items():
            if not re.fullmatch(r"[A-Z][A-Z0-9]{0,30}", name) or name in _RESERVED:
                raise ValueError(
                    f"kafka_listeners: {name[:40]!r} cannot be a listener's name: use up to 31 "
                    "capital letters and digits, such as PARTNERS, and none of "
                    f"{', '.join(_RESERVED)}"
                )
            if item.port in ports:
                raise ValueError(
                    f"kafka_listeners: {name} has port {item.port}, which {ports[item.port]} "
                    "already uses: choose another port"
                )
            ports[item.port] = name
            port = self._resolve_listener(name).advertised_port
            if port > 65535:
                raise ValueError(
                    f"kafka_listeners: {name} is advertised with port {port}, which exceeds 65535: "
                    "use a lower port in 'advertised', where {id} stands for kafka_broker_id"
                )
        return ports

    def _validate_joins(self, joins: AdoptedCluster, ports: Mapping[int, str]) -> None:
        """Validate that these brokers can run beside those of the cluster that they join."""
        for name, number in joins.listeners.items():
            if number in ports:
                raise ValueError(
                    f"kafka_joins: {name} has port {number}, which the new brokers use for "
                    f"{ports[number]}: give {ports[number]} another port (kafka_internal_port, "
                    "kafka_client_port or kafka_listeners)"
                )
            if name in ports.values():
                raise ValueError(
                    f"kafka_joins: {name} is also the name of a listener of the new brokers: "
                    "rename it in kafka_listeners or, if it is INTERNAL or CLIENT, on the old "
                    "brokers and in kafka_joins"
                )
        if self.client_auth == "none":
            raise ValueError(
                "kafka_client_auth = 'none' cannot be combined with kafka_joins, as the principal "
                "ANONYMOUS may do everything until the old brokers are gone: use 'required'"
            )
        if self.broker_id in joins.used_node_ids:
            raise ValueError(
                f"kafka_broker_id is {self.broker_id}, which is already a node ID in the old "
                "cluster (kafka_joins): choose another, such as "
                f"{max(joins.used_node_ids) // 100 * 100 + 101}"
            )

    def _validate_listener_limits(self, ports: Mapping[int, str]) -> None:
        """Validate that each limit for one listener in kafka_config names a declared one."""
        listeners = {name.lower() for name in ports.values()}
        for found in map(kafka_config_validation.LISTENER_LIMIT.fullmatch, self.config):
            if found and found[1] not in listeners:
                raise ValueError(
                    f"kafka_config: {found[0]} names no listener: use one of "
                    f"{', '.join(sorted(listeners))}"
                )

    def find_replication_problem(self) -> str:
        """Return why the replication settings do not suit a cluster of several brokers, or ""."""
        factor, min_isr = self.default_replication_factor, self.min_insync_replicas
        if min_isr >= factor and not self.allow_unsafe_restart:
            return (
                f"kafka_min_insync_replicas ({min_isr}) must be less than "
                f"kafka_default_replication_factor ({factor}): otherwise no broker could ever "
                "restart without refusing writes. Lower the first or raise the second; a new "
                "cluster of one broker needs 1 for both, and shrinking to one broker is not "
                "supported"
            )
        if min_isr == 1 and not self.allow_acks_from_one_replica:
            return (
                "kafka_min_insync_replicas = 1 is refused: acknowledged records could be lost with "
                "one broker; use 2, or set kafka_allow_acks_from_one_replica = True"
            )
        return ""

    @property
    def is_internal_listener_hybrid_kex(self) -> bool:
        return self.internal_key_exchange == "hybrid"

    def tls_protocols(self, entrance: ClientListener) -> tuple[str, ...]:
        """Return a client listener's TLS versions. TLS 1.2 has no hybrid key exchange."""
        return ("TLSv1.3",) if entrance.hybrid else self.client_tls_protocols

    @property
    def extra_properties(self) -> dict[str, str]:
        """The properties from kafka_config, plus broker.rack from kafka_rack.

        server.properties comes out the same whichever of the two settings declares the rack.
        """
        return ({"broker.rack": self.rack} if self.rack else {}) | self.config

    @property
    def new_config(self) -> dict[str, str]:
        """The part of kafka_config that kafka_new_properties names."""
        return {
            name: value
            for name, value in sorted(self.config.items())
            if name in self.new_properties
        }

    @property
    def broker_rack(self) -> str:
        """The effective rack, from kafka_config or kafka_rack; empty if there is none."""
        return self.extra_properties.get("broker.rack", "")

    @property
    def effective_min_isr(self) -> int:
        """The brokers' min.insync.replicas: the adopted cluster's value while its brokers
        remain.
        """
        source = self.joins if self.joins and self.has_adopted_cluster_brokers else self
        return source.min_insync_replicas

    @property
    def has_adopted_cluster_brokers(self) -> bool:
        """Whether brokers of an adopted cluster (kafka_joins) are still members."""
        return self.joins is not None and self.joins.takeover_phase < TakeoverPhase.ALONE

    @property
    def is_metadata_exposed(self) -> bool:
        """Whether the metadata, which includes SCRAM credentials, can cross a plaintext port.

        In a takeover it can until those ports close or, with ZooKeeper, until no node uses that.
        """
        return bool(self.plaintext_listener_ports or (self.joins and self.joins.zookeeper))

    @property
    def plaintext_listener_ports(self) -> Mapping[str, int]:
        """The ports of the adopted cluster's plaintext listeners by name, while they are open."""
        return (
            self.joins.listeners
            if self.joins and self.joins.takeover_phase < TakeoverPhase.CLOSED
            else {}
        )

    @property
    def inter_broker_listener_name(self) -> str:
        """The name of the inter-broker listener."""
        return (
            next(iter(self.plaintext_listener_ports))
            if self.has_adopted_cluster_brokers
            else "INTERNAL"
        )

    @property
    def inter_broker_port(self) -> int:
        """The port on which strongbox queries this broker: that of the inter-broker listener.

        While an existing cluster is being adopted, this may be its plaintext port: its brokers have
        no INTERNAL listener, so their partitions would look offline there.
        """
        return self.plaintext_listener_ports.get(
            self.inter_broker_listener_name, self.internal_port
        )

    @property
    def client_listeners(self) -> tuple[ClientListener, ...]:
        """All client listeners, CLIENT first."""
        client = ClientListener(
            "CLIENT",
            self.client_port,
            self.client_auth == "required",
            False,
            self.client_advertised_name or "",
            self.client_advertised_port or self.client_port,
            hybrid=self.client_key_exchange == "hybrid",
        )
        return client, *(self._resolve_listener(name) for name in sorted(self.listeners))

    @property
    def scram_listeners(self) -> tuple[ClientListener, ...]:
        """The client listeners that accept SCRAM logins."""
        return tuple(item for item in self.client_listeners if item.login)

    @property
    def external_apps_by_listener(self) -> dict[str, Mapping[str, ExternalApplication]]:
        """The applications that use an external CA's certificates or OIDC tokens, by listener."""
        listed = (item for item in self.client_listeners if item.issuers or item.provider)
        return {item.name: item.applications for item in listed}

    @property
    def oidc_email_domains_by_listener(self) -> dict[str, tuple[str, ...]]:
        """The e-mail domains of the users who may log in through OIDC, by listener."""
        return {item.name: item.people for item in self.client_listeners if item.people}

    @property
    def all_oidc_email_domains(self) -> frozenset[str]:
        """The e-mail domains of the OIDC users of all listeners."""
        return frozenset(chain(*self.oidc_email_domains_by_listener.values()))

    @property
    def oidc_proof_problems(self) -> list[str]:
        """An error for each OIDC listener on which a user could pass as an application.

        They are no validation errors, as unlocking and renewal must go on.
        """
        return [
            f"kafka_listeners: {name}: a user who logs in through the OIDC client of "
            f"{abbreviate(sorted(item.applications))} would get that application's ACLs: set "
            "'application_proof' in 'provider' to the value under 'Settings for each provider' in "
            "`strongbox help oidc`"
            for name, item in self.listeners.items()
            if item.provider and item.applications and not item.provider.has_application_proof
        ]

    @property
    def shared_listener_settings(self) -> frozenset[tuple[object, ...]]:
        """The parts of kafka_listeners that must be equal on all brokers, in a comparable form."""
        return frozenset(
            (
                name,
                item.port,
                item.auth,
                item.key_exchange,
                item.issuers,
                item.crl,
                item.complete_crl_urls,
                item.provider,
                item.people,
                frozenset(item.applications.items()),
            )
            for name, item in self.listeners.items()
        )

    def _resolve_listener(self, name: str) -> ClientListener:
        item = self.listeners[name]
        host, _, port = item.advertised.replace("{id}", str(self.broker_id)).partition(":")
        ways = item.auth.split("+")
        return ClientListener(
            name=name,
            port=item.port,
            certificate="certificate" in ways,
            login="scram" in ways,
            advertised_name=host,
            advertised_port=int(port or item.port),
            names=item.names,
            issuers=item.issuers,
            provider=item.provider,
            people=item.people,
            applications=item.applications,
            hybrid=item.key_exchange == "hybrid",
        )

    @property
    def super_user_principals(self) -> list[str]:
        """Principals of all super users, brokers first, as in ``super.users``."""
        return [f"User:{name}" for name in self.super_user_names]

    @property
    def super_user_names(self) -> list[str]:
        return list(dict.fromkeys((BROKER_PRINCIPAL, ADMIN_PRINCIPAL, *self.super_users)))


def _find_duplicate_addresses(hosts: Mapping[str, KafkaSettings]) -> list[str]:
    """Return one message per advertised address that two listeners share.

    Clients must reach each broker individually, and a broker refuses to start with another's
    address.
    """
    owner: dict[tuple[str, int], str] = {}
    messages = []
    for host, settings in hosts.items():
        for listener in settings.client_listeners:
            address, label = (
                (listener.advertised_name, listener.advertised_port),
                f"{host} ({listener.name})",
            )
            if listener.advertised_name and (first := owner.setdefault(address, label)) != label:
                messages.append(
                    f"{first} and {label} are both advertised as {':'.join(map(str, address))}: "
                    "clients must reach each broker individually, so give each its own name or "
                    "port, for example with {id}"
                )
    return messages


# Brokers that disagree on one of these would treat the same topic or the same user differently.
_CLUSTER_WIDE = (
    "internal_port",
    "client_auth",
    "client_tls_protocols",
    "client_key_exchange",
    "internal_key_exchange",
    "reauth_s",
    "users",
    "super_users",
    "default_replication_factor",
    "min_insync_replicas",
    "joins",
    "restart_batch",
)


def problems(hosts: Mapping[str, KafkaSettings]) -> list[str]:
    """Return one message per conflict between the brokers' settings."""
    messages = find_duplicate_values(hosts, "broker_id")
    messages += [
        f"kafka_{field} differs between {who}: set it once for the group brokers"
        for field, who in find_differing_settings(hosts, _CLUSTER_WIDE).items()
    ]
    messages += [
        f"kafka_listeners differs between {who}: only 'advertised' and 'names' may differ between "
        "brokers"
        for who in find_differing_settings(hosts, ["shared_listener_settings"]).values()
    ]
    messages += _find_duplicate_addresses(hosts)
    racks = {name: item.broker_rack for name, item in hosts.items()}
    if any(item.rack for item in hosts.values()):
        messages += report_brokers_without_rack(racks)
    messages += [f"kafka_rack: {it}" for it in report_different_spellings(racks.values())]
    factor = max((item.default_replication_factor for item in hosts.values()), default=0)
    old_broker_count = max(
        (len(item.joins.brokers) for item in hosts.values() if item.joins), default=0
    )
    if len(hosts) + old_broker_count > 1:
        messages += [
            f"{name}: {problem}"
            for name, item in hosts.items()
            if (problem := item.find_replication_problem())
        ]
    if hosts and factor > len(hosts) + old_broker_count:
        messages.append(
            f"kafka_default_replication_factor is {factor}, but there are only {len(hosts)} "
            "brokers, so Kafka's internal topics could not be created: add brokers, or lower it"
            + (
                " for a new cluster, as shrinking to one broker is not supported"
                if len(hosts) == 1
                else ""
            )
        )
    return messages
