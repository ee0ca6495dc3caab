"""Renders a broker's configuration files, systemd unit and `kafka-cli` script. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.protocol.any_server_query import BROKER_PRINCIPAL
from strongbox.roles.clients.application_token_rules import render_listener_token_rules
from strongbox.roles.kafka import principal_mapping
from strongbox.roles.kafka.cli_secret_arguments import SECRET_ARGUMENT
from strongbox.roles.kafka.cli_tool_list import explain_missing_tools
from strongbox.roles.kafka.layout import CLI, BrokerHost, broker_directories
from strongbox.roles.kafka.oidc_settings import MECHANISM
from strongbox.roles.kafka.scram_user_settings import MECHANISMS
from strongbox.roles.kafka.settings import ClientListener
from strongbox.services.broker_controller_common import (
    PROVIDER,
    TLS13,
    password_reference,
    principal_mapping_rule,
)
from strongbox.services.java_service import ServiceFileRenderer, load_role_templates, store_type
from strongbox.services.node_names import CONTROLLER_PRINCIPAL
from strongbox.system.distros import Distro

_SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
# Forward secrecy and authenticated encryption only. ChaCha20 is ten times slower on Java 17.
_TLS12 = tuple(
    f"TLS_ECDHE_{key}_WITH_AES_{suite}"
    for suite in ("256_GCM_SHA384", "128_GCM_SHA256")
    for key in ("ECDSA", "RSA")
)


def render_broker_files(host: BrokerHost) -> list[ManagedDirectory | ManagedFile]:
    """Return a broker's directories and files, in the order in which they must be written."""
    rendered = _make_template_renderer(host)
    issuers = {
        listener.name: host.read_ca_file(listener.issuers)
        for listener in host.settings.client_listeners
        if listener.issuers
    }
    # The user claim is listed even if the listener admits no users: a token with that claim is
    # never an application's.
    people = {
        listener.name: dict.fromkeys(listener.people or ("",), listener.provider.person_claim)
        for listener in host.settings.client_listeners
        if listener.provider
    }
    mapping_text = (
        principal_mapping.render_principal_mapping(
            host.settings.external_apps_by_listener, issuers, people
        )
        + "".join(
            render_listener_token_rules(
                listener.name,
                listener.provider.required_app_token_claims,
                listener.provider.required_scope,
            )
            for listener in host.settings.client_listeners
            if listener.provider
        ).encode()
    )
    cli = rendered.render_template(
        "kafka-cli", tools=host.cli_tools, missing=explain_missing_tools(host.cli_tools)
    )
    return [
        *broker_directories(host.common.base_dir, host.data_volumes, host.is_host_shared),
        *rendered.render_config_files("cli-log4j.properties", "cli.properties"),
        ManagedFile(CLI, cli, "root", "root", "755"),
        # A running broker rereads this file, even if it still has a listener that was removed.
        ManagedFile(host.principal_mapping_path, mapping_text, "root", host.layout.service),
        *_render_service_files(rendered)[0],
    ]


def render_sudo_cli_wrapper(system: Distro) -> list[ManagedFile]:
    """Return a wrapper script that puts `kafka-cli` on sudo's PATH; none if it is already there."""
    if str(Path(CLI).parent) == system.commands:
        return []
    script = f'#!/bin/sh\n# Written by strongbox.\nexec {CLI} "$@"\n'
    path = f"{system.commands}/{Path(CLI).name}"
    return [ManagedFile(path, script.encode(), "root", "root", "755")]


def render_server_properties(host: BrokerHost) -> bytes:
    """Return the content of the broker's ``server.properties``."""
    return _make_template_renderer(host).render_template("server.properties")


def expected_start_digests(host: BrokerHost) -> dict[str, str]:
    """Return the digests of the declared configuration. A running broker that recorded other
    digests at its start needs a restart.
    """
    return _render_service_files(_make_template_renderer(host))[1]


def _render_service_files(
    rendered: ServiceFileRenderer,
) -> tuple[list[ManagedFile], dict[str, str]]:
    """Return the broker's configuration files and systemd unit, and their digests, which the unit
    records at each start to show when a restart is due.
    """
    return rendered.render_unit_and_startup_digests(
        *rendered.render_config_files("log4j.properties", "server.properties")
    )


