"""Refuses hosts on which firewalld, fapolicyd, SELinux or FIPS mode would block the service.

Each message says how to lift the restriction.
"""

from __future__ import annotations

from collections.abc import Iterable

from pyinfra import logger

from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, make_probe_query
from strongbox.roles.common.host.os_restrictions import HostRestrictions, probe_host_restrictions
from strongbox.system.archive_spec import SOFTWARE

#: A folder with programs that services read, in addition to the declared ones.
_PROGRAMS = "/usr/local/lib"
_ALLOW_USER_NAMESPACES = (
    "run echo user.max_user_namespaces=64 | sudo tee /etc/sysctl.d/zz-user-namespaces.conf && "
    "sudo sysctl --system, or see `strongbox help prepare-hosts` for how to do without them"
)


def explain_restrictions(
    seen: HostRestrictions, with_pkcs12: bool, is_worker: bool = False
) -> list[str]:
    """Return a message, with the fix, for each operating system restriction that blocks the host's
    service.

    :param with_pkcs12: ``tls_store_type`` selects PKCS#12 keystores, which OpenSSL cannot read in
        FIPS mode.
    :param is_worker: the host is a Connect worker, whose REST keystore is always PKCS#12.
    """
    messages = []
    if seen.closed:
        ports = " ".join(f"--add-port={port}/tcp" for port in seen.closed)
        messages.append(
            f"firewalld blocks port {', '.join(map(str, seen.closed))}: run sudo firewall-cmd "
            f"--permanent {ports} && sudo firewall-cmd --reload"
        )
    if seen.unread:
        messages.append(
            f"fapolicyd denies services access to programs in {', '.join(seen.unread)}: add the "
            "rules from `strongbox help prepare-hosts`"
        )
    if seen.no_folders:
        messages.append(
            "SELinux prevents systemd from creating a service's directories: run sudo setsebool -P "
            "init_create_dirs on"
        )
    if seen.no_user_namespaces and not seen.running:
        messages.append(
            "user.max_user_namespaces is 0, but the service's sandbox needs a user namespace: "
            f"{_ALLOW_USER_NAMESPACES}"
        )
    if seen.fips and is_worker:
        messages.append(
            "the host is in FIPS mode, in which OpenSSL cannot read PKCS#12 stores, and Kafka "
            "Connect accepts no PEM store for its REST port: use a host that is not in FIPS mode "
            "for this worker"
        )
    elif seen.fips and with_pkcs12:
        messages.append(
            "the host is in FIPS mode, in which OpenSSL cannot read PKCS#12 stores: set "
            "tls_store_type = 'pem'"
        )
    return messages


def make_restrictions_probe(
    ports: Iterable[int], base_dir: str, unit: str
) -> HostQuery[HostRestrictions]:
    """Return the probe for what would block a service with these ports and this base folder."""
    folders = [SOFTWARE, base_dir, _PROGRAMS]
    return make_probe_query(
        probe_host_restrictions, sorted({*ports}), folders, unit, on_new_host=HostRestrictions()
    )


def refuse_if_os_blocks_service(
    name: str, unit: str, probe: HostQuery[HostRestrictions], with_pkcs12: bool, is_worker: bool
) -> None:
    """Raise OperationError with the messages of `explain_restrictions`, if there are any."""
    restrictions = require_fact(
        get_cached_or_query(probe), "the host's firewalld, fapolicyd, SELinux and FIPS settings"
    )
    if restrictions.no_user_namespaces and restrictions.running:
        logger.warning(
            f"{name}: user.max_user_namespaces is 0, so {unit} will not start again once it "
            f"stops: {_ALLOW_USER_NAMESPACES}"
        )
    if messages := explain_restrictions(restrictions, with_pkcs12, is_worker):
        raise host_error(f"\n    {name}: ".join(messages))
