"""Real pyinfra runs that write stores to a local folder, from CA directories that were changed."""

import datetime
import os
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pyrage
import pytest
from cryptography import x509

from strongbox.pki import anchor_conversions, ca_lifecycle, keystores
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaMissingError, RotationStage
from tests.fake.conftest import ended, forked_run
from tests.support.pki import ca_directory, signing_ca
from tests.support.pki.ca_directory import NOW, PASSPHRASE, WORDS, anchor_of, snapshot
from tests.support.pki.company_ca import ISSUING, ROOT
from tests.support.pki.tls import CLUSTER, FastAge, pem
from tests.support.recorded.ca_directory import ANNOUNCE, DEPLOY, SITE

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")
NAME = CaName.CLUSTER
# The same, with a second host that --limit excludes. Its stores are in another local folder.
WITH_OTHER_HOST = """
from dataclasses import replace
from pyinfra import inventory

inventory.get_host("@fake/other").get_fact = inventory.get_host("@local").get_fact
other = replace(host, name="@fake/other", stores={{{base!r}: next(iter(stores.values()))}})
deploy_key_and_trust_stores(host, lambda: [host, other])
"""
# What deploys/rotate_certs.py does with rotate=recover, before the restarts.
RECOVER = """
from strongbox.roles.tls.rotation import expiry_recovery
from strongbox.roles.tls.rotation.participants import RotationHosts
from strongbox.roles.tls.rotation.settings import RotateSettings

rotation = RotationHosts(
    {"@local": host}, {}, RotateSettings.load({"rotate": "recover"}), None, None
)
expiry_recovery.plan_expiry_recovery(rotation, lambda: False)
expiry_recovery.replace_expired_cas_and_stores(rotation)
"""
# The steps of a scheduled renewal that write to the CA directory.
RENEW = ANNOUNCE.replace('{"rotate": "ca", "rotate_ca": "cluster,clients"}', "{}") + (
    "deploy.operations.advance_ca_rotation_stages = lambda *_: None\n"
    "deploy.run_advance_ca_stages_step(rotation, deploy.RotationStep.TRUST)\n"
)
# A whole run of deploys/rotate_certs.py with the given settings, while the service is stopped.
_ROTATE = """
from strongbox.roles.tls.rotation import deploy
from strongbox.roles.tls.rotation.settings import RotateSettings
from strongbox.services.host.service_state import ServiceState

stopped = ServiceState(running=False, enabled=True, started_with=dict(), stores="")
settings = RotateSettings.load({})
hosts = deploy.RotationHosts({{"@local": host}}, dict(), settings, lambda _: stopped, lambda _: 0)
plan = deploy.plan_cert_rotation(hosts)
deploy.run_create_cas_step(hosts, plan)
deploy.run_update_truststores_step(hosts, plan, deploy.RotationStep.TRUST)
deploy.run_advance_ca_stages_step(hosts, deploy.RotationStep.TRUST, plan)
deploy.run_issue_certificates_step(hosts, plan)
deploy.run_advance_ca_stages_step(hosts, deploy.RotationStep.ISSUE, plan)
deploy.run_update_truststores_step(hosts, plan, deploy.RotationStep.DROP)
deploy.check_rotation_complete(hosts)
"""
PUT_BACK = "was converted from an older CA directory than the one that"
_REPLACE = "from dataclasses import replace\nhost = replace"


@dataclass
class Host:
    folder: Path
    ca: Path
    ready: Any

    @property
    def tls(self):
        return self.folder / "tls"

    def run(self, code, *messages, how="-y", passphrase="", steps=SITE, limit=False):
        deploy, inventory = self.folder / "deploy.py", self.folder / "inventory.py"
        paths = {"ca": str(self.ca.parent), "base": str(self.tls / "internal")}
        deploy.write_text(DEPLOY.format(dry=how == "--dry", steps=steps, **paths))
        hosts = [("@local", {"_sudo": False}), *([("@fake/other", {})] if limit else [])]
        inventory.write_text(f"hosts = {hosts!r}\n")
        words = ["pyinfra", str(inventory), str(deploy), how, "--limit", "@local"]
        variables = {"STRONGBOX_CA_PASSPHRASE": passphrase} if passphrase else {}
        return ended(forked_run(self.ready, self.folder, words, variables), code, *messages)

    def changes_nothing(self, code, *messages, **options):
        before = snapshot(self.tls), snapshot(self.ca), snapshot(anchor_of(self.ca))
        output = self.run(code, *messages, **options)
        assert (snapshot(self.tls), snapshot(self.ca), snapshot(anchor_of(self.ca))) == before
        return output

    def trusted(self):
        return keystores.parse_pem_certificates((self.tls / "internal-trust.pem").read_bytes())


