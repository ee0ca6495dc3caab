"""What stops `unlock` and a routine renewal, and what does not, in a folder that is in Git."""

import re
import shutil
import time

import pytest

from strongbox.pki import revoked_certificates
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.revoked_hosts import NO_SERIAL, list_own_subjects
from strongbox.roles.tls.host.clock_probe import ClockReading
from strongbox.wiring.prechecks import deployed_commit
from tests.fake.conftest import PROJECT, ended
from tests.support.cluster.git_clones import commit_all, git
from tests.support.hosts.call_replies import answer
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY
from tests.support.recorded.recorded_certificates import NOW
from tests.support.recorded.rotation import Replaced
from tests.support.recorded.unlock import STOPPED

CLIENT = "/srv/strongbox/kafka/tls/client"
#: What each deploy plans if nothing stops it.
WORK = {"unlock": "Kafka: start", "rotate_certs": "keys and certificates of @fake/kafka1"}
NEWER = {"commit": "a" * 40, "tree": "b" * 40, "authorship": "c" * 16, "committed": "9" * 10}
DEAD = {"ssh_hostname": "127.0.0.1", "ssh_port": 1, "ssh_strict_host_key_checking": "yes"}
both = pytest.mark.parametrize("deploy", WORK)


class _Site:
    """Stopped services, and a certificate on kafka1 that is due."""

    def __init__(self, inventory, pyinfra, folder):
        self.inventory, self.pyinfra, self.folder = inventory, pyinfra, folder
        self.hosts = Replaced(inventory, folder / "ca")
        self.hosts.issue("@fake/kafka1", CLIENT, 90 * DAY, 80 * DAY)
        self.hosts.record()
        self.reply(STOPPED)
        shutil.copy(PROJECT / "config.py", folder)
        git(folder, "init")
        commit_all(folder)

    def reply(self, replies, *names):
        for name in names or self.hosts.hosts:
            self.inventory.data(name.removeprefix("@fake/"))["fake_responses"] |= replies

    def has_record(self, record):
        self.reply({"text_file_probes.probe_properties_file": answer(record)})

    def run(self, deploy, *words, mode="--dry", **more):
        path = str(PROJECT / f"deploys/{deploy}.py")
        return self.pyinfra(self.inventory, path, mode, *words, cwd=self.folder, **more)

    def run_with_own_step(self, deploy):
        (self.folder / "own.py").write_text(
            f"from pyinfra.operations import server\nfrom strongbox.deploys import {deploy}\n"
            f"{deploy}()\nserver.shell('true')\n"
        )
        return self.pyinfra(self.inventory, "own.py", "--dry", cwd=self.folder)


@pytest.fixture
def make_site(inventory, pyinfra, tmp_path):
    return lambda: _Site(inventory, pyinfra, tmp_path / "clone")


@pytest.fixture
def site(make_site):
    return make_site()


def _listener(issuers):
    return {"BANK": {"port": 9095, "issuers": str(issuers), "applications": {"a": "CN=a"}}}


@pytest.mark.parametrize("deploy", [*WORK, "try_keys"])
def test_newer_commit_is_a_warning(site, deploy):
    site.has_record(NEWER)
    output = ended(site.run(deploy), 0, "this folder is out of date", WORK.get(deploy, "goes on"))
    assert ("except a replaced host's packages" in output) == (deploy == "unlock")


@pytest.mark.parametrize(
    ("deploy", "setting"),
    [("rotate_certs", "rotate=ca"), ("unlock", "volumes_snapshot_confirm=payments")],
)
def test_newer_commit_stops_what_is_not_routine(site, deploy, setting):
    site.has_record(NEWER)
    ended(site.run(deploy, "--data", setting), 1, "from commit aaaa", "Nothing was changed")


