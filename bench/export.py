"""Exports the roles' files, owners, modes and certificates for the Ansible playbook.

Everything is written below one folder: ``hosts.json`` (an inventory) and ``files/HOST/PATH``.
"""

from __future__ import annotations

import datetime
import json
from pathlib import Path
from typing import Any

from cryptography.x509.oid import ExtendedKeyUsageOID

from bench.hosts import list_installed_packages
from lab.state import USER, Lab
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.inventory.cluster import Cluster
from strongbox.pki import keystores
from strongbox.roles.tls.keystore_planning import build_desired_stores
from strongbox.roles.tls.operations import MODE as STORE_MODE
from strongbox.roles.zookeeper.files import four_letter_command
from strongbox.services.java_service import keystores_digest_command
from strongbox.system.distros import DEBIAN
from strongbox.wiring import HostContext, get_host_context

_USAGES = {
    ExtendedKeyUsageOID.SERVER_AUTH: "TLS Web Server Authentication",
    ExtendedKeyUsageOID.CLIENT_AUTH: "TLS Web Client Authentication",
}


def export(lab: Lab, cluster: Cluster, folder: Path) -> Path:
    """Writes inventory and files for the hosts of the cluster; returns the inventory."""
    hosts = {
        name: _host(lab, get_host_context(cluster, name), name, folder) for name in cluster.nodes
    }
    inventory = folder / "hosts.json"
    inventory.write_text(json.dumps({"all": {"hosts": hosts}}, indent=1))
    return inventory


def _host(lab: Lab, here: HostContext, name: str, folder: Path) -> dict[str, Any]:
    lifecycle, running = here.service.lifecycle, here.service_role_input
    wanted = lifecycle.render_files(running)
    files = [item for item in wanted if isinstance(item, ManagedFile)]
    trusted, installed = _stores(here), list_installed_packages(lab, name)
    for path, content in [
        *((file.path, file.content) for file in files),
        *((store["truststore"], store.pop("trusted")) for store in trusted),
    ]:
        copy = folder / "files" / name / path.lstrip("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(content)
    return {
        "ansible_host": lab.host(name).address,
        "ansible_user": USER,
        "ansible_ssh_private_key_file": str(lab.key),
        "ansible_ssh_common_args": f"-o UserKnownHostsFile={lab.known_hosts} -F /dev/null",
        # Ansible takes no alternatives, so it gets the one that site.py has installed.
        "packages": [
            next((it for it in names.split("|") if it in installed), names.partition("|")[0])
            for names in DEBIAN.resolve_package_names(here.host_prerequisites.packages)
        ],
        "account": here.host_prerequisites.accounts[0],
        "software": here.archive.directory,
        "directories": [_attributes(item) for item in wanted if isinstance(item, ManagedDirectory)],
        "files": [_attributes(item) for item in files],
        "stores": trusted,
        "unit": here.service.unit,
        "started_with": lifecycle.expected_start_digests(running)["config"],
        **(
            {"four_letter": four_letter_command(here.zookeeper, "srvr", "mntr")}
            if here.zookeeper
            else {"stores_digest": keystores_digest_command(running)}
        ),
    }


def _attributes(item: ManagedDirectory | ManagedFile) -> dict[str, str]:
    return {"path": item.path, "owner": item.owner, "group": item.group, "mode": f"0{item.mode}"}


def _stores(here: HostContext) -> list[dict[str, Any]]:
    now = datetime.datetime.now(datetime.UTC)
    found: list[dict[str, Any]] = []
    for base, item in build_desired_stores(here.certificates, now).items():
        paths = here.certificates.get_store_paths(base)
        spec = item.spec
        names = [f"DNS:{name}" for name in spec.dns_names]
        names += [f"IP Address:{address}" for address in spec.addresses]
        found.append({
            "keystore": paths.keystore,
            "truststore": paths.truststore,
            "trusted": keystores.encode_pem_certificates(item.trusted),
            "mode": f"0{STORE_MODE}",
            "subject": spec.subject.rfc4514_string(),
            "issuer": item.issuer.subject.rfc4514_string(),
            "names": names,
            "usages": [_USAGES[usage] for usage in spec.usages],
            "due_s": int(item.lifetime.total_seconds() * item.renew_fraction),
        })  # fmt: skip
    return found
