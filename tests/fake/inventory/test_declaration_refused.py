"""An invalid inventory or setting is refused before any host is contacted."""

import tarfile

import pytest

from strongbox.workflows.new import folder_template
from tests.fake.conftest import PROJECT, ended, forked_run
from tests.support.hosts.call_replies import answer
from tests.support.recorded.inventory import controllers
from tests.support.recorded.recorded_certificates import Recorded

SITE = "deploys/site.py"


def refused(result):
    """Assert that the run was refused before it connected, and return its output."""
    output = ended(result, 1)
    assert "hosts\n" not in output, "what a run says once it is connected"
    return output


def both_groups(inventory):
    inventory.groups["controllers"] = inventory.groups["zookeepers"]


def even_ensemble(inventory):
    inventory.groups["zookeepers"].pop()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (controllers(), "neither group 'zookeepers' nor 'controllers' has a host"),
        (controllers(1001, 1002), "there is an even number of controllers (2)"),
        (controllers(3), "@fake/c1 has 3, which is the kafka_broker_id of @fake/kafka3"),
        (lambda i: i.data("kafka1").update(kafka_clinet_port=9095),
         "@fake/kafka1: unknown setting 'kafka_clinet_port': did you mean 'kafka_client_port'?"),
        (lambda i: i.data("kafka2").update(kafka_broker_id=1), "broker_id"),
        (even_ensemble, "even"),
        (both_groups, "services share a host only with a broker"),
        (lambda i: i.data("kafka2").update(common_hostname="kafka1.fake.test"),
         "both have kafka1.fake.test"),
        (lambda i: i.data("kafka2").update(common_cluster="other"), "common_cluster differs"),
        (lambda i: i.data("zk1").update(tls_passphrase_env="OTHER"),
         "tls_passphrase_* differs between"),
    ],
)  # fmt: skip
def test_invalid_inventory_is_refused_with_a_message_that_names_the_cause(
    inventory, pyinfra, change, message
):
    """One case for each validator. The validators' own tests cover their other refusals."""
    change(inventory)
    assert message in refused(pyinfra(inventory, SITE, "--dry"))


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        (
            "brokers.py",
            b"kafka_client_port: 9095",
            "kafka_client_port has a colon, which assigns nothing",
        ),
        ("broker.py", b"kafka_heap = '4g'", "'broker' has settings but no host: did you mean"),
        ("kafka.py", b"kafka_heap = '4g'", "did you mean 'brokers'?"),
        ("clusters.py", b"kafka_heap = '4g'", "did you mean 'cluster'?"),
        (
            "kafka1.py",
            b"kafka_heap = '4g'",
            "'kafka1' is a host, not a group: put its settings in its entry in",
        ),
        ("brokers.py", b"kafka_client_port = = 9", "line 1: invalid syntax"),
        (
            "brokers.py",
            b"\nkafka_heap = yes",
            "brokers.py, line 2: name 'yes' is not defined: put strings in quotes",
        ),
        ("brokers.py", "broker_port = 9095".encode("utf-8-sig"), "unknown setting 'broker_port'"),
        ("brokers.py", "broker_port = 9095".encode("utf-16"), "unknown setting 'broker_port'"),
        ("brokers.py", "# Zürich".encode("cp1252"), "brokers.py is not UTF-8 text: save it again"),
        (
            "brokers.yml",
            b"---\nkafka_heap: 4g",
            "group_data/brokers.yml are never read: put a group's settings",
        ),
        (
            "brokers/main.py",
            b"kafka_heap = '4g'",
            "group_data/brokers/main.py are never read: put a group's",
        ),
        (
            "../group_vars/brokers",
            b"kafka_heap: 4g",
            "group_vars/brokers are never read: put a group's settings",
        ),
        (
            "../host_vars/kafka1.json",
            b'{"kafka_heap": "4g"}',
            "host_vars/kafka1.json are never read: put",
        ),
        (
            "../host_data/kafka1.py",
            b"kafka_heap = '4g'",
            "host_data/kafka1.py are never read: put a group's",
        ),
    ],
)
def test_group_data_that_pyinfra_would_silently_ignore_is_refused(
    inventory, pyinfra, tmp_path, name, content, message
):
    """pyinfra reads group_data beside the inventory."""
    (tmp_path / "group_data").mkdir()
    path = (tmp_path / "group_data" / name).resolve()
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(content)
    (tmp_path / ".ci.yml").write_text("steps:")
    inventory.over_ssh()  # as a file name cannot contain the slash of @fake/NAME
    assert message in refused(pyinfra(inventory, SITE, "--dry"))


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("brokers = brokers,", "brokers has to be a list: [(HOST,"),
        ("brokers = dict(brokers)", "brokers has to be a list: [(HOST,"),
        ("brokers += [None]", "brokers has to be a list: [(HOST,"),
        (
            "brokers += [(brokers[0][0], {'kafka_broker_id': 9})]",
            "brokers has two hosts named kafka1: ",
        ),
        ("all = ({'kafka1'}, {})", "zk1 is ignored, as it is missing from the list `all`"),
        ("ports = 9094, 9095\nall[0].append('kafka4')", "kafka4: is in none of the groups "),
        ("kafka_heap = '4g'", "kafka_heap has no effect here: move it to group_data/cluster.py"),
    ],
)
def test_inventory_group_that_pyinfra_would_silently_ignore_is_refused(
    inventory, ready, tmp_path, line, message
):
    inventory.over_ssh()
    path = inventory.write(tmp_path)
    path.write_text(f"{path.read_text()}{line}\n")
    words = ["pyinfra", str(path), SITE, "--dry"]
    assert message in refused(forked_run(ready, tmp_path, words))