@pytest.fixture
def host(tmp_path, monkeypatch, ready):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    (tmp_path / "tls").mkdir()
    return Host(
        tmp_path,
        ca_lifecycle.create_initial_cas(tmp_path / "ca", CLUSTER, PASSPHRASE, NOW).folder,
        ready,
    )


def test_truststore_accepts_a_rotated_successor_ca_but_not_one_planted_in_the_ca_directory(host):
    host.run(0, passphrase=WORDS)
    ca_directory.plant(host.ca, NAME, 2, RotationStage.ANNOUNCED)
    for how in ("-y", "--dry"):
        host.changes_nothing(1, "cluster-g2.announced.crt", "Nothing was changed", how=how)
    for path in host.ca.glob("cluster-g2.*"):
        path.unlink()
    successor = ca_directory.rotate(host.ca, NAME, RotationStage.ANNOUNCED)
    host.run(0)
    assert successor.certificate in host.trusted()


def test_ca_planted_between_planning_and_execution_is_refused(host):
    host.run(0, passphrase=WORDS)
    steps = f"""
from pathlib import Path
from strongbox.pki.cluster_cas import RotationStage
from strongbox.roles.tls.facts import fetch_keystores_uncached
from strongbox.roles.tls.operations import write_key_and_trust_stores
from strongbox.roles.tls.keystore_planning import plan_host_keystore_actions
from tests.support.pki.ca_directory import plant

def read():  # as deploys/rotate_certs.py, which reads the directory again for each step
    plant(Path({str(host.ca)!r}), certificate_profiles.CaName.CLUSTER, 2, RotationStage.ANNOUNCED)
    return plan_host_keystore_actions(host, fetch_keystores_uncached(host))

write_key_and_trust_stores(certificates=host, read=read, expects_change=True)
"""
    host.run(1, "cluster-g2.announced.crt", steps=steps)
    assert len(host.trusted()) == 1


@pytest.mark.parametrize("data_format", [4, 5])
def test_deploys_name_the_conversion_of_an_older_directory_and_work_after_it(host, data_format):
    host.run(0, passphrase=WORDS)
    ca_directory.as_format(data_format, host.ca)
    marker = host.tls / "ca-signed"
    marker.write_text("as in data format 5") if data_format == 5 else marker.unlink()
    for options in ({}, {"how": "--dry"}, {"steps": RENEW}, {"steps": RECOVER}):
        host.changes_nothing(1, "convert it with `strongbox ca sign", passphrase=WORDS, **options)
    ca_directory.convert(host.ca)
    host.run(0, "record that the CA directory has a trust anchor")
    host.changes_nothing(0)


@pytest.mark.parametrize("was_converted", [False, True])
@pytest.mark.parametrize("data_format", [4, 5])
def test_directory_that_was_put_back_is_refused_also_after_its_conversion(
    host, data_format, was_converted
):
    if was_converted:
        ca_directory.as_format_5(host.ca)
        ca_directory.convert(host.ca)
    host.run(0, passphrase=WORDS)
    ca_directory.as_format(data_format, host.ca)
    host.changes_nothing(1, "is missing, though this cluster has one", passphrase=WORDS)
    ca_directory.convert(host.ca)
    for options in ({}, {"how": "--dry"}, {"steps": RENEW}):
        host.changes_nothing(1, PUT_BACK, "--anchor-lost", passphrase=WORDS, **options)
    anchor_conversions.forget_conversions(anchor_of(host.ca))  # as that option does
    host.run(0)


@pytest.mark.parametrize("is_outside_limit", [False, True])
def test_removed_manifests_are_detected_by_a_hosts_marker(host, is_outside_limit):
    ca_directory.as_released(host.ca)
    ca_directory.convert(host.ca)
    (other := host.folder / "other").mkdir()
    marker = (other if is_outside_limit else host.tls) / "ca-signed"
    marker.write_text("as in data format 5")
    options = {"passphrase": WORDS, "limit": True}
    options["steps"] = WITH_OTHER_HOST.format(base=str(other / "internal"))
    for how in ("-y", "--dry"):
        host.changes_nothing(1, PUT_BACK, how=how, **options)
    marker.unlink()
    host.run(0, **options)


def test_ca_retired_by_a_killed_run_cannot_be_reinstated_after_the_next_run(host):
    ca_directory.rotate(host.ca, NAME, RotationStage.ISSUING)
    retired = ca_lifecycle.set_rotation_stage(
        ca_directory.load(host.ca).get_generation(NAME, 1), RotationStage.RETIRED
    )
    host.run(0, passphrase=WORDS)
    ca_lifecycle.set_rotation_stage(retired, RotationStage.ISSUING)
    for path in host.tls.iterdir():
        path.unlink()
    host.changes_nothing(1, "does not list cluster-g1.crt", passphrase=WORDS)