def _listener_template_vars(host: BrokerHost, item: ClientListener) -> dict[str, Any]:
    """Return the template variables of a TLS listener, including its principal mapping."""
    cluster, protocols = host.common.cluster, host.settings.tls_protocols(item)
    rules: list[str] = []  # principal mapping rules, unless a strongbox class builds principals
    principals = ""
    logins: Mapping[str, Mapping[str, str]] = {}  # the properties of each SASL mechanism
    if item.name == "INTERNAL":
        comment = "Brokers and operators: mutual TLS, with certificates from the cluster CA."
        protocols = ("TLSv1.3",)
        rules = [principal_mapping_rule("brokers", cluster, BROKER_PRINCIPAL)]
        # during a migration, KRaft controllers send requests to brokers in ZooKeeper mode
        if host.quorum and not host.is_kraft_mode:
            rules.append(principal_mapping_rule("controllers", cluster, CONTROLLER_PRINCIPAL))
        rules.append(principal_mapping_rule("operators", cluster, "$1@operators"))
    elif item.login:
        comment = "Applications: SASL/SCRAM over TLS."
        principals = "strongbox.PasswordNames"
        logins = {name: {"sasl.jaas.config": _SCRAM} for name in MECHANISMS.values()}
    elif item.provider:
        comment = "Applications and users: OIDC tokens (SASL/OAUTHBEARER) over TLS."
        principals = "strongbox.TokenNames"
        file = item.provider.ca_file
        logins = {
            MECHANISM: item.provider.broker_properties(host.read_ca_file(file) if file else ())
        }
    elif item.issuers:
        comment = "Applications: mutual TLS, with certificates from external CAs."
        principals = "strongbox.ListedNames"
    else:
        comment = "Applications: TLS. Client certificates come from the clients CA."
        rules = [principal_mapping_rule("clients", cluster, "$1")]
    return {
        "name": item.name,
        "prefix": f"listener.name.{item.name.lower()}.",  # Kafka ignores it in upper case
        "comment": comment,
        "opened": f"{item.name}://:{item.port}",
        "reached": f"{item.name}://{item.advertised_address(host.common.hostname)}",
        "protocol": f"{item.name}:{'SASL_SSL' if logins else 'SSL'}",
        "client_auth": "required" if item.certificate else "none",
        "authenticates": bool(item.certificate or logins),
        "protocols": protocols,
        "hybrid": item.hybrid,
        "cipher_suites": (*TLS13, *(_TLS12 if "TLSv1.2" in protocols else ())),
        "store": host.stores.stores_by_listener_name[item.name],
        "logins": logins,
        "principals": principals,
        "rules": rules,
    }


_TEMPLATES = load_role_templates(Path(__file__).parent / "templates")


def _make_template_renderer(host: BrokerHost) -> ServiceFileRenderer:
    settings = host.settings
    internal = ClientListener(
        name="INTERNAL",
        port=settings.internal_port,
        certificate=True,
        login=False,
        advertised_name="",
        advertised_port=settings.internal_port,
        hybrid=settings.is_internal_listener_hybrid_kex,
    )
    template_vars = {
        "title": "broker",
        "writable": [host.layout.root, *host.data_volumes],
        "listeners": [
            _listener_template_vars(host, item) for item in (internal, *settings.client_listeners)
        ],
        "plain": [
            {
                "opened": f"{name}://:{port}",
                "reached": f"{name}://{host.common.hostname}:{port}",
                "protocol": f"{name}:PLAINTEXT",
            }
            for name, port in settings.plaintext_listener_ports.items()
        ],
        "store_type": store_type(host.stores.internal),
        "reference": password_reference,
        "providers": PROVIDER,
        "secret_argument": SECRET_ARGUMENT,
        "tls13": TLS13,
        "controller_principal": CONTROLLER_PRINCIPAL,
        "super_users": settings.super_user_principals,
        "everybody_may": bool(settings.plaintext_listener_ports),
        "keys": [item.provider.keys for item in settings.client_listeners if item.provider],
    }
    return ServiceFileRenderer(host, _TEMPLATES, template_vars)
