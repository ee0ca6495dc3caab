"""The check `stores.certificates` on a host whose CA has a chain to a company's root."""

import os

import pyrage
import pytest
from cryptography import x509

from strongbox.pki import ca_lifecycle, name_constraints
from strongbox.pki import certificate_profiles as profiles
from tests.fake.conftest import ended, forked_run
from tests.support.pki import ca_directory
from tests.support.pki.ca_directory import NOW, PASSPHRASE, WORDS
from tests.support.pki.company_ca import ISSUING
from tests.support.pki.tls import CLUSTER, FastAge
from tests.support.recorded.ca_directory import DEPLOY, SITE

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")
_CHECK = """
from strongbox.roles.tls.checks import check_certificates

result = check_certificates.judge(host)
print("findings:", len(result.findings), "evidence:", result.evidence)
"""


@pytest.mark.parametrize("is_former", [False, True])
def test_check_shows_what_a_chain_permits_and_warns_of_an_earlier_releases(
    tmp_path, monkeypatch, ready, is_former
):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    cas = ca_lifecycle.create_initial_cas(tmp_path / "ca", CLUSTER, PASSPHRASE, NOW)
    ca = cas.get_generation(profiles.CaName.CLUSTER, 1)
    specs = [profiles.broker_internal(CLUSTER, "kafka1.test", ["10.0.0.1"])]
    constraints = name_constraints.propose_name_constraints(specs)
    if not is_former:
        constraints = name_constraints.add_subject_constraints(constraints, ca.certificate, specs)
    usage = x509.ExtendedKeyUsage([profiles.SERVER_AUTH])
    ca_directory.store_chain(cas.folder, ca, ISSUING.sign(ca.certificate, constraints, usage))
    (tmp_path / "tls").mkdir()
    (tmp_path / "inventory.py").write_text("hosts = [('@local', {'_sudo': False})]\n")
    paths = {"ca": str(tmp_path / "ca"), "base": str(tmp_path / "tls" / "internal")}
    words = ["pyinfra", str(tmp_path / "inventory.py"), str(tmp_path / "deploy.py"), "-y"]
    for steps in (SITE, _CHECK):
        (tmp_path / "deploy.py").write_text(DEPLOY.format(dry=False, steps=steps, **paths))
        output = ended(forked_run(ready, tmp_path, words, {"STRONGBOX_CA_PASSPHRASE": WORDS}), 0)
    assert "findings: 0" in output and "permits serverAuth; path length 0; DNS:kafka1" in output
    warning = "CA cluster-g1: the chain does not exclude the subject OU=operators"
    assert output.count(warning) == (2 if is_former else 0)  # in the log and in the evidence
    assert ("warning: " in output) == is_former