def test_group_data_for_other_inventories_is_not_refused(inventory, pyinfra, tmp_path):
    for folder in ("group_data", "group_vars"):
        (tmp_path / folder).mkdir()
    for name in ("brokers_eu", "brokers2", "payments", "brokerz"):
        (tmp_path / f"group_data/{name}.py").write_text("kafka_client_port = 9095")
    (tmp_path / "other.py").write_text("brokerz = []")
    inventory.groups["brokerss"] = []
    # Files of another tool (Ansible), and a file that a Python settings file refers to.
    (tmp_path / "site.yml").write_text("- hosts: brokers")
    (tmp_path / "group_vars/brokers.yml").write_text("kafka_heap: 4g")
    (tmp_path / "group_data/brokers.json").write_text('{"kafka_heap": "4g"}')
    (tmp_path / "group_data/brokers.py").write_text("x_file = 'brokers.json'")
    assert "was refused" not in pyinfra(inventory, SITE, "--dry").stderr


def test_hosts_in_no_known_group_are_refused_with_the_expected_group_names(inventory, pyinfra):
    inventory.groups = {f"{name}_here": hosts for name, hosts in inventory.groups.items()}
    output = refused(pyinfra(inventory, SITE, "--dry"))
    assert "is in none of the groups zookeepers, controllers, brokers, connect: rename " in output
    assert "no host was contacted" in output


@pytest.mark.parametrize(
    ("asked", "message"),
    [
        ("rotate=leafs", "did you mean 'leaf'?"),
        ("regenerate_keystore_and_truststore=True", "did you mean 'rotate'?"),
        ("regenerate_keystore_and_trustore=True", "did you mean 'rotate'?"),
    ],
)
def test_misspelt_rotation_setting_is_refused(inventory, pyinfra, asked, message):
    assert message in refused(pyinfra(inventory, "deploys/rotate_certs.py", "-y", "--data", asked))


@pytest.mark.parametrize("option", ["--no-wait", "--serial"])
def test_serial_and_no_wait_options_are_refused(inventory, pyinfra, option):
    assert f"{option} cannot be used here" in refused(pyinfra(inventory, SITE, "-y", option))


@pytest.mark.parametrize("option", ["--group-data", "--ssh-key-password", "--sudo-user"])
def test_option_that_has_swallowed_dry_is_refused(inventory, pyinfra, option):
    output = refused(pyinfra(inventory, SITE, "-y", option, "--dry"))
    assert f"{option} has no value, as --dry is an option" in output


def problems(output):
    """Return the problems that are listed below "the inventory was refused"."""
    _, found, rest = output.partition("the inventory was refused, no host was contacted:\n")
    assert found
    return [line.strip() for line in rest.splitlines() if line.startswith("    ")]


def test_redaction_rule_that_masks_everything_is_refused_before_connecting(
    inventory, pyinfra, tmp_path
):
    rules = tmp_path / "rules.yaml"
    rules.write_text("[{name: all, pattern: '.+', hides: ['«4711»'], spares: ['']}]")
    inventory.everywhere(redaction_rules=str(rules))
    (problem,) = problems(refused(pyinfra(inventory, SITE, "--dry")))
    assert problem.startswith(f"redaction_rules: {rules}: rule 'all' could match everything")


