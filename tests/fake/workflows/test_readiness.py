"""`strongbox readiness`, on folders of `strongbox new` into which its lines are pasted."""

import datetime
import json
import re
import shlex
import shutil
import subprocess
import sys
import uuid
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.cli.readiness import render_settings_table
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.custody import age_identity, header_backup_list, recovery_drill_log
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.custody.settings import CustodySettings
from strongbox.pki import trust_anchor
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage, load_cluster_cas
from strongbox.pki.key_services.ca_key_reference import KeyReference
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.keys import plan
from strongbox.roles.volumes.keys.recovery_drill import run_recovery_drill
from strongbox.roles.volumes.token import Purpose, Token
from strongbox.workflows.new import declaration, folder_template
from strongbox.workflows.readiness.missing_items import (
    list_all_questions,
    list_recommended_settings,
)
from tests.fake.conftest import ended, forked_run
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.key_services import vault
from tests.support.pki.ca_directory import plant

PROJECT = Path(__file__).parents[3]
INVENTORY = "inventories/payments.py"
# group_data/all.py of release f72c95e8, without its comments.
EARLIER = 'tls_key_type = "ec-p256"\ntls_store_type = "pem"\nssh_strict_host_key_checking = "yes"\n'


class Folder:
    def __init__(self, root, server, hosts=3):
        self.root, self.server, self.path = root, server, root / "payments"
        files = declaration.render_host_files("payments", declaration.make_example_hosts(hosts))
        folder_template.write(self.path, "premises", files)
        self.recipient = age_identity.create_age_identity(root / "first.age")
        self.add("payments", custody_recipients=[self.recipient])

    def add(self, group="all", **settings):
        self.append(f"group_data/{group}.py", [f"{key} = {it!r}" for key, it in settings.items()])

    def append(self, file, lines):
        with (self.path / file).open("a") as target:
            target.write("\n".join(lines) + "\n")

    def add_to_entry(self, host, line):
        file, mark = self.path / INVENTORY, f'"kafka_broker_id": {host[-1]},'
        before, _, after = file.read_text().partition(mark)
        file.write_text(before + mark + after.replace("\n        },", f"\n{line}\n        }},", 1))

    def run(self, *words):
        variables = {"HOME": str(self.root)}
        return forked_run(self.server, self.root, ["strongbox", *words], variables, cwd=self.path)

    def items(self, *options):
        result = self.run("readiness", "--json", *options)
        assert result.returncode in (0, 2), result.stderr
        items = {item["id"]: item for item in json.loads(result.stdout)["items"]}
        assert result.returncode == 2 * any(it["state"] == "open" for it in items.values())
        return items

    def paste(self, *items):
        for step in (step for item in items for step in item["steps"] if "lines" in step):
            for host in step["hosts"]:
                self.add_to_entry(host, *step["lines"])
            if not step["hosts"]:
                self.append(step["file"], step["lines"])

    def run_shell_steps(self, item):
        for line in (step.get("command", "strongbox") for step in item["steps"]):
            if not line.startswith("strongbox"):
                variables = {"HOME": str(self.root), "PATH": "/usr/bin:/bin"}
                subprocess.run(["sh", "-ec", line], cwd=self.path, env=variables, check=True)


@pytest.fixture
def folder(tmp_path, ready):
    return Folder(tmp_path, ready)


def select(items, state):
    return {name for name, item in items.items() if item["state"] == state}


def test_folder_of_release_f72c95e8_lacks_nothing_that_a_new_one_has(folder):
    new = folder.items()
    (folder.path / "group_data/all.py").write_text(EARLIER)
    assert folder.items() == new