def test_record_of_an_earlier_releases_timer_locks_nobody_out(site):
    head = vars(deployed_commit._inspect_folder(site.folder).head)
    site.has_record({key: head[key] for key in NEWER} | {"edited_in": "d" * 16})
    ended(site.run("rotate_certs", "--data", "rotate=leaf"), 0, "may have settings")


@pytest.mark.parametrize("variables", [{}, {"GIT_CONFIG_COUNT": "x"}], ids=["older", "Git fails"])
def test_renewal_does_not_take_back_a_newer_san(inventory, make_site, variables):
    inventory.everywhere(tls_extra_names=["lb.fake.test"])
    site = make_site()
    inventory.everywhere(tls_extra_names=[])
    site.has_record(NEWER)
    output = ended(site.run("rotate_certs", variables=variables), 0, WORK["rotate_certs"])
    assert "SANs change" not in output and "certificates of @fake/kafka2" not in output


def test_renewal_keeps_a_newer_truststore_and_reports_it(inventory, make_site, tmp_path):
    (tmp_path / "bank.pem").write_bytes(signing_ca.pem(signing_ca.root("Old", NOW - DAY).root))
    inventory.everywhere(kafka_listeners=_listener(tmp_path / "bank.pem"))
    site = make_site()
    ended(site.pyinfra(inventory, before=("-m", "strongbox", "ca", "sign", "--yes", "-i")), 0)
    site.has_record(NEWER)
    output = ended(site.run("rotate_certs"), 1, WORK["rotate_certs"], "keeps trusting a CA")
    assert "TLS: truststores" not in output


def test_older_clone_does_not_continue_a_ca_rotation(site):
    site.hosts.succeed(RotationStage.ANNOUNCED)
    site.has_record(NEWER)
    ended(site.run("rotate_certs"), 1, "a CA is being replaced", "Nothing was changed")


def test_older_clone_gives_a_revoked_host_no_keys(site):
    subjects = list_own_subjects("payments", "kafka1.fake.test")
    entries = [str(RevocationEntry(it, "", int(NOW.timestamp()), (NO_SERIAL,))) for it in subjects]
    site.hosts.revocations = tuple(entries)
    site.hosts.record()
    site.reply(STOPPED)
    site.has_record(NEWER)
    ended(site.run("unlock"), 1, "kafka1: was removed and revoked")
    ended(site.run("site"), 1, "another clone has removed and revoked @fake/kafka1")
    output = ended(site.run("rotate_certs"), 1, "not renewed: @fake/kafka1: was removed and")
    assert WORK["rotate_certs"] not in output


def test_renewal_leaves_out_a_locked_host_a_wrong_clock_and_a_renamed_host(site):
    site.hosts.leaves = {key: it for key, it in site.hosts.leaves.items() if key[0] != "@fake/zk1"}
    site.hosts.record()
    site.reply(STOPPED)
    site.reply({"clock_probe.read_clock": answer(ClockReading(time.time() + 7200))}, "kafka2")
    site.inventory.data("kafka3")["common_hostname"] = "former.fake.test"
    site.has_record(NEWER)
    reasons = ("zk1: has no pem stores", "kafka2: its clock is", "the subject changes")
    output = ended(site.run("rotate_certs"), 1, WORK["rotate_certs"], *reasons)
    assert output.count("not renewed: ") == 3 and "was changed on any host" not in output


def test_applied_renewal_ends_with_1_for_hosts_that_it_left_out(site):
    site.reply({"clock_probe.read_clock": answer(ClockReading(time.time() + 7200))}, "kafka1")
    site.inventory.move("zk1", **DEAD)
    output = ended(site.run("rotate_certs", mode="-y"), 1, "not renewed: @fake/kafka1", "left out")
    assert "stopped:" not in output


def test_renewal_stops_if_this_machines_clock_may_be_wrong(site):
    clock = {"clock_probe.read_clock": answer(ClockReading(time.time() + 7200))}
    site.reply(clock, "zk1", "zk2", "zk3")
    ended(site.run("rotate_certs"), 1, "its clock is", "nothing was changed on any host")