def test_missing_archive_and_missing_digest_are_refused_before_connecting(
    inventory, pyinfra, tmp_path
):
    inventory.data("zk2").update(zookeeper_archive="/absent/zk.tgz")
    for name in ("kafka1", "kafka2", "kafka3"):
        inventory.data(name).pop("kafka_archive_sha512")
    inventory.data("kafka2").update(kafka_archive_sha512=str(tmp_path))
    assert problems(refused(pyinfra(inventory, SITE, "--dry"))) == [
        f"@fake/kafka1, @fake/kafka3: kafka_archive: {inventory.archive} has no digest: give its "
        "SHA-512 in the matching *archive_sha512 setting, or put kafka.tgz.sha512 beside it",
        f"@fake/kafka2: kafka_archive: {str(tmp_path)!r} is neither a SHA-512 (128 hex digits) "
        "nor a file with one: give the archive's SHA-512, or the path of its .sha512 file, in the "
        "matching *archive_sha512 setting",
        "@fake/zk2: zookeeper_archive: /absent/zk.tgz does not exist on this machine: "
        "download it, or correct the path",
    ]


def test_settings_that_the_archives_kafka_release_does_not_support_are_refused(
    inventory, pyinfra, tmp_path
):
    for name, version in (("kafka2", "4.4.0"), ("kafka3", "4.0.2")):
        archive = tmp_path / f"{name}.tgz"
        with tarfile.open(archive, "w:gz") as packed:
            packed.addfile(tarfile.TarInfo(f"k/libs/kafka_2.13-{version}.jar"))
        inventory.data(name).update(kafka_archive=str(archive))
    inventory.data("kafka1").update(kafka_config={"group.streams.max.size": 9})
    inventory.everywhere(access_topics={"orders": {"max.decompressed.message.bytes": 9}})
    assert problems(refused(pyinfra(inventory, SITE, "--dry"))) == [
        "@fake/kafka1: kafka_config: 'group.streams.max.size' is not a setting of a broker in "
        "Kafka 3.9: it needs Kafka 4.4",
        "@fake/kafka1: access_topics: orders: 'max.decompressed.message.bytes' is not a setting of "
        "a topic in Kafka 3.9: it needs Kafka 4.4",
        f"@fake/kafka2: kafka_archive: {tmp_path}/kafka2.tgz has Kafka 4.4, which cannot use "
        "ZooKeeper: use 3.9, or first migrate to KRaft (`strongbox help kraft-migration`)",
        f"@fake/kafka3: kafka_archive: {tmp_path}/kafka3.tgz has Kafka 4.0, which this strongbox "
        "does not support: use 4.4, or 3.9 with ZooKeeper",
    ]


def test_kraft_controllers_with_a_kafka_3_9_archive_are_refused(inventory, pyinfra):
    for name in ("kafka1", "kafka2", "kafka3"):
        inventory.data(name).update(kafka_archive="https://repo.example/kafka.tgz")
    controllers(1001, 1002, 1003)(inventory)
    (problem,) = problems(refused(pyinfra(inventory, SITE, "--dry")))
    assert problem.endswith(
        "/kafka.tgz is, by its file name, Kafka 3.9, which needs ZooKeeper: use 4.4, with "
        "Apache's file name"
    )
    assert problem.startswith("@fake/c1, @fake/c2, @fake/c3, @fake/kafka1")


@pytest.mark.parametrize(
    ("jars", "config", "message"),
    [
        (("kafka-clients-3.9.1", "zookeeper-3.8.6"), {},
         "has Kafka 3.9.1, which may lose metadata in a migration"),
        (("kafka-clients-3.9.2", "zookeeper-3.8.6"), {"inter.broker.protocol.version": "3.6"},
         "inter.broker.protocol.version is 3.6, but the migration to KRaft requires"),
        (("kafka_2.13-4.4.0",), {},
         "use 3.9, or, after the last phase, remove the group zookeepers from the inventory"),
    ],
)  # fmt: skip
def test_kraft_migration_with_an_unsuitable_release_or_settings_is_refused(
    inventory, pyinfra, tmp_path, jars, config, message
):
    archive = tmp_path / "kafka.tgz"
    with tarfile.open(archive, "w:gz") as packed:
        for jar in jars:
            packed.addfile(tarfile.TarInfo(f"k/libs/{jar}.jar"))
    ensemble = inventory.groups["zookeepers"]
    for name in ("kafka1", "kafka2", "kafka3"):
        inventory.data(name).update(kafka_archive=str(archive), kafka_config=config)
    controllers(1001, 1002, 1003)(inventory)
    inventory.groups["zookeepers"] = ensemble
    found = problems(refused(pyinfra(inventory, SITE, "--dry")))
    assert found and all(message in problem for problem in found)