def test_new_folder_reaches_no_open_item_by_the_printed_steps(folder):
    items = folder.items()
    assert [name for name in items if name in select(items, "open")][:2] == [
        "custody_recipients", "scheduled-renewal",
    ]  # fmt: skip
    commands = [it["command"] for it in items["custody_recipients"]["steps"] if "command" in it]
    printed = ended(folder.run(*shlex.split(commands[0])[1:]), 0).splitlines()
    line, _, dates = (it.strip() for it in printed if " = " in it)
    folder.append("group_data/payments.py", [line, dates])
    assert folder.items()["evidence_key_dates"]["problems"] == [f"{folder.recipient} has no date"]
    ended(folder.run(*shlex.split(items["scheduled-renewal"]["steps"][0]["command"])[1:]), 0)
    folder.append("requirements.txt", ["kafka-strongbox==2027.1.2"])
    folder.run_shell_steps(items["evidence_signing_key"])
    folder.paste(*folder.items().values())

    # Examples are valid, and close nothing. Nor does a setting whose step is not done.
    left = {"tls_ca_key_service", "hardening_time_servers", "audit_found"}
    items = folder.items()
    assert select(items, "open") - {"evidence_scanner"} == left | {"audit_siem", "custody_try_days"}

    for holder in json.loads(line.partition(" = ")[2]):
        for volume in (f"kafka{n}.kafka.example.com/{v}" for n in "123" for v in ("main", "data1")):
            recovery_drill_log.record_drill_date(
                folder.path / "ca-trust/payments", [holder], volume, today_utc()
            )
    folder.add(
        audit_siem="relp://siem.corp.test:2514",
        evidence_scanner=f"{sys.executable} scan.py {{sbom}}",
        evidence_accepted={name: {"reason": "a lab"} for name in left},
    )
    output = ended(folder.run("readiness"), 0, "0 open items, 3 accepted", "? folder-in-git")
    assert "Have you rehearsed a restore" in output and "Does this apply" not in output
    assert re.search(r"\? weak-ssh-algorithms +An sshd accepts", output)
    ended(folder.run("readiness", "--all"), 0, "audit_found: a lab")


def test_pipeline_that_cannot_install_strongbox_does_not_count(folder):
    ended(folder.run("new", ".", "--ci", "github"), 0)
    (folder.path / "requirements.txt").write_text("# no package\n")
    (problem,) = folder.items()["scheduled-renewal"]["problems"]
    assert "requirements.txt names no package" in problem


def test_lines_take_effect_where_a_group_or_host_overrides_the_setting(folder):
    folder.add("brokers", audit_keep_days=1)
    folder.add("controllers", audit_keep_days=1)
    folder.add_to_entry("kafka2", '"metrics_port": None,')
    folder.add_to_entry("kafka3", '"patch_within_days": 30,')
    names = {"audit_keep_days", "metrics_port", "patch_within_days"}
    items = folder.items()
    assert select(items, "open") >= names
    assert items["patch_within_days"]["problems"] == [
        "patch_within_days is not set on kafka1, kafka2"
    ]
    folder.paste(*map(items.get, names))
    assert select(folder.items(), "done") >= names


def test_pcrs_are_ignored_on_a_host_without_a_tpm(folder):
    folder.add(volumes_unlock_pcrs=[0, 7])
    folder.add_to_entry("kafka1", '"volumes_unlock_sealed_by": "host",')
    folder.add_to_entry("kafka1", '"volumes_unlock_pcrs": [7],')
    assert folder.items()["volumes_unlock_sealed_by"]["problems"] == ["it is 'host' on kafka1"]


def test_folder_with_several_clusters_changes_only_the_named_one(folder):
    (folder.path / "inventories/staging.py").touch()
    steps = folder.items("-i", INVENTORY)["metrics_port"]["steps"]
    assert steps[1]["file"] == "group_data/payments.py"
    assert steps[2] == {"command": f"strongbox run site -i {INVENTORY}"}


def test_printed_custody_init_names_an_inventory_with_a_space(folder):
    shutil.copytree(folder.path / "inventories", folder.path / "our hosts")
    steps = folder.items("-i", "our hosts/payments.py")["custody_recipients"]["steps"]
    ended(folder.run(*shlex.split(steps[1]["command"])[1:]), 0, folder.recipient)