@both
def test_unreachable_host_is_left_out_unless_kafka_needs_it(site, deploy):
    site.inventory.move("zk1", **DEAD)
    output = ended(site.run(deploy), 1, WORK[deploy], "zk1 cannot be reached", "was left out")
    assert re.search(
        rf"when zk1 is back: .*run {deploy.replace('_', '-')} -i \S+$", output, re.MULTILINE
    )
    site.inventory.move("zk2", **DEAD)
    ended(site.run(deploy), 1, "so nothing was changed", "skip_hosts=zk1,zk2")


@both
def test_unrelated_problems_of_the_folder_are_warnings(site, deploy):
    (site.folder / "secrets").mkdir()
    (site.folder / "secrets/password").write_text("secret")
    commit_all(site.folder)
    site.hosts.give("orders")
    (site.hosts.authorities.folder / "issued/client-orders.pem").write_text("damaged")
    site.inventory.everywhere(
        access_topics={"orders": {"partitions": "many"}},
        evidence_typo=1,
        kafka_config={"no.such.property": "1"},
    )
    warnings = ("Git tracks secrets/password", "access_topics", "evidence_typo", "no.such.property")
    ended(site.run(deploy), 0, WORK[deploy], *warnings)


@both
def test_misspelt_rack_is_a_warning(site, deploy):
    for number, rack in enumerate(("dc1", "DC1", "dc2"), 1):
        site.inventory.data(f"kafka{number}")["kafka_rack"] = rack
    ended(site.run(deploy), 0, WORK[deploy], "'dc1' and 'DC1' would be two racks")


@both
def test_unsuitable_archive_is_a_warning(site, deploy):
    site.inventory.everywhere(kafka_archive="https://127.0.0.1:1/kafka_2.13-4.4.0.tgz")
    ended(site.run(deploy), 0, WORK[deploy], "cannot use ZooKeeper")


def test_unlock_needs_no_file_of_external_cas(site):
    site.inventory.everywhere(kafka_listeners=_listener("missing.pem"))
    site.reply({"broker_probe.probe_broker": answer({"has_data": True, "running": True})}, "kafka2")
    ended(site.run("unlock"), 0, WORK["unlock"], "missing.pem")


def test_unlock_needs_no_ca_directory(site):
    shutil.rmtree(site.hosts.folder)
    ended(site.run("unlock"), 0, WORK["unlock"], "trusts CAs that are not in")


def test_invalid_setting_that_a_renewal_uses_is_refused(site):
    site.inventory.everywhere(tls_leaf_dys=30, evidence_typo=1)
    ended(site.run("rotate_certs"), 1, "no host was contacted", "tls_leaf_dys")


def test_bundles_are_checked_for_renewal_despite_an_unrelated_setting(site):
    site.inventory.everywhere(evidence_typo=1)
    command = ("-m", "strongbox", "clients", "renew", "--due", "-i")
    result = site.pyinfra(site.inventory, before=command, cwd=site.folder)
    ended(result, 0, "evidence_typo", "0 bundles renewed")


@pytest.mark.parametrize("deploy", ["unlock", "try_keys"])
def test_own_deploy_with_more_steps_is_refused_from_an_older_clone(site, deploy):
    site.has_record(NEWER)
    ended(site.run_with_own_step(deploy), 1, "from commit aaaa", "Nothing was changed")


def test_own_deploy_with_more_steps_gets_no_defaults_for_its_settings(site):
    site.inventory.everywhere(evidence_typo=1)
    ended(site.run_with_own_step("unlock"), 1, "no host was contacted", "evidence_typo")


def test_empty_ensemble_is_not_started_while_a_broker_is_unreachable(site):
    empty = answer({"has_data": False})
    site.reply({"server_probe.probe_zookeeper": empty, "broker_probe.probe_broker": empty})
    site.inventory.move("kafka1", **DEAD)
    ended(site.run("unlock"), 1, "would know none of their topics")