def test_removing_zookeeper_from_the_inventory_during_a_migration_is_refused(inventory, pyinfra):
    """Without that group, the controllers would finalise the migration at their next restart."""
    for name in ("kafka1", "kafka2", "kafka3"):
        inventory.data(name).update(kafka_archive="https://repo.example/kafka_2.13-4.4.0.tgz")
    controllers(1001, 1002, 1003)(inventory)
    waiting = {"process.roles": "controller", "zookeeper.metadata.migration.enable": "true"}
    inventory.everywhere(fake_responses={"text_file_probes.probe_properties_file": answer(waiting)})
    for name in ("kafka1", "kafka2", "kafka3"):
        broker = answer({"process.roles": "broker"})
        inventory.data(name)["fake_responses"] = {"text_file_probes.probe_properties_file": broker}
    # With Kafka 4, the run is refused even if migrate_finalise confirms the step.
    result = pyinfra(inventory, SITE, "--dry", "--data", "migrate_finalise=fake")
    ended(result, 1, "still depends on ZooKeeper: restore the group zookeepers")


def test_inventory_with_zookeepers_and_controllers_says_which_holds_the_metadata(
    inventory, pyinfra
):
    ensemble = inventory.groups["zookeepers"]
    controllers(1001, 1002, 1003)(inventory)
    inventory.groups["zookeepers"] = ensemble
    inventory.everywhere(fake_responses={"text_file_probes.probe_properties_file": answer({})})
    output = pyinfra(inventory, SITE, "--dry").stderr
    assert "fake: ZooKeeper keeps the metadata, and the controllers stay stopped until" in output


@pytest.mark.parametrize("value", ["accept-new", "no"])
def test_disabled_ssh_host_key_checking_is_refused(inventory, pyinfra, value):
    inventory.over_ssh()
    for host, data in inventory.groups["zookeepers"]:
        if host != "zk1":
            data["ssh_strict_host_key_checking"] = value
    (problem,) = problems(refused(pyinfra(inventory, SITE, "--dry")))
    assert problem.startswith(f"zk2, zk3: ssh_strict_host_key_checking is {value!r}, so")
    assert 'set it to "yes" in group_data/all.py' in problem
    assert "ssh-keyscan" in problem


def test_ssh_host_key_checking_cannot_be_relaxed_with_a_data_option(inventory, pyinfra):
    inventory.over_ssh()
    options = ("--data", "ssh_strict_host_key_checking=accept-new")
    (problem,) = problems(refused(pyinfra(inventory, SITE, "--dry", *options)))
    assert problem.startswith("kafka1, kafka2, kafka3, zk1, zk2, zk3: ssh_strict")


def test_ssh_host_keys_are_checked_strictly_by_default(inventory, pyinfra):
    """The control for the two tests above: without the setting, the run connects."""
    inventory.over_ssh()
    output = ended(pyinfra(inventory, SITE, "--dry"), 1, "Could not connect")
    assert "was refused" not in output


def test_run_without_config_py_is_refused(inventory, pyinfra, tmp_path):
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    result = pyinfra(inventory, str(PROJECT / SITE), "--dry", cwd=elsewhere)
    ended(result, 1, "config.py was not read")


def test_a_host_that_cannot_be_read_is_not_taken_for_an_empty_one(inventory, pyinfra):
    """These recorded hosts return no output for any fact, as after a lost connection."""
    ended(pyinfra(inventory, SITE, "--dry"), 1, "could not be read, so nothing was changed")


def test_scram_user_with_the_principal_of_a_certificate_client_is_refused(
    inventory, pyinfra, tmp_path
):
    Recorded(inventory, tmp_path / "ca").give("billing")
    user = {"sha512_file": "billing"}
    for name in ("kafka1", "kafka2", "kafka3"):
        inventory.data(name).update(
            kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
            kafka_users={"billing": user},
        )
    (problem,) = problems(refused(pyinfra(inventory, SITE, "--dry")))
    assert problem.startswith(
        "kafka_users: billing would share its principal and ACLs with the application"
    )
    user["same_as_certificate"] = True
    result = pyinfra(inventory, SITE, "--dry")
    assert "was refused" not in result.stdout + result.stderr


@pytest.mark.parametrize("zookeeper", [False, True])
def test_new_on_premises_project_lacks_only_custody_recipients(ready, tmp_path, zookeeper):
    folder_template.write(tmp_path / "payments", "premises")
    for folder, old, new in (
        ("inventories", "controller_id=1000 + number", "zookeeper_id=number"),
        ("inventories", "\ncontrollers = ", "\nzookeepers = "),
        ("group_data", "\nkafka_archive = ", "\nzookeeper_archive = kafka_archive = "),
    ):
        file = tmp_path / "payments" / folder / "payments.py"
        text = file.read_text()
        assert old in text
        if zookeeper:
            file.write_text(text.replace(old, new))
    words = ["strongbox", "ca", "show", "-i", "inventories/payments.py"]
    result = forked_run(ready, tmp_path, words, cwd=tmp_path / "payments")
    (line,) = result.stderr.splitlines()
    assert "custody_recipients: is empty, so nobody could unlock the volumes" in line
    assert line.partition(": custody")[0].count(",") == 5, "all six hosts"
