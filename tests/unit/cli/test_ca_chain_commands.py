"""`strongbox ca request` and `ca import`. OpenSSL and Java judge the chains that they store."""

# ruff: noqa: F811

import shutil
import subprocess
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, pkcs7

from strongbox.cli import main
from strongbox.operator_io import atomic_write
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki import keystores, name_constraints
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls import ca_chain, crypto_assets, expiry_report
from tests.support.cli.ca_chain import CA, cluster, csr, refused, run_ca, save_response  # noqa: F401
from tests.support.pki import ca_directory
from tests.support.pki.ca_directory import directory_of, load
from tests.support.pki.company_ca import (
    ANY_DEPTH,
    DAY,
    ISSUING,
    NOW,
    ROOT,
    CompanyCa,
    printable,
    reverse,
)
from tests.support.pki.tls import CLUSTER, make_authority, pem
from tests.support.roles.messages.bundles import INVENTORY

DATA = Path(__file__).parents[2] / "data"
SETTINGS = TlsSettings.load({})
OTHER_KEY_ID = x509.SubjectKeyIdentifier(bytes(20))


def _ca():
    return load(CA).get_generation(CaName.CLUSTER, 1)


def _permit(*names):
    return x509.NameConstraints(names, None)


def _directory_name(text):
    return x509.DirectoryName(x509.Name.from_rfc4514_string(text))


def test_request_has_what_a_pki_team_asks_for(cluster):
    own, request = _ca().certificate, csr()
    assert request.is_signature_valid and request.public_key() == own.public_key()
    assert request.subject.public_bytes() == own.subject.public_bytes()
    assert all(it in request.extensions for it in own.extensions)
    text = Path("ca-requests", CLUSTER, "zookeeper-g1.txt").read_text()
    assert "DNS:localhost, DNS:zk1.test, IP:10.0.0.0/24, the subject O=payments\n" in text
    assert "path length 0" in text
    assert "choose from cluster" in refused(cluster, "request", "client")
    for name in ("*.example.com", "10.0.0.1/8", "a.example,b.example", ""):
        assert "give one domain" in refused(cluster, "request", "--permit", name)
    Path("file").touch()
    assert "another --out" in refused(cluster, "request", "--out", "file")


def test_proposed_constraints_leave_room_for_hosts_but_no_type_of_name_open():
    spec = profiles.broker_internal(CLUSTER, "k1.bank.test", [], ["a.bank.test", "lb.cloud.test"])
    proposed = name_constraints.propose_name_constraints([spec])
    assert [it.value for it in proposed.permitted_subtrees] == ["bank.test", "lb.cloud.test"]
    assert [str(it.value) for it in proposed.excluded_subtrees] == ["0.0.0.0/0", "::/0"]
    spec = profiles.broker_internal(CLUSTER, "10.1.2.3", ["fd00::1"])
    proposed = name_constraints.propose_name_constraints([spec]).permitted_subtrees
    assert [str(it.value) for it in proposed] == ["invalid", "10.1.2.0/24", "fd00::/64"]


@pytest.mark.parametrize("is_excluded", [False, True])
@pytest.mark.parametrize(
    "subtree",
    [
        *map(
            x509.DNSName, ("BANK.test", ".bank.test", "k1.bank.test", ".k1.bank.test", "ank.test")
        ),
        *(x509.IPAddress(ip_network(it)) for it in ("10.0.0.0/8", "10.0.0.0/32", "::/0")),
        *map(_directory_name, ("O=Payments", "O=Bank", "OU=brokers")),
        x509.RFC822Name("bank.test"),
    ],
)
def test_name_constraints_are_evaluated_as_openssl_does(tmp_path, subtree, is_excluded):
    ca, key = make_authority(CaName.CLUSTER, now=NOW)
    constraints = x509.NameConstraints(None, [subtree]) if is_excluded else _permit(subtree)
    chain = ISSUING.sign(ca.certificate, constraints)
    spec = profiles.broker_internal(CLUSTER, "k1.bank.test", ["10.0.0.1"])
    leaf = profiles.issue_leaf_certificate(spec, ca.certificate, key, DAY, NOW).certificate
    is_allowed = not name_constraints.describe_forbidden_names(chain, [spec])
    assert is_allowed == _is_valid_for_openssl(tmp_path, (leaf, *chain[:-1]), chain[-1])


