"""What a chain lets the cluster's CAs issue for the company's other systems."""

# ruff: noqa: F811

import socket
import ssl
import subprocess
from contextlib import suppress
from ipaddress import ip_network
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from strongbox.cli import main
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki import keystores
from strongbox.pki.certificate_profiles import CLIENT_AUTH, SERVER_AUTH, CaName
from tests.support.cli.ca_chain import CA, cluster, csr, run_ca, save_response  # noqa: F401
from tests.support.execution.speed import HANGS_S
from tests.support.key_services import vault
from tests.support.pki.ca_directory import directory_of, load
from tests.support.pki.company_ca import ANY_DEPTH, DAY, ISSUING, NOW, ROOT, CompanyCa
from tests.support.pki.tls import CLUSTER, pem
from tests.support.roles.messages.bundles import INVENTORY

PROJECT = Path(__file__).parents[3]
# Java checks a common name against the DNS constraints only if it is a valid DNS name.
CLIENTS = [
    *(profiles.client(CLUSTER, it) for it in ("billing", "billing_app", "billing.kafka1.test")),
    profiles.user(CLUSTER, "billing_app"),
    profiles.operator(CLUSTER, "on_call"),
    profiles.prometheus(CLUSTER),
    profiles.audit_forwarder_cert_spec(CLUSTER, "kafka1.test"),
    profiles.zookeeper_client_cert_spec(CLUSTER),
    profiles.broker_client_listener(CLUSTER, "kafka1.test"),
]
SERVERS = [
    profiles.broker_internal(CLUSTER, "kafka1.test", ["10.0.0.1"]),
    profiles.controller(CLUSTER, "kafka1.test"),
    profiles.worker(CLUSTER, "kafka1.test"),
    profiles.zookeeper_server(CLUSTER, "zk1.test"),
]


def _issue(spec):
    """Return a keystore in PEM, with the stored chain appended."""
    ca = load(CA).get_generation(spec.ca_name, 1)
    leaf = directory_of(CA).keyring.issue_certificate(spec, ca, DAY, NOW.now(NOW.tzinfo))
    return keystores.encode_pem_keystore(leaf) + pem(*ca.chain[:-1])


def _log_in_to_java(jvm, root, clients):
    """Return the verdict on each keystore of a Java server that trusts only the root."""
    Path("password").write_text("password")
    Path("server").write_bytes(_issue(profiles.broker_internal(CLUSTER, "localhost")))
    subprocess.check_call(keystores.pem_to_pkcs12_command("password", "server", "server.p12"))
    Path("root.p12").write_bytes(keystores.encode_pkcs12_truststore([root], "password"))
    stores = Path("server.p12").absolute(), Path("root.p12").absolute()
    verdicts = []
    with jvm.run("MutualTlsServer", *stores, "password", len(clients)) as printed:
        address = "127.0.0.1", int(printed.readline())
        for keystore in clients:
            Path("client").write_bytes(keystore)
            context = ssl.create_default_context(cadata=pem(root).decode())
            context.load_cert_chain("client")
            with (
                socket.create_connection(address, HANGS_S) as raw,
                context.wrap_socket(raw, server_hostname="localhost") as tls,
                suppress(OSError),
            ):
                tls.recv(1)
            verdicts.append(printed.readline().strip())
    return verdicts


def _assert_java_accepts_only_servers(jvm, root):
    verdicts = _log_in_to_java(jvm, root, [*map(_issue, CLIENTS + SERVERS)])
    *clients, listener = verdicts[: len(CLIENTS)]
    assert all("name constraints" in it for it in clients), verdicts
    assert "Extended key usage does not permit" in listener
    assert verdicts[len(CLIENTS) :] == ["accepted"] * len(SERVERS)  # as the import says


def _requested(ca_id="cluster-g1"):
    return csr(ca_id).extensions.get_extension_for_class(x509.NameConstraints)


def _replace_names(kind, *permitted, excluded=()):
    """Return the CSR's name constraints, with others for one type of name."""
    asked = _requested().value
    return x509.NameConstraints(
        [*(it for it in asked.permitted_subtrees if not isinstance(it, kind)), *permitted],
        [*(it for it in asked.excluded_subtrees if not isinstance(it, kind)), *excluded] or None,
    )


def _network(text):
    return x509.IPAddress(ip_network(text))


@pytest.mark.parametrize("is_constrained", [False, True])
def test_java_server_that_trusts_the_root_refuses_client_certificates(cluster, jvm, is_constrained):
    """Below a constrained CA, Java merges the constraints, and loses some permitted names."""
    signer = ISSUING
    if is_constrained:
        asked = (_requested(f"{name}-g1").value.permitted_subtrees for name in CaName)
        domains = {it for item in asked for it in item if isinstance(it, x509.DNSName)}
        signer = CompanyCa("CN=Servers", ROOT, x509.NameConstraints(domains, None))
    chains = [it for name in CaName for it in signer.sign(csr(f"{name}-g1"))]
    output = run_ca(cluster, *save_response(*chains))
    _assert_java_accepts_only_servers(jvm, ROOT.chain[0])
    assert "warning" not in output and "accept as clients the certificates of this" in output


