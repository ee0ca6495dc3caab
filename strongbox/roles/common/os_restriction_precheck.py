"""Refuses hosts on which firewalld, fapolicyd, SELinux or FIPS mode would block the service.

Each message says how to lift the restriction.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import logger

from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, make_probe_query
from strongbox.engine.host_role import HostRole
from strongbox.engine.operations import host_error, require_fact
from strongbox.roles.common.host.os_restrictions import HostRestrictions, probe_host_restrictions
from strongbox.system.archive_spec import SOFTWARE

#: A folder with programs that services read, in addition to the declared ones.
_PROGRAMS = "/usr/local/lib"
_ALLOW_USER_NAMESPACES = (
    "run echo user.max_user_namespaces=64 | sudo tee /etc/sysctl.d/zz-user-namespaces.conf && "
    "sudo sysctl --system, or see `strongbox help systems` for how to do without them"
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
            "rules from `strongbox help systems`"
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


class HostPolicyRole(HostRole):
    """Prechecks that firewalld, fapolicyd, SELinux, FIPS mode and the kernel let the
    service work.
    """

    @property
    def _restrictions_query(self) -> HostQuery[HostRestrictions]:
        """The probe for firewalld, fapolicyd, SELinux, FIPS and kernel restrictions that would
        block the service.
        """
        ports = sorted({item.port for item in self.here.listeners})
        folders = [SOFTWARE, self.here.node.common.base_dir, _PROGRAMS]
        return make_probe_query(
            probe_host_restrictions, ports, folders, self.here.node.unit, blank=HostRestrictions()
        )

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return (self._restrictions_query,)

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        return (self._refuse_if_os_blocks_service,)

    def _refuse_if_os_blocks_service(self) -> None:
        restrictions = require_fact(
            get_cached_or_query(self._restrictions_query),
            "the host's firewalld, fapolicyd, SELinux and FIPS settings",
        )
        if restrictions.no_user_namespaces and restrictions.running:
            logger.warning(
                f"{self.here.name}: user.max_user_namespaces is 0, so {self.here.node.unit} will "
                f"not start again once it stops: {_ALLOW_USER_NAMESPACES}"
            )
        is_worker = any(store.pkcs12 for store in self.here.certificates.stores.values())
        if messages := explain_restrictions(
            restrictions, self.here.node.tls.store_type == "pkcs12", is_worker
        ):
            raise host_error(f"\n    {self.here.name}: ".join(messages))