def test_useless_values_leave_their_items_open(folder):
    useless = {
        "audit_siem": "relp://127.0.0.1:2514",
        "audit_found": "echo {id}",
        "audit_keep_days": 1,
        "custody_recipients": [folder.recipient] * 2,
        "custody_try_days": 99_999,
        "evidence_cryptoperiod_days": dict.fromkeys(
            ("machine", "recovery", "volume", "wrapping", "certificate", "ca"), 36_500
        ),
        "evidence_key_dates": {folder.recipient: "2999-01-01"},
        "evidence_scanner": "no-such-scanner {sbom}",
        "evidence_signing_key": "~/missing",
        "hardening_time_servers": "",
        "patch_within_days": 3650,
        "kafka_default_replication_factor": 2,
    }
    folder.add("brokers", **useless, kafka_min_insync_replicas=1)
    folder.add("brokers", kafka_allow_acks_from_one_replica=True)
    (folder.path / "ci").mkdir()
    (folder.path / "ci/run").touch()
    items = folder.items()
    assert select(items, "open") >= {*useless, "scheduled-renewal"}
    assert "kafka_allow_acks_from_one_replica" in select(items, "open")
    fixed = {"evidence_cryptoperiod_days", "evidence_key_dates", "kafka_default_replication_factor"}
    folder.paste(*map(items.get, fixed))
    assert select(folder.items(), "done") >= fixed


def test_mistyped_second_recipient_and_declared_single_replica_do_not_count(folder):
    folder.add("payments", custody_recipients=[folder.recipient, "age1" + "q" * 58])
    folder.add(access_topics={"orders": {"min.insync.replicas": 1}})
    items = folder.items()
    assert "wrong checksum" in items["custody_recipients"]["problems"][0]
    assert "orders" in items["kafka_default_replication_factor"]["problems"][0]


def test_topic_with_unclean_leader_elections_does_not_survive_the_loss_of_a_host(folder):
    folder.add(access_topics={"logs": {"unclean.leader.election.enable": "TRUE"}, "orders": {}})
    assert folder.items()["kafka_default_replication_factor"]["problems"] == [
        "access_topics allows unclean leader elections for logs"
    ]


def test_signing_needs_a_key_that_is_listed_and_valid(folder):
    item = folder.items()["evidence_signing_key"]
    folder.run_shell_steps(item)
    folder.paste(item)
    signers = folder.path / "report_signers"
    listed = signers.read_text()
    signers.write_text(listed.replace(" ssh-", ' valid-before="20200101" ssh-'))
    assert "does not list" in folder.items()["evidence_signing_key"]["problems"][0]
    signers.write_text(listed)
    (folder.root / ".ssh/strongbox-reports").unlink()
    assert folder.items()["evidence_signing_key"]["state"] == "question"


def test_ca_keys_count_as_moved_only_after_the_rotation(folder):
    (passphrase := folder.root / "passphrase").touch(0o600)
    passphrase.write_text("a long enough passphrase")
    folder.add(tls_passphrase_file=str(passphrase))
    ended(folder.run("ca", "init"), 0)
    folder.paste(folder.items()["tls_ca_key_service"])
    folder.add(tls_ca_key_service={"aws_kms": "eu-central-1"})
    (problem,) = folder.items()["tls_ca_key_service"]["problems"]
    assert "cluster-g1" in problem and "are files" in problem

    for key in folder.path.glob("ca/payments/*.key.age"):  # as a writer of ca/ could
        key.with_suffix(".json").write_bytes(KeyReference("aws_kms", "0" * 16).encode_json())
        key.unlink()
    (problem,) = folder.items()["tls_ca_key_service"]["problems"]
    assert problem.startswith("the trust anchor does not list cluster-g1.key.json")


def test_move_of_ca_keys_is_not_begun_again_while_it_runs_or_after_it(folder):
    (cas := folder.path / "ca/payments").mkdir(parents=True)
    folder.add(tls_ca_key_service={"aws_kms": "eu-central-1"}, tls_ca_old_key_files=True)

    def set_stages(old, new):
        for name in (CaName.CLUSTER, CaName.CLIENTS):
            plant(cas, name, 1, old)
            plant(cas, name, 2, new)
            (cas / f"{name}-g2.key.age").unlink()
            (cas / f"{name}-g2.key.json").write_bytes(
                KeyReference("aws_kms", "0" * 16).encode_json()
            )
        generations = load_cluster_cas(str(cas.parent), cas.name).all_generations()
        entries = [entry for ca in generations for entry in trust_anchor.make_ca_entries(ca)]
        trust_anchor.write_anchor(folder.path / "ca-trust/payments", entries)

    set_stages(RotationStage.ISSUING, RotationStage.OFFERED)
    steps = folder.items()["tls_ca_key_service"]["steps"]
    assert [it["command"] for it in steps if "command" in it] == ["strongbox run rotate-certs"]

    set_stages(RotationStage.RETIRED, RotationStage.ISSUING)
    item = folder.items()["tls_ca_key_service"]
    assert item["steps"] == [
        {"command": "rm ca/payments/cluster-g1.key.age ca/payments/clients-g1.key.age"},
        {"text": "Remove tls_ca_old_key_files from group_data/all.py."},
    ]
    folder.run_shell_steps(item)
    assert folder.items()["tls_ca_key_service"]["steps"] == item["steps"][1:]
    folder.add(tls_ca_old_key_files=False)
    assert folder.items()["tls_ca_key_service"]["state"] == "done"


