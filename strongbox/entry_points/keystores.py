"""The entry point that writes and renews a Kafka server's keystores and truststores."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from pyinfra import host, state

from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.fact_cache import query_fresh_before_change
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.package_operations import (
    ensure_packages_and_accounts,
    make_accounts_query,
    require_available_packages,
)
from strongbox.entry_points import checks
from strongbox.entry_points.service import list_group_warnings, observe_safe_folder
from strongbox.entry_points.session import (
    begin_role,
    entry_point,
    plan_and_recheck,
    protect_secret_files,
    tell_operator,
)
from strongbox.entry_points.settings import (
    ServiceArguments,
    declare_once,
    load_service_arguments,
    load_with_peers,
)
from strongbox.inventory.cluster import DeclaredHost
from strongbox.pki import certificate_profiles as profiles
from strongbox.roles.tls import checks as role_checks
from strongbox.roles.tls.csr import fail_on_unsigned_csrs
from strongbox.roles.tls.deploy import deploy_key_and_trust_stores
from strongbox.roles.tls.keystore_planning import (
    get_cached_keystore_plan,
)
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from strongbox.roles.tls.trust_anchor_update import load_ca_directory
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.system.distros import PackageNeed


@entry_point("TLS keystores")
def tls_keystores(
    group: str | None = None,
    folder: str | None = None,
    *,
    stores: Sequence[str] | None = None,
    store_type: str | None = None,
    extra_names: Sequence[str] | None = None,
    client_cas: str | None = None,
    renew: bool | None = None,
    check_only: bool = False,
) -> None:
    """Write keystores and truststores that are missing or wrong, and renew those that are due.

    The service is neither configured nor made to load them.

    + group: the service's group, which may read them; default: ``strongbox_keystore_group``
    + folder: a folder for them alone; default: ``strongbox_keystore_folder``, or ``tls`` in
    ``common_base_dir``
    + stores: any of ``client``, ``internal`` and ``controller``; default: ``strongbox_keystores``,
    or the first two
    + store_type: ``pem`` or ``pkcs12``; default: ``tls_store_type``
    + extra_names: more SANs for ``client``; default: ``tls_extra_names``
    + client_cas: a file with the CAs that ``client`` trusts instead of the cluster's own; default:
    ``strongbox_client_cas``
    + renew: replace certificates that are not due too; default: whether ``rotate`` is ``leaf``
    + check_only: change nothing, and run the role's checks
    """
    arguments = load_service_arguments(
        keystore_group=group, keystore_folder=folder, keystores=stores, client_cas=client_cas
    )
    cluster = load_with_peers(
        ("tls", "rotate"),
        allows_revoked=check_only,
        tls_store_type=store_type,
        tls_extra_names=extra_names,
    )
    remove_passphrase_from_env(cluster)
    protect_secret_files(cluster, only_warn=check_only)
    node = cluster.nodes[host.name]
    folder = arguments.keystore_folder or f"{node.common.base_dir}/tls"
    certificates = _build_certificates(node, arguments, folder)
    if node.rotate.rotate == "ca" or node.rotate.model_fields_set - {"rotate"}:
        raise host_error(
            "tls_keystores takes only rotate=leaf: a CA rotation has to make the services reload, "
            "so it needs a cluster that strongbox manages"
        )
    renew = node.rotate.rotate == "leaf" if renew is None else renew
    declare_once("keystores", certificates)
    begin_role(read_only=check_only, is_essential=True)
    if check_only:
        is_usable = partial(observe_safe_folder, folder, certificates.owner)
        checks.report_checks(*checks.list_checks(role_checks, certificates, after=is_usable))
        return
    load_ca_directory(certificates).authenticate()
    plan_and_recheck("Inspect the folder", partial(_refuse_unsuitable, folder, certificates.owner))
    require_available_packages([PackageNeed.OPENSSL])
    ensure_packages_and_accounts(name="Packages", packages=[PackageNeed.OPENSSL], accounts=())
    ensure_files_and_folders(
        name="TLS: folder", wanted=[ManagedDirectory(folder, "root", certificates.owner, "750")]
    )
    deploy_key_and_trust_stores(certificates, renew=renew)
    tell_operator(name="Next steps", list_steps=partial(_list_next_steps, certificates, renew))
    fail_on_unsigned_csrs(name="TLS: every certificate was signed", certificates=certificates)


def _build_certificates(
    node: DeclaredHost, arguments: ServiceArguments, folder: str
) -> HostCertificates:
    if not arguments.keystore_group:
        raise host_error("tls_keystores needs the service's group: pass group='kafka', for example")
    common = node.common
    names = common.cluster, common.hostname, common.addresses
    # With clientAuth where it can, as brokers may use this listener between them too.
    client = profiles.broker_client_listener(
        *names, node.tls.extra_names, logs_in=node.tls.client_issuer == "own"
    )
    stores = {
        "client": StoreSpec(client, issuers=arguments.client_cas),
        "internal": StoreSpec(profiles.broker_internal(*names)),
        "controller": StoreSpec(profiles.controller(*names)),
    }
    return HostCertificates(
        name=node.name,
        cluster=common.cluster,
        hostname=common.hostname,
        java=common.java,
        settings=node.tls,
        owner=arguments.keystore_group,
        stores={f"{folder}/{name}": stores[name] for name in arguments.keystores},
    )


def _refuse_unsuitable(folder: str, group: str) -> None:
    if observe_safe_folder(folder, group).is_foreign:
        raise host_error(
            f"{folder} has files that are not strongbox's, and its owner and mode would change: "
            "name a new folder"
        )
    if state.is_executing:  # an earlier operation of the run may create the group
        query = make_accounts_query([group])
        accounts = require_fact(query_fresh_before_change(query), f"the group {group}")
        if not any(account.group for account in accounts):
            raise host_error(f"there is no group {group}: create it first, or correct its name")


def _list_next_steps(certificates: HostCertificates, renew: bool) -> Iterator[str]:
    plan = get_cached_keystore_plan(certificates)
    for base, decision in plan.decisions.items():
        paths = certificates.get_store_paths(base)
        if decision.current_certificate is None:
            password = f"PKCS12 and both passwords to that in {paths.password}"
            yield (
                f"to use {paths.keystore}, make it the listener's ssl.keystore.location and "
                f"{paths.truststore} its ssl.truststore.location, set both types to "
                f"{password if paths.password else 'PEM'}, and restart the service"
            )
        elif renew or decision.writes_truststore:
            yield (
                f"a running service does not notice the new {paths.keystore} and its truststore: "
                "make it reload them, or restart it"
            )
        if decision.has_wrong_format_files:
            yield f"delete the files of {base} in the former format, once nothing uses them"
    yield from list_group_warnings(certificates.owner)
    for base in plan.observed.unused:
        yield f"{base} is no longer declared: delete its files, once nothing uses them"
