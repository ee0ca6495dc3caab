"""The checks of a host's certificates, CA keys, key file permissions and clock."""

from __future__ import annotations

from functools import partial

from pyinfra import logger

from strongbox.compliance.check_types import (
    CheckResult,
    PassEvidence,
    define_check,
)
from strongbox.engine.file_plan import PathKind
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import count_with_noun
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.cluster_cas import RotationStage, load_cluster_cas
from strongbox.pki.trust_anchor import SIGN
from strongbox.roles.tls import ca_directory_authentication
from strongbox.roles.tls.ca_chain import describe_chain_scope, list_stored_chain_warnings
from strongbox.roles.tls.ca_key_storage_check import check_ca_keys_not_exportable
from strongbox.roles.tls.clock_offset import get_clock_offset
from strongbox.roles.tls.expiry_report import report_ca_chains
from strongbox.roles.tls.keystore_diff import summarize_chain
from strongbox.roles.tls.keystore_planning import (
    get_cached_keystore_plan,
    get_renewal_reference_time,
)
from strongbox.roles.tls.operations import MODE
from strongbox.roles.tls.store_specs import HostCertificates

_MAX_CLOCK_OFFSET_S = 5  # close enough to order events on different hosts


def find_unauthenticated_ca_files(
    certificates: HostCertificates, seen: ca_directory_authentication.ObservedStoresByPath
) -> list[str]:
    """Return the findings about the CA directory on the operator's machine, for one host."""
    now = get_renewal_reference_time()
    directory = CaDirectory.load(certificates.settings, certificates.cluster, now)
    cas, path = directory.cas, directory.anchor_path
    try:
        anchor = ca_directory_authentication.authenticate_host_cas(certificates, seen, cas, now)
        gone = anchor.entries - directory.list_entries(anchor).keys()
    except OperatorError as error:
        return [str(error)]
    keys = {item.key_path for item in cas.all_generations()}
    stray = sorted(set(cas.folder.glob("[!.]*.key.age")) - keys)
    stray += sorted(set(cas.folder.glob("[!.]*.key.json")) - keys)
    return [
        *(f"{key} has no certificate: unless a rotation was killed, remove it" for key in stray),
        *(
            f"{path} lists `{entry}`, which {cas.folder} no longer has: run `{SIGN}`"
            for entry in sorted(gone)
            if entry.startswith(("trusted ", "chain ", "writer "))
        ),
    ]


@define_check(
    "stores.certificates",
    "Every keystore holds its key and a current certificate, and the CA certificates are authentic",
    "PCI 4.2.1",
    "SC-12",
    "SC-17",
)
def check_certificates(host: HostCertificates) -> CheckResult:
    plan = get_cached_keystore_plan(host)
    unused = [f"{base}: no declared service uses it" for base in plan.observed.unused]
    due = [
        f"{base}: {decision}"
        for base, decision in plan.decisions.items()
        if not decision.is_up_to_date
    ]
    count = len(plan.decisions)
    desired = [decision.desired for decision in plan.decisions.values()]
    chains = dict.fromkeys(filter(None, (store.chains.get(store.issuer) for store in desired)))
    examined = [count_with_noun(count, "keystore")]
    examined += (
        f"{summarize_chain(chain)}, which {describe_chain_scope(chain)}" for chain in chains
    )
    if any(store.chains for store in desired):
        examined += _warn_of_permissive_chains(host)
    return CheckResult(
        find_unauthenticated_ca_files(host, plan.observed.stores)
        + due
        + unused
        + _find_chain_problems(host),
        PassEvidence(count, "; ".join(examined)),
    )


def _warn_of_permissive_chains(host: HostCertificates) -> list[str]:
    """Log what the chains of the host's CAs permit beyond a request, and return it as evidence.

    It is no finding: it grants no access to the cluster, and the company decides what it signs.
    """
    names = {store.spec.ca_name for store in host.stores.values()}
    warnings = [
        f"CA {ca.id}: {text}"
        for ca in load_cluster_cas(host.settings.ca_dir, host.cluster).all_generations()
        if ca.name in names and ca.stage is not RotationStage.RETIRED
        for text in list_stored_chain_warnings(ca, get_renewal_reference_time())
    ]
    for text in warnings:
        once_per_run(text, partial(logger.warning, text))
    return [f"warning: {text}" for text in warnings]


def _find_chain_problems(host: HostCertificates) -> list[str]:
    cas = load_cluster_cas(host.settings.ca_dir, host.cluster)
    names = {
        store.spec.ca_name for base, store in host.stores.items() if host.presents_ca_chain(base)
    }
    return [
        f"CA {entry.name}: {entry.problem}: {entry.remedy}"
        for name in sorted(names)
        for entry in report_ca_chains(cas, name, host.settings, get_renewal_reference_time())
        if entry.problem
    ]


@define_check(
    "stores.ca-keys",
    "Every CA key was generated in an HSM or key service, and cannot be exported from it",
    "SC-28(3)",
)
def check_ca_keys(host: HostCertificates) -> CheckResult:
    return once_per_run(
        "CA keys",
        lambda: check_ca_keys_not_exportable(host.settings, host.cluster, get_run_options().dry),
    )


@define_check(
    "stores.files",
    "TLS key files belong to root, and only the service's group can read them",
    "PCI 7.2.5",
    "AC-3",
    "AC-6",
    "SC-12",
)
def check_key_files(host: HostCertificates) -> CheckResult:
    files = get_cached_keystore_plan(host).observed.files
    findings = [
        f"{path} is a {file.kind.value} of {file.owner}:{file.group} with mode {file.mode}"
        for path, file in files.items()
        if (file.kind, file.owner, file.group, file.mode)
        != (PathKind.FILE, "root", host.get_owner(path), MODE)
    ]
    examined = f"owner and mode of {count_with_noun(len(files), 'file')} of keystores"
    return CheckResult(findings, PassEvidence(len(files), examined))


@define_check(
    "host.clock",
    "The host's clock is within 5 seconds, plus the query's round trip, of the verifying machine's",
    "PCI 10.6.1",
    "SC-45",
)
def check_clock(host: HostCertificates) -> CheckResult:
    ahead = get_clock_offset(host.name, _MAX_CLOCK_OFFSET_S)
    finding = f"its clock is {abs(ahead):.0f} seconds {'ahead' if ahead > 0 else 'behind'}"
    return CheckResult(
        [] if abs(ahead) < _MAX_CLOCK_OFFSET_S else [finding],
        f"it differs by less than {_MAX_CLOCK_OFFSET_S} seconds",
    )