def _is_valid_for_openssl(folder, chain, root):
    (folder / "chain").write_bytes(pem(*chain))
    (folder / "root").write_bytes(pem(root))
    command = "openssl verify -x509_strict -purpose sslserver -trusted root -untrusted chain chain"
    return subprocess.call(command.split(), cwd=folder) == 0


@pytest.mark.parametrize(
    ("subject", "changes", "warning"),
    [
        pytest.param(lambda it: it, [], "", id="unchanged, as AWS Private CA"),
        pytest.param(printable, [], "Go clients", id="re-encoded, as AD CS"),
        pytest.param(reverse, [ANY_DEPTH], "", id="reversed, as EJBCA"),
        pytest.param(
            lambda _: x509.Name.from_rfc4514_string("CN=Kafka CA 7,O=Bänk,C=DE"),
            [x509.BasicConstraints(True, 1), OTHER_KEY_ID],
            "",
            id="a mandated subject",
        ),
    ],
)
def test_usual_responses_work_with_the_root_and_with_a_bundle(
    cluster, jvm, subject, changes, warning
):
    output = run_ca(cluster, *save_response(*ISSUING.sign(csr(), *changes, subject=subject)))
    assert warning in output and ("warning" in output) == bool(warning)
    assert "clients-g1: has no chain yet" in output and "sha256" in output
    ca, directory = _ca(), directory_of(CA)
    assert "already imported" in run_ca(cluster, *save_response(*ca.chain))
    spec, now = profiles.broker_internal(CLUSTER, "localhost"), NOW.now(NOW.tzinfo)
    leaf = directory.keyring.issue_certificate(spec, ca, DAY, now)
    Path("password").write_text("password")
    Path("server").write_bytes(keystores.encode_pem_keystore(leaf) + pem(*ca.chain[:-1]))
    subprocess.check_call(keystores.pem_to_pkcs12_command("password", "server", "server.p12"))
    for name, trusted in (("own", ca.certificate), ("root", ca.chain[-1])):
        assert _is_valid_for_openssl(Path(), (leaf.certificate, *ca.chain[:-1]), trusted)
        Path(f"{name}.p12").write_bytes(keystores.encode_pkcs12_truststore([trusted], "password"))
    # Both ends present the chain. The server trusts the cluster's CA, and the client the root.
    stores = ("server.p12", "own.p12", "password", "server.p12", "root.p12", "password")
    with jvm.run("TlsHandshake", *(cluster.folder / it for it in stores)) as printed:
        assert printed.readline().startswith("TLSv1.3 | ")


def test_import_takes_several_formats_in_any_order_and_remembers_the_issuers(cluster):
    chains = {name: ISSUING.sign(csr(f"{name}-g1")) for name in CaName}
    expired = ROOT.sign(ISSUING, days=-1, age=9)[0]
    Path("a").write_bytes(chains["cluster"][0].public_bytes(Encoding.DER))
    Path("b").write_bytes(pkcs7.serialize_certificates([*chains["clients"]][::-1], Encoding.DER))
    Path("c").write_text(pem(expired, chains["zookeeper"][0]).decode(), "utf-16", newline="\r\n")
    assert "c: CN=Bank issuing CA is in no chain" in run_ca(cluster, "import", "-y", "c", "b", "a")
    assert {ca.name: ca.chain for ca in load(CA).all_generations()} == chains
    renewed = ISSUING.sign(csr())
    save_response(renewed[0])
    run_ca(cluster, "import", "signed")  # asks nothing, as the root stays
    assert _ca().chains == {1: chains["cluster"], 2: renewed}
    assert "cluster-g1: chain to CN=Bank root until" in run_ca(cluster, "show", "--check")
    _ca().get_chain_path(2).unlink()
    assert "does not list the chain cluster-g1.1.crt" in refused(cluster, "show", "--check")


def _below(*changes, **options):
    return CompanyCa("CN=Other", ROOT, *changes, **options).sign


def _deep(request):
    ca = ROOT
    for level in range(6):
        ca = CompanyCa(f"CN=Level {level}", ca)
    return ca.sign(request)