def _read_rows(output):
    """Return the mark of each ID in the overview."""
    return {name: mark for mark, name in re.findall(r"(?m)^([!? ]) (\S+)  ", output)}


def test_overview_fits_on_a_screen_in_the_order_of_the_manual(folder):
    output = ended(folder.run("readiness"), 2)
    lines, rows = output.splitlines(), _read_rows(output)
    assert len(lines) < 24 and max(map(len, lines)) <= 80
    assert rows.keys() == select(folder.items(), "open") | {"folder-in-git"}
    assert [*rows.items()][:7] == [
        ("folder-in-git", "?"), ("custody_recipients", "!"), ("evidence_key_dates", " "),
        ("tls_ca_key_service", " "), ("audit_siem", " "),
        ("metrics_port", " "), ("scheduled-renewal", "!"),
    ]  # fmt: skip
    everything = ended(folder.run("readiness", "--all"), 2, "Already in place", "[closed-ports]")
    assert re.findall(r"\[([a-z_-]+)\]", everything)[: len(rows)] == [*rows]
    assert not re.search(r"At the end of (\S+), .*:\n\w+ = .*\n +At the end of \1,", everything)
    assert "--data" not in everything and "asks a key service" not in everything


def test_overview_says_how_many_questions_it_leaves_out(folder):
    items = folder.items()
    count = len(select(items, "question"))
    ended(folder.run("readiness"), 2, f"{count} questions", f"Not listed: {count - 1} questions")
    assert "Not listed" not in ended(folder.run("readiness", "--all"), 2)
    folder.add(evidence_accepted={name: {"reason": "a lab"} for name in select(items, "open")})
    assert "Not listed" not in ended(folder.run("readiness"), 0)


def test_required_step_of_an_upgrade_comes_first_in_a_folder_in_git(folder):
    folder.run_shell_steps({"steps": [{"command": "git init -q"}]})
    (cas := folder.path / "ca/payments").mkdir(parents=True)
    for name in (CaName.CLUSTER, CaName.CLIENTS):
        plant(cas, name, 1)
    trust_anchor.write_anchor(folder.path / "ca-trust/payments", [])
    rows = _read_rows(ended(folder.run("readiness"), 2))
    assert next(iter(rows.items())) == ("unlisted-client-records", "!")


def test_ids_select_the_details_and_the_exit_code(folder):
    folder.add(evidence_accepted={"audit_siem": {"reason": "a \x1b[2J lab"}})
    output = ended(folder.run("readiness", "unsigned-reports"), 2, "[evidence_signing_key]")
    assert '"ID": {"reason": "WHY"}' in output and "metrics_port" not in output
    assert "a second assignment replaces the first" in " ".join(output.split())
    assert "\x1b" not in ended(folder.run("readiness", "audit_siem"), 0, "accepted: a ")
    assert [*folder.items("metrics_port")] == ["metrics_port"]
    ended(folder.run("readiness", "metrics-port"), 1, "did you mean 'metrics_port'?")


