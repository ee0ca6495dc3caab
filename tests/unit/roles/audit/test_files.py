"""Files and certificates that hosts get for forwarding audit events to a SIEM."""

import ast
import datetime
import json
import re
from pathlib import Path

import pytest

from strongbox.engine.bundler import bundle_program
from strongbox.engine.settings import SettingsError
from strongbox.pki import certificate_profiles, keystores
from strongbox.roles.audit import files
from strongbox.roles.audit.files import AuditHost
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.audit.settings import AuditSettings
from strongbox.wiring import get_host_context, shared_role_inputs
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster
from tests.support.roles.access.settings import cluster

SIEM = "relp://siem.test:2514"


def identity(host="kafka1"):
    now = datetime.datetime.now(datetime.UTC)
    authorities, keyring = make_cluster(now)
    spec = certificate_profiles.audit_forwarder_cert_spec(CLUSTER, host)
    return keyring.issue_certificate(
        spec, authorities.get_host_cert_issuer(spec.ca_name, now), YEAR, now
    )


def host(service="kafka", **settings):
    root, records = f"/srv/strongbox/{service}", "" if service == "zookeeper" else "/srv/audit"
    of = AuditSettings(**settings)
    return AuditHost(of, "kafka1.test", service, root, (), records, metrics_dir="", rules=["a"])


def given(of):
    found = {item.path: item for item in files.render_audit_files(of)}
    return found, json.loads(found[files.CONFIG].content)


def test_ca_certificates_package_is_required_only_with_a_siem():
    def needed(**declared):
        return [*get_host_context(cluster(**declared), "kafka1").get_role(AuditHostRole).packages]

    assert needed() == [], "a mirror that was enough is enough"
    assert needed(audit_siem=SIEM) == ["ca-certificates"]


def test_every_host_logs_events_and_forwards_them_only_if_a_siem_is_set():
    _, config = given(host())
    assert config["receiver"] is None and not host().settings.uses_cluster_certificate
    assert config["folders"].keys() == {"kafka", "host"}
    assert given(host("zookeeper"))[1]["folders"].keys() == {"host"}
    _, config = given(host(siem=SIEM))
    assert config["receiver"] == {"kind": "relp", "host": "siem.test", "port": 2514}
    assert config["identity"] == f"{files.forwarder_keystore_path(host().root)}.pem"
    assert host(siem=SIEM).settings.uses_cluster_certificate


def test_custom_siem_client_certificate_replaces_the_cluster_certificate(tmp_path):
    made = keystores.encode_pem_keystore(identity())
    (tmp_path / "kafka1.test.pem").write_bytes(made)
    (tmp_path / "kafka1.test.pem").chmod(0o600)
    of = host(siem=SIEM, identity=f"{tmp_path}/{{host}}.pem")
    found, config = given(of)
    assert found[config["identity"]].content == made and found[config["identity"]].secret
    assert not of.settings.uses_cluster_certificate


def test_unused_tls_paths_cover_former_settings_and_exclude_files_in_use(tmp_path):
    company = tmp_path / "company.pem"
    company.write_bytes(keystores.encode_pem_keystore(identity()))
    company.chmod(0o600)
    signed, own = host(siem=SIEM), host(siem=SIEM, identity=str(company))
    for before, now in ((own, host()), (signed, host()), (own, signed), (signed, own)):
        key = given(before)[1]["identity"]
        assert any(
            key == path or key.startswith(f"{path}/") for path in files.unused_tls_paths(now)
        )
        assert not any(path in files.unused_tls_paths(now) for path in given(now)[0])
        assert not now.settings.siem or given(now)[1]["identity"] not in files.unused_tls_paths(now)


@pytest.mark.parametrize(
    ("setting", "content", "mode", "message"),
    [
        ("siem_ca_file", None, 0, "No such file or directory: the file must contain the CA"),
        ("siem_ca_file", b"no certificate", 0o644, "the file must contain the CA"),
        ("identity", b"no key", 0o600, "must contain a client certificate and its unencrypted"),
        ("identity", b"no key", 0o644, "can be read by others"),
    ],
)
def test_unusable_siem_ca_or_certificate_file_is_refused_before_contacting_hosts(
    tmp_path, setting, content, mode, message
):
    file = tmp_path / "file.pem"
    if content:
        file.write_bytes(content)
        file.chmod(mode)
    declared = cluster(audit_siem=SIEM, **{f"audit_{setting}": str(file)})
    (problem,) = shared_role_inputs.siem_file_problems(declared)
    assert problem.startswith(f"audit_{setting}: ") and str(file) in problem and message in problem
    with pytest.raises(SettingsError):
        files.render_audit_files(host(siem=SIEM, **{setting: str(file)}))


@pytest.mark.parametrize(
    ("service", "settings", "visible"),
    [
        ("zookeeper", {}, []),
        ("kafka", {}, ["/srv/audit"]),
        ("kafka", {"siem": SIEM}, ["/srv/audit", host().client_certificate_folder]),
    ],
)
def test_forwarder_unit_hides_the_service_folder_except_the_paths_that_it_needs(
    service, settings, visible
):
    of = host(service, **settings)
    unit = given(of)[0]["/etc/systemd/system/host-audit.service"].content.decode()
    assert f"\nTemporaryFileSystem={of.root}:ro\n" in unit
    assert re.findall(r"^Bind\w*Paths=(.*)", unit, re.MULTILINE) == visible


@pytest.mark.parametrize("name", ["log_status", "siem_forwarder", "retention", "search"])
def test_no_two_modules_of_a_program_define_the_same_name(name):
    body = ast.parse(bundle_program(Path(files.__file__).parent / f"host/{name}.py")).body
    names = [node.name for node in body if isinstance(node, ast.FunctionDef | ast.ClassDef)]
    targets = (it for node in body if isinstance(node, ast.Assign) for it in node.targets)
    names += (node.id for it in targets for node in ast.walk(it) if isinstance(node, ast.Name))
    assert sorted(names) == sorted(set(names))


def test_siem_host_name_is_lowercased():
    _, config = given(host(siem="syslog://SIEM01.example.com:6514"))
    assert config["receiver"]["host"] == "siem01.example.com"