_sign = ISSUING.sign
_MISTAKES = {
    "CN=Bank root is missing": lambda request: _sign(request)[:2],
    "CN=Bank issuing CA is missing": lambda request: (
        _below()(request)[1:] + CompanyCa("CN=x", ISSUING).sign(request)[:2]
    ),
    "did not sign": lambda request: (*_sign(request)[:2], *CompanyCa().chain),
    "is for another key": lambda request: CompanyCa(request.subject.rfc4514_string(), ROOT).chain,
    "have serial number": lambda request: CompanyCa(request.subject.rfc4514_string(), ROOT).chain,
    "no certificate in these files": lambda _: (*ISSUING.chain, _ca().certificate),
    "name only one": lambda request: _sign(request) + _sign(request),
    "expired on": lambda request: _sign(request, days=-1, age=2),
    "is not valid before": lambda request: _sign(request, age=-1),
    "lacks CA:TRUE": lambda request: _sign(request, x509.BasicConstraints(False, None)),
    "keyCertSign: have it reissued": lambda request: CompanyCa(
        "CN=Old root", None, x509.BasicConstraints(False, None)
    ).sign(request),
    "or keyCertSign": lambda request: _sign(request, profiles.build_key_usage("ec-p256")),
    "CN=Other lacks the extended": _below(x509.ExtendedKeyUsage([profiles.CLIENT_AUTH])),
    "has path length 0, but needs 1": _below(x509.BasicConstraints(True, 0)),
    "needs path length 1": lambda request: _sign(request, subject=reverse),
    "key identifier was changed": lambda request: _sign(request, OTHER_KEY_ID),
    "not permit DNS:kafka2.test, DNS:kafka3.test": _below(_permit(x509.DNSName("kafka1.test"))),
    "not permit the subject CN=payments cluster": _below(
        _permit(_directory_name("OU=brokers,O=payments"))
    ),
    "requireExplicitPolicy": _below(x509.PolicyConstraints(0, None)),
    "critical extension 1.2.3": _below(
        x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3"), b"")
    ),
    "malformed name or extension": _below(
        x509.UnrecognizedExtension(x509.NameConstraints.oid, b"x")
    ),
    "an Ed25519 key": _below(key=ed25519.Ed25519PrivateKey.generate()),
    "RSA key of 1024 bits": _below(key=rsa.generate_private_key(65537, 1024)),
    "a string type that Java": lambda request: _sign(
        request, subject=lambda it: printable(it, "BMPString")
    ),
    "in UniversalString": lambda request: _sign(
        request, subject=lambda it: printable(it, "UniversalString")
    ),
    "constraint 'test.'": _below(_permit(x509.DNSName("test."), x509.DNSName("test"))),
    "constraint 'https://a'": _below(_permit(x509.UniformResourceIdentifier("https://a"))),
    "constraint ''": _below(_permit(x509.RFC822Name._init_without_validation(""))),
    "constraint '@a'": _below(_permit(x509.RFC822Name._init_without_validation("@a"))),
    "the chain has 8 certificates": _deep,
}


@pytest.mark.parametrize("message", _MISTAKES)
def test_import_names_the_mistake_and_stores_nothing(cluster, message):
    assert message in refused(cluster, *save_response(*_MISTAKES[message](csr())))


def test_one_wrong_response_keeps_the_others_from_being_stored(cluster):
    wrong = _sign(csr("clients-g1"), OTHER_KEY_ID, age=-1)
    assert refused(cluster, *save_response(*_sign(csr()), *wrong)).count("clients-g1: ") == 2


def test_files_without_certificates_are_named(cluster):
    for file, message in (
        ("absent", "No such file"),
        ("ca", "Is a directory"),
        ("/dev/zero", "larger than 1 MiB"),
        (f"ca-requests/{CLUSTER}/cluster-g1.csr", "holds a CSR"),
    ):
        assert message in refused(cluster, "import", file)


def test_another_root_needs_confirmation(cluster):
    run_ca(cluster, *save_response(*_sign(csr())))
    save_response(*CompanyCa("CN=New\x1b root").sign(_ca().certificate))
    # The new chain is also wider than the old one, so a second question follows.
    for answer, count in (("n", 1), ("y\nn", 1), ("y\ny", 2)):
        output = CliRunner().invoke(main, ["ca", "import", "signed", *INVENTORY], answer).output
        assert "its root changes" in output and "does not restrict DNS names" in output
        assert len(_ca().chains) == count and "\x1b" not in output


def test_listener_may_trust_a_sibling_ca_but_none_above_ours(cluster):
    listener = {"port": 9097, "issuers": "corporate", "applications": {"shop": "CN=shop"}}
    cluster.write(kafka_listeners={"COMPANY": listener | {"auth": "certificate"}})
    Path("corporate").write_bytes(pem(*ROOT.chain))
    assert "trusts CN=Bank root, which is above" in refused(cluster, *save_response(*_sign(csr())))
    Path("corporate").write_bytes(pem(CompanyCa("CN=Users", ROOT).chain[0]))
    run_ca(cluster, *save_response(*_sign(csr())))