def test_one_question_about_earlier_releases_is_asked_only_if_one_may_have_deployed(folder):
    earlier = {"skipped-upgrade-steps", "keys-in-sudo-recordings", "former-sidecar-keys"}
    assert not folder.items().keys() & {*earlier, "adopted-record-limit"}
    (cas := folder.path / "ca/payments").mkdir(parents=True)
    for name in (CaName.CLUSTER, CaName.CLIENTS):
        plant(cas, name, 1)
    items = folder.items()
    assert items.keys() & earlier == {"skipped-upgrade-steps"}
    assert {*items["skipped-upgrade-steps"]["gaps"]} == earlier
    assert not re.search("92111d4e|8726355", json.dumps(items))
    ended(folder.run("readiness"), 2, "? skipped-upgrade-steps", "Did strongbox 2027.1.1.70124")

    # Older folders get a salt too, by hand or with new CAs. So reports do not believe one either.
    trust_anchor.create_scram_salt(folder.path / "ca-trust/payments")
    assert "skipped-upgrade-steps" in folder.items()
    first = ["2027.2.1.5+g0123456"]
    trust_anchor.write_list(folder.path / "ca-trust/payments", "origin", "first-release", first)
    assert not folder.items().keys() & {*earlier, "replaced-csr", "exit-code-without-a-run"}


def test_key_tests_are_not_missed_before_the_install_and_name_a_key_service_briefly(folder):
    folder.add(custody_try_days=180)
    assert folder.items()["custody_try_days"]["problems"] == ["no volume is set up yet"]
    settings = CustodySettings(recipients=(folder.recipient,))
    backups = KeyBackupStore(folder.path / "custody", settings.create_key_wrapper())
    context = KeyContext("payments", "kafka1.kafka.example.com", "main", "recovery")
    backups.save_recovery_key(context, str(uuid.uuid4()), 1, bytes(32))
    folder.add(
        custody_kind="vault", custody_vault_address="https://vault.test", custody_vault_key="a/b"
    )
    assert folder.items()["custody_try_days"]["problems"] == [
        "the key service has no recent key test of 6 volumes"
    ]


@pytest.mark.parametrize(
    ("purpose", "days_ago", "state"),
    [
        (Purpose.VOLUME, 1, "open"),
        (Purpose.RECOVERY, 0, "open"),
        (Purpose.VOLUME, 0, "question"),  # the folder does not show which came first
    ],
)
def test_key_test_stops_counting_after_a_rotation(folder, purpose, days_ago, state):
    folder.add(custody_try_days=180)
    anchor, holders = folder.path / "ca-trust/payments", [folder.recipient]
    for name in (f"kafka{n}.kafka.example.com/{v}" for n in "123" for v in ("main", "data1")):
        recovery_drill_log.record_drill_date(anchor, holders, name, today_utc())
    volume = SimulatedVolume.formatted(folder.root)
    volume.keys = replace(volume.keys, host="kafka1.kafka.example.com")
    volume.custody = CustodySettings(
        recipients=(folder.recipient,), identity_file=str(folder.root / "first.age")
    ).create_key_wrapper()
    volume.records = KeyBackupStore(folder.path / "custody", volume.custody, anchor)
    wrapped = volume.custody.wrap(volume.slots[0], volume.keys.make_encryption_context("volume"))
    volume.tokens[0] = json.loads(Token(0, 1, wrapped).to_json())
    pin = pin_of(volume.metadata())
    pin = pin.with_keys_dated_today(pin.volume_key, pin.entries[0].stable_key_id)
    volume.pins[volume.keys.uuid] = pin.to_json()

    def rotate(*purposes):
        observed = volume.make_executor().fetch_header_and_keys()[1]
        goal = plan.compute_target_key_epochs(observed, frozenset(purposes))
        list(volume.make_executor().run_key_steps_until_done(goal))

    def try_keys():
        list(run_recovery_drill(volume.make_executor(), str(anchor)))
        return folder.items()["custody_try_days"]["state"]

    rotate()
    assert try_keys() == "done"
    day = today_utc() - datetime.timedelta(days_ago)
    tested = recovery_drill_log.read_tested_keys(anchor, folder.recipient)[volume.keys.name]
    recovery_drill_log.record_drill_date(anchor, holders, volume.keys.name, day, tested)
    rotate(purpose)
    item = folder.items()["custody_try_days"]
    assert item["state"] == state and "strongbox run try-keys" in json.dumps(item)
    # Two header backups that no machine key explains leave a doubt until the next day's test.
    assert try_keys() == ("done" if purpose is Purpose.VOLUME else "question")