@pytest.mark.parametrize("is_revoked", [False, True], ids=["deleted", "revoked"])
def test_worker_is_renewed_without_a_connector_that_is_gone(inventory, make_site, is_revoked):
    inventory.groups["connect"] = [("@fake/connect1", {"common_hostname": "connect1.fake.test"})]
    inventory.everywhere(kafka_archive=str(inventory.archive), kafka_archive_sha512="0" * 128)
    inventory.everywhere(connectors={"gone": {"class": "a.Sink", "consumes": ["orders"]}})
    site = make_site()
    stores = site.hosts.hosts["@fake/connect1"].stores
    for base in stores:
        site.hosts.issue("@fake/connect1", base, 90 * DAY, 80 * DAY)
    (gone,) = (base for base in stores if base.endswith("-gone"))
    if is_revoked:
        subject = stores[gone].spec.subject.rfc4514_string()
        entry = RevocationEntry(subject, "", int(NOW.timestamp()), (NO_SERIAL,))
        site.hosts.revocations = (str(entry),)
    else:
        del site.hosts.leaves["@fake/connect1", gone]
    site.hosts.record()
    site.reply(STOPPED | {".probe_worker": answer({})})
    site.has_record(NEWER)
    output = ended(site.run("rotate_certs"), 1, "not renewed: @fake/connect1")
    assert re.findall(r"issue +@fake/connect1 +(\S+)", output) == ["kafka", "rest"]


def _make_unlockable(site):
    site.hosts.issue("@fake/kafka1", CLIENT, 90 * DAY, DAY)
    site.hosts.record()
    site.reply(STOPPED | {".wait_until_": answer(None)})


def _revoke_on_hosts(site):
    entry = RevocationEntry("CN=orders,OU=clients,O=payments", "b2")
    site.hosts.revocations = (str(entry),)
    _make_unlockable(site)
    return entry


@both
def test_clone_knows_of_a_colleagues_revocation_and_can_pull_it(site, deploy, tmp_path):
    entry, colleague = _revoke_on_hosts(site), tmp_path / "colleague"
    git(tmp_path, "clone", site.folder, colleague)
    revoked_certificates.add_revoked_certificates(colleague / "ca-trust/payments", [entry])
    commit_all(colleague, "Revoke a certificate")
    output = ended(site.run(deploy, mode="-y"), 0)
    assert git(site.folder, "status", "--porcelain", "ca", "ca-trust") == ""
    assert "git pull" in output
    folders = site.folder / "ca/payments", site.folder / "ca-trust/payments"
    assert revoked_certificates.list_known_revocations(*folders) == {entry}
    git(site.folder, "pull", "--autostash", colleague)


def test_unlock_restores_the_list_of_revocations_without_git(site):
    entry = _revoke_on_hosts(site)
    shutil.rmtree(site.folder / ".git")
    ended(site.run("unlock", mode="-y"), 0)
    listed = revoked_certificates.locate_revoked_certificates(site.folder / "ca-trust/payments")
    assert str(entry) in listed.read_text()


@pytest.mark.parametrize("is_outdated", [False, True], ids=["invalid setting", "outdated"])
def test_unlock_does_not_advise_applying_what_is_not_the_declaration(site, is_outdated):
    _make_unlockable(site)
    site.reply({".probe_paths": answer({})})
    if is_outdated:
        site.has_record(NEWER)
    else:
        site.inventory.everywhere(access_topics=5)
    assert "strongbox run site" not in ended(site.run("unlock", mode="-y"), 0)


def test_renewal_is_to_be_repeated_for_a_skipped_host(site):
    output = ended(site.run("rotate_certs", "--data", "skip_hosts=@fake/kafka1", mode="-y"), 0)
    assert re.search(r"is back: .* unlock.* && .* rotate-certs", output)