@vault.needs_openbao
def test_openbao_keeps_the_restrictions_with_the_command_of_the_manual(cluster, jvm, tmp_path):
    page = (PROJECT / "docs/company-root.md").read_text()
    example = "vault write" + page.partition("vault write")[2].partition("```")[0]
    commands = "".join(example.replace("cluster-g1", f"{name}-g1") for name in CaName)
    (tmp_path / "bao").mkdir()
    with vault.running(tmp_path / "bao") as bao:
        bao.call("sys/mounts/pki", type="pki", config={"max_lease_ttl": "87600h"})
        options = {"key_type": "ec", "common_name": "Bank root", "ttl": "87600h"}
        Path("root").write_text(
            bao.call("pki/root/generate/internal", **options)["data"]["certificate"]
        )
        vault.as_printed(bao, f"set -e; export VAULT_ADDR={bao.address}\n{commands}", tmp_path)
    output = run_ca(cluster, "import", "-y", "root", *(f"{name}-g1.pem" for name in CaName))
    assert "warning" not in output
    _assert_java_accepts_only_servers(
        jvm, *keystores.parse_pem_certificates(Path("root").read_bytes())
    )


def test_request_is_usable_for_go_and_says_what_it_cannot_prevent(cluster):
    assert not _requested().critical
    text = " ".join(Path("ca-requests", CLUSTER, "clients-g1.txt").read_text().split())
    assert "the subject OU=clients,O=payments, the subject OU=users,O=payments" in text
    assert "Not critical" in text and "accept as clients the certificates of this" in text


def test_import_says_what_the_chain_permits(cluster):
    output = run_ca(cluster, *save_response(*ISSUING.sign(csr("zookeeper-g1"))))
    assert (
        "zookeeper-g1: the chain permits serverAuth; path length 0; DNS:localhost, DNS:zk1.test, "
        "IP:10.0.0.0/24, the subject O=payments, except the subject CN=brokers,OU=brokers,"
    ) in output


_EXCESS = {
    "serverAuth and clientAuth, so also Go": lambda: x509.ExtendedKeyUsage(
        [SERVER_AUTH, CLIENT_AUTH]
    ),
    "any extended key usage": lambda: x509.ExtendedKeyUsage(
        [SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE]
    ),
    "serverAuth and 1.3.6.1.5.5.7.3.3": lambda: x509.ExtendedKeyUsage(
        [SERVER_AUTH, ExtendedKeyUsageOID.CODE_SIGNING]
    ),
    "can create further CAs": lambda: ANY_DEPTH,
    "does not exclude the subject OU=operators": lambda: _replace_names(x509.DirectoryName),
    "subjects outside this cluster": lambda: _replace_names(
        x509.DirectoryName, excluded=_requested().value.excluded_subtrees
    ),
    "not restrict IP addresses": lambda: _replace_names(
        x509.IPAddress, excluded=[_network("192.168.0.0/16")]
    ),
    "IP addresses, so": lambda: _replace_names(x509.IPAddress, _network("0.0.0.0/0")),
    "not restrict DNS names": lambda: _replace_names(x509.DNSName, x509.DNSName("")),
    "also permits DNS:test,": lambda: _replace_names(
        x509.DNSName, x509.DNSName("test"), x509.DNSName("invalid")
    ),
    "also permits IP:10.0.0.0/8": lambda: _replace_names(x509.IPAddress, _network("10.0.0.0/8")),
}


@pytest.mark.parametrize("warning", _EXCESS)
def test_import_warns_of_anything_beyond_the_request(cluster, warning):
    output = run_ca(cluster, *save_response(*ISSUING.sign(csr(), _EXCESS[warning]())))
    assert any(it.startswith("warning: ") and warning in it for it in output.splitlines()), output


def test_wider_chain_replaces_one_as_requested_only_with_a_confirmation(cluster):
    run_ca(cluster, *save_response(*ISSUING.sign(csr())))
    before = load(CA).get_generation(CaName.CLUSTER, 1).chain
    words = save_response(*ISSUING.sign(csr(), ANY_DEPTH))
    result = CliRunner().invoke(main, ["ca", "import", words[-1], *INVENTORY], "n\n")
    assert result.exit_code == 1 and "despite the warnings" in result.output
    assert load(CA).get_generation(CaName.CLUSTER, 1).chain == before
    run_ca(cluster, *words)
    assert load(CA).get_generation(CaName.CLUSTER, 1).chain != before


def test_restrictions_of_an_intermediate_ca_count_but_not_those_of_the_root(cluster):
    own = load(CA).get_generation(CaName.CLUSTER, 1).certificate  # it has no restrictions
    restrictions = (
        x509.ExtendedKeyUsage([SERVER_AUTH]),
        _replace_names(x509.UniformResourceIdentifier),
    )
    for parent, is_restricted in ((ROOT, True), (None, False)):
        signer = CompanyCa("CN=Servers", parent, *restrictions)
        output = run_ca(cluster, *save_response(*signer.sign(own)))
        for excess in ("any extended key usage", "does not exclude", "does not restrict"):
            assert (excess not in output) == is_restricted


def test_names_are_compared_with_the_inventory_without_the_cas_own_csr(cluster):
    words = save_response(*ISSUING.sign(csr()))
    folder = Path("ca-requests", CLUSTER)
    (folder / "clients-g1.csr").replace(folder / "cluster-g1.csr")
    assert "also permits DNS:localhost" in run_ca(cluster, *words)


def test_replaced_chain_without_subjects_still_admits_bundles_and_is_reported(cluster, jvm):
    former = ISSUING.sign(csr(), _replace_names(x509.DirectoryName))
    run_ca(cluster, *save_response(*former))
    operator = _issue(profiles.operator(CLUSTER, "on_call"))
    assert _log_in_to_java(jvm, former[-1], [operator]) == ["accepted"]
    output = run_ca(cluster, *save_response(*ISSUING.sign(csr())))
    assert "the replaced chain cluster-g1.1.crt" in output and output.count("warning") == 1
    assert f"revoke serial {former[0].serial_number:#x}, and rotate" in output
