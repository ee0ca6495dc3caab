"""Steps in which OpenBao, as a company's two-level PKI, signs the cluster's CAs."""

from __future__ import annotations

import datetime
import re
import shutil
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from lab import network
from lab.state import PROJECT
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki import keystores, private_keys
from strongbox.pki.ca_lifecycle import build_ca_certificate
from strongbox.pki.cluster_cas import RotationStage, load_cluster_cas
from strongbox.pki.name_constraints import propose_name_constraints
from strongbox.roles.tls import ca_chain
from tests.support.execution.speed import HANGS_S, until
from tests.support.key_services import vault
from tests.support.pki.ca_directory import store_chain
from tests.support.pki.tls import pem
from tests.support.scenarios.scenario import LEDGER
from tests.support.verification.verify_runs import answers, verify

_EXPORTER_PORT = 9100


def _root(cluster):
    return cluster.lab.folder / "company-root.pem"


def _now():
    return datetime.datetime.now(datetime.UTC)


def _cas(cluster):
    cas = load_cluster_cas(cluster.lab.ca_dir, "lab").all_generations()
    return [ca for ca in cas if ca.stage is not RotationStage.RETIRED]


@contextmanager
def _company_pki(cluster):
    """OpenBao stores nothing, so the issuing CA is exported for later steps."""
    with TemporaryDirectory() as folder, vault.running(Path(folder)) as bao:
        for mount in ("root", "pki"):
            bao.call(f"sys/mounts/{mount}", type="pki", config={"max_lease_ttl": "87600h"})
        if "company_ca" not in cluster.state:
            options = {"key_type": "ec", "common_name": "Bank root", "ttl": "87600h"}
            root = bao.call("root/root/generate/internal", **options)["data"]["certificate"]
            options |= {"common_name": "Bank issuing CA", "ttl": "43800h"}
            own = bao.call("pki/intermediate/generate/exported", **options)["data"]
            signed = bao.call("root/root/sign-intermediate", csr=own["csr"], **options)["data"]
            cluster.state["company_ca"] = f"{own['private_key']}\n{signed['certificate']}\n{root}"
            _root(cluster).write_text(root)
        bao.call("pki/config/ca", pem_bundle=cluster.state["company_ca"])
        yield bao


def _sign(bao, request, ttl):
    reply = bao.call("pki/root/sign-intermediate", csr=request, use_csr_values=True, ttl=ttl)
    return keystores.parse_pem_certificates("\n".join(reply["data"]["ca_chain"]).encode())


def import_chains(cluster):
    """Request a chain for each CA, have it signed by the manual's command, and import it."""
    (example,) = re.findall(r"vault write[^`]*", (PROJECT / "docs/company-root.md").read_text())
    names = [
        it.stem
        for it in map(Path, cluster.strongbox("ca", "request").split())
        if it.suffix == ".csr"
    ]
    example = example.replace("ca-requests/payments", str(cluster.folder / "ca-requests/lab"))
    with _company_pki(cluster) as bao, TemporaryDirectory() as folder:
        commands = "".join(example.replace("cluster-g1", name) for name in names)
        vault.as_printed(bao, f"set -e; export VAULT_ADDR={bao.address}\n{commands}", Path(folder))
        files = [f"{folder}/{name}.pem" for name in names]
        result = cluster.python(
            "-m", "strongbox", "ca", "import", "-y", str(_root(cluster)), *files
        )
    assert result.returncode == 0 and "warning" not in result.stderr, result.stderr


def store_expired_chains(cluster):
    """The command would refuse them, and a chain that expires just after it would be a race."""
    with _company_pki(cluster) as bao:
        for ca in _cas(cluster):
            request = (cluster.folder / f"ca-requests/lab/{ca.id}.csr").read_text()
            store_chain(ca.path.parent, ca, chain := _sign(bao, request, "2s"))
    until(lambda: _now() > chain[0].not_valid_after_utc, "the chains' expiry", 1)


def _handshakes(cluster):
    """Return the output of `openssl s_client`, with only the root, for each open port but SSH."""
    outputs = {}
    for host, listed in cluster.everywhere("ss -ltnH 'sport != :22' | awk '{print $4}'").items():
        for port in {int(address.rpartition(":")[2]) for address in listed.split()}:
            name = profiles.EXPORTER_NAME if port == _EXPORTER_PORT else f"{host}.lab.test"
            outputs[host, port] = cluster.within(
                "openssl", "s_client", "-connect", f"{cluster.address(host)}:{port}", "-showcerts",
                "-CAfile", str(_root(cluster)), "-no-CApath", "-no-CAstore", "-x509_strict",
                "-verify_hostname", name,
            ).stdout  # fmt: skip
    assert {host for host, _ in outputs} == {*cluster.hosts}
    return outputs