def test_recovery_replaces_the_expired_ca_of_a_converted_directory(host):
    shutil.rmtree(host.ca)
    then = NOW - datetime.timedelta(days=9)
    with pytest.raises(CaMissingError):  # raised as the other CAs are created only below
        ca_lifecycle.create_initial_cas(
            host.ca.parent, CLUSTER, PASSPHRASE, then, days=1, names=[NAME]
        )
    expired = ca_lifecycle.create_initial_cas(
        host.ca.parent, CLUSTER, PASSPHRASE, NOW
    ).get_generation(NAME, 1)
    ca_directory.as_released(host.ca)
    ca_directory.convert(host.ca)
    (host.tls / "internal-trust.pem").write_bytes(pem(expired.certificate))
    warning = "this run replaces CA cluster. This cannot be undone"
    host.run(0, warning, passphrase=WORDS, steps=RECOVER)
    assert host.trusted() == (ca_directory.load(host.ca).get_generation(NAME, 2).certificate,)
    assert "trusted cluster-g1" not in (anchor_of(host.ca) / "cas.txt").read_text()
    host.changes_nothing(0)


def test_ca_rotation_says_if_it_reuses_the_successor_ca(host):
    host.run(0, passphrase=WORDS)
    first = host.run(0, passphrase=WORDS, steps=ANNOUNCE)
    assert "no new" not in first
    host.run(0, "no new cluster CA is created, and g2 stays", passphrase=WORDS, steps=ANNOUNCE)


def test_rotation_refuses_an_expired_successor_ca(host):
    host.run(0, passphrase=WORDS)
    long_ago = NOW - datetime.timedelta(days=9)
    ca_lifecycle.create_next_ca_generation(
        ca_directory.load(host.ca), NAME, PASSPHRASE, long_ago, days=1
    )
    host.changes_nothing(1, "has expired: remove it and", passphrase=WORDS, steps=ANNOUNCE)


def _chain_to_root(host, *changes, generation=1, **options):
    ca = ca_directory.load(host.ca).get_generation(NAME, generation)
    chain = ISSUING.sign(ca.certificate, *changes, **options)
    ca_directory.store_chain(host.ca, ca, chain)
    return chain[:-1]


def _intermediates(host):
    return keystores.parse_pem_certificates((host.tls / "internal.pem").read_bytes())[1:]


def test_outdated_clone_neither_removes_nor_replaces_the_chain_to_a_company_root(host):
    host.run(0, passphrase=WORDS)
    trusted = host.trusted()
    for name in ("unchained", "former"):
        clone = Host(host.folder, host.folder / name / CLUSTER, host.ready)
        shutil.copytree(host.ca, clone.ca)
        shutil.copytree(anchor_of(host.ca), anchor_of(clone.ca))
        chain = _chain_to_root(host)
        host.run(0, "new chain to CN=Bank root", passphrase=WORDS)
        assert (_intermediates(host), host.trusted()) == (chain, trusted)
        clone.changes_nothing(1, "has a chain from cluster-g1", "newest copy", passphrase=WORDS)
    host.changes_nothing(0)
    off = "settings.model_copy(update={'ca_chains': False})"
    host.run(0, passphrase=WORDS, steps=f"{_REPLACE}(host, settings={off})\n{SITE}")
    assert _intermediates(host) == ()


def test_host_of_another_cluster_is_refused_although_it_has_a_chain(host):
    _chain_to_root(host)
    host.run(0, passphrase=WORDS)
    ca_lifecycle.create_initial_cas(host.ca.parent, "other", PASSPHRASE, NOW)
    steps = f"{_REPLACE}(host, cluster='other')\n{SITE}"
    host.changes_nothing(1, "was issued by CN=payments cluster", steps=steps, passphrase=WORDS)


@pytest.mark.parametrize("generation", [1, 2])
def test_new_host_outside_the_name_constraints_is_refused(host, generation):
    ca_directory.rotate(host.ca, NAME, RotationStage.OFFERED)
    _chain_to_root(host, x509.NameConstraints([x509.DNSName("bank")], None), generation=generation)
    for how in ("-y", "--dry"):
        host.changes_nothing(1, "do not permit DNS:kafka1.test", "Nothing was changed", how=how)
    host.changes_nothing(1, "do not permit DNS:kafka1.test", "Nothing was changed", steps=RECOVER)