def test_chain_that_no_server_would_present_is_refused(cluster):
    cluster.write(tls_client_issuer="external")
    assert "signs no server" in refused(cluster, *save_response(*_sign(csr("clients-g1"))))
    cluster.write(tls_ca_chains=False)
    assert "tls_ca_chains is False" in refused(cluster, "request")


@pytest.mark.parametrize("number", [4, 5])
def test_folder_of_an_earlier_format_is_converted_first(cluster, number):
    ca_directory.as_format(number, CA)
    words = save_response(*_sign(csr()))
    assert "convert it with `strongbox ca sign" in refused(cluster, *words)
    (CA / "chains").mkdir()
    shutil.copy("signed", _ca().get_chain_path(1))
    assert "is missing, though this cluster has one" in refused(cluster, "show", "--check")
    _ca().get_chain_path(1).unlink()
    run_ca(cluster, "sign", "-y")
    run_ca(cluster, *words)


def test_interrupted_import_leaves_a_valid_folder(cluster, monkeypatch):
    run_ca(cluster, *save_response(*_sign(csr())))
    words = save_response(*_sign(csr()))
    with monkeypatch.context() as patch:
        patch.setattr(
            atomic_write, "create_atomically", lambda *_: Path("/dev/full").write_text("x")
        )
        assert "No space left" in cluster.run("ca", *words, *INVENTORY).output
    run_ca(cluster, "show", "--check")
    run_ca(cluster, *words)
    assert len(_ca().chains) == 2


def test_damaged_or_misplaced_chain_is_named(cluster):
    run_ca(cluster, *save_response(*_sign(csr())))
    file = _ca().get_chain_path(1)
    for content, message in ((b"x", "is damaged"), (pem(*ISSUING.chain), "is not a chain of")):
        file.write_bytes(content)
        assert f"{file} {message}" in refused(cluster, "show")


def test_ca_is_not_created_beside_the_chain_of_a_lost_one(cluster):
    run_ca(cluster, *save_response(*_sign(csr())))
    for file in CA.glob("cluster-g1.*"):
        file.unlink()
    assert "chain of a CA that is gone" in cluster.run("ca", "init", *INVENTORY).output
    shutil.rmtree(CA / "chains")
    run_ca(cluster, "init", "--replace-lost")


def test_weak_or_unportable_constraints_get_warnings(cluster):
    constraints = _permit(
        x509.DNSName(".test"), x509.DNSName("invalid"), _directory_name("O=payments")
    )
    output = run_ca(cluster, *save_response(*_sign(csr(), constraints)))
    assert all(it in output for it in ("IP addresses", "Go does not support", "leading dot"))


def test_reports_show_the_earliest_expiry_the_root_and_a_missing_chain(cluster):
    def problems(days):
        entries = expiry_report.report_ca_certificates(load(CA), SETTINGS, NOW + days * DAY)
        return {it.name: it.problem for it in entries if it.problem}

    run_ca(cluster, *save_response(*_below(days=400)(csr())))
    assert problems(309) == {}
    assert problems(311) == {"cluster g1 chain": "renewal is due"}
    assert problems(2999) == {"cluster g1 chain": "expired", "cluster g1 root": "renewal is due"}
    listed = {it.subject: it.purpose for it in crypto_assets.list_ca_inventory_entries(load(CA))}
    assert listed["CN=Bank root"] == "company's root"
    ca_directory.rotate(CA, CaName.CLUSTER, RotationStage.ISSUING)
    assert problems(1).keys() == {"cluster g2 chain"}
    assert "cluster-g2.csr" in run_ca(cluster, "request", "cluster")


def test_stored_chains_of_format_7_stay_readable(tmp_path):
    """`cluster` has a renewed chain, and `clients` one with a link certificate."""
    for name in ("format-6", "format-7"):
        shutil.copytree(DATA / name, tmp_path, dirs_exist_ok=True)
    directory = directory_of(tmp_path / CA)
    chained = {ca.id: ca for ca in directory.cas.all_generations() if ca.chain}
    then = chained["clients-g1"].chain[0].not_valid_before_utc
    assert replace(directory, now=then).authenticate()
    assert {name: (len(it.chains), len(it.chain)) for name, it in chained.items()} == {
        "cluster-g1": (2, 3),
        "clients-g1": (1, 4),
    }
    for ca in chained.values():
        assert ca_chain.list_paths_to_roots(ca.chain[0], ca.chain, then)[0] == ca.chain