def assert_ports_present_chains(cluster, verdict="Verification: OK"):
    current = [ca.chain[:-1] for ca in _cas(cluster)]
    for port, output in _handshakes(cluster).items():
        assert verdict in output, (port, output)
        assert keystores.parse_pem_certificates(output.encode())[1:] in current, port


def assert_clients_need_only_the_root(cluster):
    """Read the ledger with librdkafka, and its metadata with Java."""
    bundle = cluster.lab.clients / "demo"
    with TemporaryDirectory() as folder:
        file = Path(shutil.copy(bundle / "librdkafka.properties", folder))
        text, count = re.subn(
            r"(?m)^(ssl.ca.location=).*", rf"\1{_root(cluster)}", file.read_text()
        )
        assert count == 1
        file.write_text(text)
        assert replace(cluster, client=file).kcat("-C", "-e", "-t", LEDGER).split()
    server = re.search(r"(?m)^bootstrap.servers=(.*)", text)[1]
    script = f"""set -e; cd $(mktemp -d); trap 'rm -r "$PWD"' EXIT; cat >key.pem
        echo '{_root(cluster).read_text()}' >root.pem
        printf '%s\\n' security.protocol=SSL ssl.keystore.type=PEM ssl.keystore.location=key.pem \\
            ssl.truststore.type=PEM ssl.truststore.location=root.pem >client
        libs=$(dirname $(find /opt -name 'kafka-tools-[0-9]*.jar' | head -1))
        java -XX:TieredStopAtLevel=1 -cp "$libs/*" org.apache.kafka.tools.TopicCommand --list \\
            --bootstrap-server {server} --command-config client"""
    assert LEDGER in cluster.ssh("kafka1", script, stdin=(bundle / "keystore.pem").read_text())


def assert_siblings_are_refused(cluster):
    """CAs with our CAs' subjects, under the same root, issue our subjects. No port accepts one."""
    specs = [profiles.operator("lab", "admin"), profiles.client("lab", "demo")]
    for profile, hosts in (
        (profiles.broker_internal, cluster.brokers),
        (profiles.controller, cluster.controllers),
        (profiles.zookeeper_server, cluster.zookeepers),
    ):
        specs += [profile("lab", f"{it}.lab.test", [cluster.address(it)]) for it in hosts[:1]]
    specs.append(profiles.zookeeper_client_cert_spec("lab"))
    ports = [port for port, output in _handshakes(cluster).items() if "Acceptable client" in output]
    assert {host for host, _ in ports} == {*cluster.hosts}
    file, constraints = cluster.lab.folder / "sibling.pem", propose_name_constraints(specs)
    in_lab = ThreadPoolExecutor(1, initializer=network.enter, initargs=(cluster.lab,))
    with _company_pki(cluster) as bao, in_lab:
        for ca in _cas(cluster):
            key = private_keys.generate_private_key(private_keys.KeyType.EC_P256)
            own = build_ca_certificate("lab", ca.name, ca.generation, key, 2, _now())
            request = ca_chain.build_ca_request(own, key, constraints).public_bytes(Encoding.PEM)
            chain = _sign(bao, request.decode(), "48h")
            for spec in (it for it in specs if it.ca_name is ca.name):
                leaf = profiles.issue_leaf_certificate(
                    spec, chain[0], key, datetime.timedelta(1), _now()
                )
                file.write_bytes(keystores.encode_pem_keystore(leaf) + pem(*chain[:-1]))
                for trusted, is_valid in ((_root(cluster), True), (ca.path, False)):
                    words = ("-trusted", str(trusted), "-untrusted", str(file), str(file))
                    assert (cluster.run("openssl", "verify", *words).returncode == 0) == is_valid
                for host, port in ports:
                    with pytest.raises(ssl.SSLError, match=r"ALERT_\w*(CERTIFICATE|UNKNOWN_CA)"):
                        in_lab.submit(_log_in, cluster, host, port, file).result()


def _log_in(cluster, host, port, keystore):
    context = ssl.create_default_context(cafile=_root(cluster))
    context.check_hostname = False
    context.load_cert_chain(keystore)
    print(host, port)
    with (
        socket.create_connection((cluster.address(host), port), HANGS_S) as raw,
        context.wrap_socket(raw) as tls,
    ):
        tls.recv(1)


def assert_only_the_expiry_is_reported(cluster):
    assert_ports_present_chains(cluster, "Verification error: certificate has expired")
    report, result = verify(cluster)
    checks = ("wire.issuer", "stores.certificates")
    assert answers(report, "finding").keys() == {
        (it, host) for it in checks for host in cluster.hosts
    }
    assert result.returncode == 2
    result = cluster.python("-m", "strongbox", "certs", "--json")
    assert result.returncode == 2 and '"problem": "expired"' in result.stdout