@vault.needs_openbao
def test_custody_and_ca_keys_in_openbao_close_their_items(folder, tmp_path_factory):
    with vault.running(tmp_path_factory.mktemp("server")) as server:
        (token := folder.root / ".vault-token").touch(0o600)
        token.write_text(vault.ROOT)
        ca_file = str(shutil.copy(server.ca, folder.path))
        folder.add(
            custody_kind="vault",
            custody_vault_address=server.address,
            custody_vault_key="transit/kafka",
            custody_vault_ca_file=ca_file,
            tls_ca_key_service={
                "vault": "ca",
                "address": server.address,
                "ca_file": ca_file,
            },
        )
        policy, init = folder.items()["tls_ca_key_service"]["steps"]
        printed = folder.run(*policy["command"].split()[1:]).stdout
        vault.as_printed(server, printed, tmp_path_factory.mktemp("administrator"))
        ended(folder.run(*init["command"].split()[1:]), 0)
    items = folder.items()  # the server is gone: it is not contacted
    assert select(items, "done") >= {"custody_kind", "tls_ca_key_service"}
    assert items["second-operator"]["state"] == "question"


def test_second_recipient_does_not_count_while_backups_are_wrapped_for_the_first(folder):
    settings = CustodySettings(recipients=(folder.recipient,))
    backups = KeyBackupStore(folder.path / "custody", settings.create_key_wrapper())
    context = KeyContext("payments", "kafka1.kafka.example.com", "main", "recovery")
    backups.save_recovery_key(context, str(uuid.uuid4()), 1, bytes(32))
    second = age_identity.create_age_identity(folder.root / "second.age")
    folder.add("payments", custody_recipients=[folder.recipient, second])
    (problem,) = folder.items()["custody_recipients"]["problems"]
    assert "kafka1.kafka.example.com/main are still wrapped for former holders" in problem


def test_acceptance_needs_a_reason_and_ends_with_its_date(tmp_path, ready):
    folder = Folder(tmp_path, ready, hosts=1)
    accepted = {
        "kafka_default_replication_factor": {"reason": "a trial"},
        "stolen-root-disk": {"reason": "encrypted", "until": "2999-01-01"},
        "rehearsed-restore": {"reason": "in March"},
        "audit_siem": {"reason": "ordered", "until": "2020-01-01"},
        "metrics_port": {"reason": "WHY"},
        "scheduled-renewal": {"reason": " "},
    }
    folder.add(evidence_accepted=accepted, volumes_unlock_on_ssh_key=True)
    items = folder.items()
    assert select(items, "accepted") == {
        "kafka_default_replication_factor", "volumes_unlock_on_ssh_key", "rehearsed-restore",
    }  # fmt: skip
    assert "accepted only until 2020-01-01" in items["audit_siem"]["problems"]
    assert not select(items, "done") & {it.id for it in list_all_questions()}


@pytest.mark.parametrize(
    ("name", "meant"), [("scheduled-renewals", "scheduled-renewal"), ("audit-siem", "audit_siem")]
)
def test_misspelt_acceptance_is_refused(folder, name, meant):
    folder.add(evidence_accepted={name: {"reason": "a timer"}})
    ended(folder.run("readiness"), 1, f"did you mean {meant!r}?")


def test_manual_has_the_recommended_settings_and_their_pages():
    page = (PROJECT / "docs/production.md").read_text()
    assert render_settings_table() in page, "paste the output of `strongbox readiness --markdown`"
    for item in (*(it.advice for it in list_recommended_settings()), *list_all_questions()):
        assert (PROJECT / f"docs/{item.page}.md").is_file()


def test_host_that_may_have_left_is_revoked_only_on_that_condition(folder):
    (folder.path / "ca-trust/payments" / header_backup_list.FOLDER / "old.test").mkdir(parents=True)
    item = folder.items()["former-hosts"]
    assert item["problems"] == [
        "old.test is not in the inventory, and its certificates are not revoked"
    ]
    assert item["steps"] == [
        {"text": "If it has left the cluster:"},
        {"command": "strongbox revoke --host old.test"},
    ]


def test_broker_is_no_siem(folder):
    folder.add(audit_siem="relp://kafka2:2514")
    assert "one of the cluster's hosts" in " ".join(folder.items()["audit_siem"]["problems"])