def test_urgent_ca_rotation_finishes_in_one_run_and_keeps_the_anchor_valid(host):
    _chain_to_root(host)
    host.run(0, passphrase=WORDS)
    settings = {"rotate": "ca", "rotate_ca": "cluster", "rotate_without_chain": True}
    warning = "this run retires CA cluster g1, and hosts then refuse its certificates. This cannot"
    host.run(0, warning, steps=_ROTATE.format(settings), passphrase=WORDS)
    assert host.trusted() == (ca_directory.load(host.ca).get_generation(NAME, 2).certificate,)
    host.changes_nothing(0)


def test_dry_run_shows_a_rotation_that_only_advances_a_ca(host):
    """The first run ends before the stage is recorded, and the next waits for the new chain."""
    _chain_to_root(host)
    host.run(0, passphrase=WORDS)
    first = _ROTATE.format({"rotate": "ca", "rotate_ca": "cluster"})
    host.run(0, steps=first.partition("deploy.run_advance")[0], passphrase=WORDS)
    count = "import pyinfra\nprint('changes:', pyinfra.state.meta[pyinfra.host].ops_change)"
    dry = {"steps": _ROTATE.format({}) + count, "how": "--dry"}
    host.changes_nothing(0, "CA cluster g2 advances to the stage offered", "changes: 1", **dry)
    output = host.run(1, "CA cluster g2 is trusted by every host", steps=_ROTATE.format({}))
    assert "cannot be undone" not in output
    assert "advances" not in host.changes_nothing(0, "changes: 0", **dry)


def test_listener_that_would_trust_a_ca_above_ours_is_refused(host):
    (file := host.folder / "issuers").write_bytes(pem(_chain_to_root(host)[1]))
    ca = ca_directory.load(host.ca).get_generation(NAME, 1)
    ca_directory.store_chain(host.ca, ca, ROOT.sign(ca.certificate))  # the first one stays valid
    stores = f"{{base: replace(it, issuers={str(file)!r}) for base, it in stores.items()}}"
    host.changes_nothing(1, "above this CA", steps=f"{_REPLACE}(host, stores={stores})\n{SITE}")


@pytest.mark.parametrize("is_listed", [True, False], ids=["listed", "earlier release"])
def test_listener_gets_no_ca_that_was_added_to_its_issuers_file_unconfirmed(host, is_listed):
    first, second = (signing_ca.root(name, NOW).root for name in ("First", "Second"))
    (file := host.folder / "issuers").write_bytes(pem(first))
    stores = f"{{base: replace(it, issuers={str(file)!r}) for base, it in stores.items()}}"
    declare, lists = f"{_REPLACE}(host, stores={stores})\n", anchor_of(host.ca) / "issuers"
    host.run(0, "taking on trust: the CA", passphrase=WORDS, steps=declare + SITE)
    if not is_listed:
        shutil.rmtree(lists)
        host.run(0, steps=declare + RENEW)
        assert not lists.exists()
    file.write_bytes(pem(first) + pem(second))
    for steps in (SITE, RENEW):
        host.changes_nothing(1, "does not list the CA", "Second", steps=declare + steps)
    for listed in lists.glob("*"):
        # As `strongbox ca sign` does. A CA that is removed cannot be put back.
        listed.write_text(f"{listed.read_text()}{keystores.certificate_fingerprint(second)}\n")
        file.write_bytes(pem(second))
        host.run(0, steps=declare + SITE)
        assert [*host.trusted()] == [second]
        file.write_bytes(pem(first))
        host.changes_nothing(1, "does not list the CA", "First", steps=declare + SITE)


@pytest.mark.parametrize("is_urgent", [False, True])
def test_ca_rotation_waits_for_the_new_chain_unless_it_is_urgent(host, is_urgent):
    _chain_to_root(host)
    host.run(0, passphrase=WORDS)
    host.run(
        1,
        "would reject cluster-g2",
        steps=_ROTATE.format({"rotate": "ca", "rotate_ca": "cluster"}),
        passphrase=WORDS,
    )
    assert ca_directory.load(host.ca).get_pending_successor(NAME).stage is RotationStage.OFFERED
    chain = () if is_urgent else _chain_to_root(host, generation=2)
    host.run(0, steps=_ROTATE.format({"rotate_without_chain": is_urgent}), passphrase=WORDS)
    assert host.trusted() == (ca_directory.load(host.ca).get_generation(NAME, 2).certificate,)
    assert _intermediates(host) == chain
    check = "from strongbox.roles.tls import checks\nprint(checks._find_chain_problems(host))"
    assert ("g2 chain: there is none" in host.run(0, steps=check)) == is_urgent
