"""What a run does before the first Connect worker starts, on recorded hosts."""

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from tests.fake.conftest import ended
from tests.support.hosts import call_replies
from tests.support.recorded.access import answer
from tests.support.roles.connectors.plugins import JAR, KAFKA, MOVED

ALLOW = """\
from strongbox.roles.access.deploy import grant_service_acls
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.access import connect_worker_acls, build_broker_connections

cluster = begin_deploy()
grant_service_acls("workers", connect_worker_acls(cluster), build_broker_connections(cluster))
"""


def test_dry_run_plans_worker_acls_before_any_broker_exists(inventory, pyinfra, tmp_path):
    common = {"common_hostname": "connect1.fake.test", "common_addresses": ["10.0.9.1"]}
    inventory.groups["connect"] = [
        ("@fake/connect1", common | {"kafka_archive": str(inventory.archive),
                                     "kafka_archive_sha512": "0" * 128})
    ]  # fmt: skip
    deploy = tmp_path / "grant_service_acls.py"
    deploy.write_text(ALLOW)
    ended(pyinfra(inventory, str(deploy), "--dry"), 0, "Kafka: ACLs of workers", "kafka1")
    ended(pyinfra(inventory, str(deploy), "-y"), 1, "no broker listed")
    answer(inventory, changes=[])
    output = ended(pyinfra(inventory, str(deploy), "-y"), 0)
    assert "+ connect" not in output
    # --limit may select only the workers, unless their ACLs need a change, which takes a broker.
    alone = (str(deploy), "-y", "--limit", "@fake/connect1")
    ended(pyinfra(inventory, *alone), 0)
    answer(inventory, changes=["+ connect: Read group workers-fake"])
    ended(pyinfra(inventory, *alone), 1, "--limit excludes every broker")


CHECK = """\
from pyinfra import host
from strongbox.roles.connectors.role import ConnectorsHostRole
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context

for check in get_host_context(begin_deploy(), host.name).get_role(ConnectorsHostRole).prechecks:
    check()
"""
OLD_LIBS = "/opt/strongbox/dist/old/libs"


@pytest.mark.parametrize(
    ("jar", "libs", "had", "more", "code", "message"),
    [
        (JAR, OLD_LIBS, [MOVED], {}, 1, "or set its 'allow_missing_classes'"),
        (JAR, OLD_LIBS, [MOVED], {"allow_missing_classes": True}, 0, "NoClassDefFoundError"),
        (JAR, OLD_LIBS, [], {}, 0, "refers to org.apache.kafka.common.utils.Sanitizer"),
        (JAR, "", [MOVED], {}, 0, "refers to org.apache.kafka.common.utils.Sanitizer"),
        (JAR, "", [], {"archive": "https://example.com/a.jar"}, 0, "it was not checked against"),
        (b"<html>", "", [], {}, 1, "use a jar, or a .zip, .tar or .tar.gz of jars"),
    ],
    ids=["upgrade", "allowed", "never had it", "new worker", "URL", "no archive"],
)
def test_plugin_with_missing_classes_is_refused_unless_allowed(
    inventory, pyinfra, tmp_path, jar, libs, had, more, code, message
):
    for name, content in {"sink.jar": jar, "new.tgz": KAFKA, "check.py": CHECK.encode()}.items():
        (tmp_path / name).write_bytes(content)
    held = f"/opt/strongbox/plugins/{'ab' * 8}/sink/."
    plugin = {"archive": str(tmp_path / "sink.jar"), "archive_sha512": "ab" * 64, **more}
    worker = {
        "common_hostname": "connect1",
        "kafka_archive": str(tmp_path / "new.tgz"),
        "kafka_archive_sha512": "0" * 128,
        "connect_plugins": {"sink": plugin},
        "fake_responses": {
            "kafka_release_probes.probe_kafka_libs_folder": call_replies.answer(libs),
            "kafka_release_probes.find_classes_in_jars": call_replies.answer(had),
            "path_probes.probe_paths": call_replies.answer({held: PathState(PathKind.ABSENT)}),
        },
    }
    inventory.groups["connect"] = [("@fake/connect1", worker)]
    ended(pyinfra(inventory, str(tmp_path / "check.py"), "--dry"), code, message)
