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

from strongbox.roles.messages import signing_keys
from strongbox.roles.tls.pki import ca_lifecycle, keystores
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.cluster_cas import CaMissingError, RotationStage
from tests.fake.ca_directory_support import ANNOUNCE, DEPLOY, SITE
from tests.fake.conftest import ended, forked_run
from tests.support.pki import signing_ca
from tests.support.pki.company_ca import ISSUING, ROOT
from tests.unit import ca_directory
from tests.unit.ca_directory import NOW, PASSPHRASE, WORDS, anchor_of, snapshot
from tests.unit.tls_support import CLUSTER, FastAge, pem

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
from strongbox.services.systemd_commands import ServiceState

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
from strongbox.roles.tls.pki.cluster_cas import RotationStage
from strongbox.roles.tls.facts import fetch_keystores_uncached
from strongbox.roles.tls.operations import write_key_and_trust_stores
from strongbox.roles.tls.keystore_planning import plan_host_keystore_actions
from tests.unit.ca_directory import plant

def read():  # as deploys/rotate_certs.py, which reads the directory again for each step
    plant(Path({str(host.ca)!r}), certificate_profiles.CaName.CLUSTER, 2, RotationStage.ANNOUNCED)
    return plan_host_keystore_actions(host, fetch_keystores_uncached(host))

write_key_and_trust_stores(certificates=host, read=read, expects_change=True)
"""
    host.run(1, "cluster-g2.announced.crt", steps=steps)
    assert len(host.trusted()) == 1


def test_unsigned_ca_directory_of_an_earlier_release_is_adopted_once(host):
    ca_directory.as_released(host.ca)
    signing_keys.add_accepted_public_key(
        host.ca / "issued", "payments", signing_keys.generate_signing_key()
    )
    assert "on trust" not in host.run(
        0, "stays without a trust anchor", passphrase=WORDS, limit=True
    )
    assert "on trust" not in host.changes_nothing(0, "stays without a trust anchor")
    host.changes_nothing(0, "was not written: the passphrase", passphrase="not the right one")

    ca_directory.plant(host.ca, NAME, 2, RotationStage.ANNOUNCED)
    host.changes_nothing(0, "no CA that it trusts has signed", how="--dry")
    host.changes_nothing(1, "cluster-g2.announced.crt is not trusted", passphrase=WORDS)
    for path in host.ca.glob("cluster-g2.*"):
        path.unlink()

    taken = ("taking on trust", "issued/writer-payments.pem")
    host.changes_nothing(0, "will be created", *taken, how="--dry", passphrase=WORDS)
    host.run(0, "was created", *taken, passphrase=WORDS)
    # Simulate a run that was killed before it wrote these files.
    (host.ca / "format").unlink()
    (host.tls / "ca-signed").unlink()
    assert "on trust" not in host.run(0, passphrase=WORDS)
    assert "on trust" not in host.changes_nothing(0, passphrase=WORDS)

    ca_directory.remove_anchor(host.ca)
    host.changes_nothing(1, "is missing, though this cluster has one", passphrase=WORDS)
    (host.tls / "ca-signed").write_text("as in data format 5")
    host.changes_nothing(1, "manifest.json is missing, though", passphrase=WORDS)


def test_format_5_ca_directory_gets_a_trust_anchor_and_cannot_be_reverted_to_format_5(host):
    signing_keys.add_accepted_public_key(
        host.ca / "issued", "payments", signing_keys.generate_signing_key()
    )
    ca_directory.as_format_5(host.ca)
    host.run(0, "stays without a trust anchor", passphrase=WORDS, limit=True)
    (host.tls / "ca-signed").write_text("as in data format 5")
    carried = ("with these signed entries", "issued/writer-payments.pem")
    host.changes_nothing(0, "will be created", *carried, how="--dry")
    # No host trusts the clients CA here, so authenticating it needs the passphrase.
    host.changes_nothing(0, "was not written", "STRONGBOX_CA_PASSPHRASE")
    host.run(0, "review and commit the new trust anchor", *carried, passphrase=WORDS)
    assert not [*host.ca.glob("*manifest*")]
    assert "anchor" not in host.changes_nothing(0).replace("TLS: trust anchor", "").replace(
        str(host.folder), ""
    )
    ca_directory.as_format_5(host.ca)
    for how in ("-y", "--dry"):
        host.changes_nothing(
            1, "is missing, though this cluster has one", how=how, passphrase=WORDS
        )


@pytest.mark.parametrize("data_format", [4, 5])
def test_certificate_renewal_does_not_create_the_trust_anchor_of_an_older_ca_directory(
    host, data_format
):
    signing_keys.add_accepted_public_key(
        host.ca / "issued", "stranger", signing_keys.generate_signing_key()
    )
    ca_directory.as_format(data_format, host.ca)
    for path in host.ca.glob("zookeeper*"):  # the renewal would retire this CA
        path.unlink()
    host.run(0, passphrase=WORDS, limit=True)
    output = host.changes_nothing(0, passphrase=WORDS, steps=RENEW)
    assert output.count("stays without a trust anchor") == 1


def test_format_5_ca_directory_is_authenticated_by_host_truststores_without_the_passphrase(host):
    ca_directory.as_format_5(host.ca)
    for path in host.ca.glob("zookeeper*"):
        path.unlink()
    steps = f"""
spec = certificate_profiles.broker_client_listener("payments", "kafka1.test")
stores[{str(host.tls / "client")!r}] = StoreSpec(spec)
{SITE}
"""
    host.run(0, passphrase=WORDS, steps=steps, limit=True)
    host.run(0, "was created", steps=steps)
    assert (anchor_of(host.ca) / "cas.txt").exists()


def test_removed_ca_manifests_are_detected_through_hosts_outside_the_limit(host):
    ca_directory.as_released(host.ca)
    for store in ("unmarked", "marked"):
        (host.folder / store).mkdir()
    (host.folder / "marked/ca-signed").touch()
    marked, unmarked = (
        WITH_OTHER_HOST.format(base=str(host.folder / store / "internal"))
        for store in ("marked", "unmarked")
    )
    for how in ("-y", "--dry"):
        host.changes_nothing(
            1,
            "manifest.json is missing, though",
            how=how,
            passphrase=WORDS,
            steps=marked,
            limit=True,
        )
    host.run(0, passphrase=WORDS, steps=unmarked, limit=True)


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


def test_recovery_adopts_a_released_directory_and_replaces_its_expired_ca(host):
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
    (host.tls / "internal-trust.pem").write_bytes(pem(expired.certificate))
    warning = "this run replaces CA cluster. This cannot be undone"
    host.run(0, "ca-trust/payments was created", warning, passphrase=WORDS, steps=RECOVER)
    assert host.trusted() == (ca_directory.load(host.ca).get_generation(NAME, 2).certificate,)
    assert "trusted cluster-g1" not in (anchor_of(host.ca) / "cas.txt").read_text()
    host.changes_nothing(0)


def test_ca_rotation_lists_the_signed_entries_it_keeps_and_says_if_it_reuses_the_successor_ca(host):
    signing_keys.add_accepted_public_key(
        host.ca / "issued", "orders", signing_keys.generate_signing_key()
    )
    ca_directory.as_format_5(host.ca)
    host.run(0, passphrase=WORDS, limit=True)
    first = host.run(0, "signed entries: the key ending in", passphrase=WORDS, steps=ANNOUNCE)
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
