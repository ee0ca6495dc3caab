import subprocess

import pytest

from strongbox.roles.zookeeper.files import (
    four_letter_command,
    render_zookeeper_files,
)
from tests.support.hosts.host_files import properties, written
from tests.support.roles.zookeeper.files import PEM, PKCS12, host


def config(of, name="zoo.cfg"):
    return properties(written(render_zookeeper_files(of), name).content)


EXPECTED = b"""
# There is no port without TLS, and none for an administrator.
secureClientPort=2182
admin.enableServer=false
4lw.commands.whitelist=srvr,ruok,mntr
sslQuorum=true
portUnification=false
client.portUnification=false
fips-mode=false
# A session needs a certificate.
enforce.auth.enabled=true
enforce.auth.schemes=x509
authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider
# Certificates are read again on both kinds of ports.
client.certReload=true
sslQuorumReloadCertFiles=true
"""


def test_server_config_has_only_the_tls_client_port():
    found = config(host())
    assert properties(EXPECTED).items() <= found.items()
    assert "clientPort" not in found


def test_settings_are_rendered_into_zoo_cfg():
    settings = {"snap_retain_count": 5, "purge_interval_hours": 2, "quorum_reverse_dns": True}
    found = config(host(**{f"zookeeper_{name}": value for name, value in settings.items()}))
    assert found["autopurge.snapRetainCount"] == "5"
    assert found["autopurge.purgeInterval"] == "2"
    assert found["ssl.quorum.allowReverseDnsLookup"] == "true"
    assert found["ssl.allowReverseDnsLookup"] == "false"


@pytest.mark.parametrize("prefix", ["ssl", "ssl.quorum"])
def test_client_and_quorum_ports_require_mutual_tls_1_3(prefix):
    found = config(host())
    assert found[f"{prefix}.clientAuth"] == "need"
    assert found[f"{prefix}.hostnameVerification"] == "true"
    assert found[f"{prefix}.allowReverseDnsLookup"] == "false"
    # 3.8 silently falls back to TLS 1.2 unless all three say 1.3.
    assert found[f"{prefix}.protocol"] == found[f"{prefix}.enabledProtocols"] == "TLSv1.3"
    suites = found[f"{prefix}.ciphersuites"].split(",")
    assert all(suite.startswith("TLS_AES_") for suite in suites)


def test_the_audit_log_has_a_file_of_its_own():
    assert (
        "audit" not in written(render_zookeeper_files(host()), "log4j.properties").content.decode()
    )
    audited = host(zookeeper_audit=True)
    assert config(audited)["audit.enable"] == "true"
    logging = config(audited, "log4j.properties")
    assert logging["log4j.logger.org.apache.zookeeper.audit.Slf4jAuditLogger"] == "INFO, audit"
    assert logging["log4j.appender.audit.File"].startswith("/srv/strongbox/zookeeper/logs/")


def test_config_lists_every_server_and_myid_is_written():
    named = {key: to for key, to in config(host()).items() if key.startswith("server.")}
    assert named == {f"server.{n}": f"zk{n}.example.test:2888:3888" for n in (1, 2, 3)}
    assert written(render_zookeeper_files(host()), "myid").content == b"1\n"


def test_pem_has_no_password_and_pkcs12_only_its_path():
    assert not [key for key in config(host()) if "password" in key]
    found = config(host(PKCS12))
    assert {key: to for key, to in found.items() if "password" in key.lower()} == {
        f"{prefix}.{kind}.passwordPath": PKCS12.password
        for prefix in ("ssl", "ssl.quorum")
        for kind in ("keyStore", "trustStore")
    }
    assert found["ssl.keyStore.type"] == "PKCS12"


@pytest.mark.parametrize("store", [PEM, PKCS12])
def test_health_command_uses_verified_tls_with_a_timeout(store):
    command = four_letter_command(host(store), "srvr", "mntr")
    subprocess.run(["sh", "-n", "-c", command], check=True)
    for part in ("-tls1_3", "-verify_return_error", "-verify_hostname zk1.example.test"):
        assert part in command
    assert command.count("s_client") == command.count("timeout 5 openssl s_client") == 1
