import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.host.text_file_probes import read_files_masking_secrets
from strongbox.operator_io.mask_secrets import mask_config_secrets
from strongbox.operator_io.secret_definition import MASK
from strongbox.roles.kafka import files as kafka_files
from strongbox.roles.redaction.rules import extract_example_secrets, load_redaction_rules
from strongbox.roles.zookeeper import files as zookeeper_files
from tests.support.execution.thorough import examples
from tests.support.roles.kafka import files as files_support
from tests.support.roles.zookeeper import files as zookeeper_support

# Each syntax in which a secret (%s) can appear in a host's configuration, units and scripts.
FORMS = {
    **{
        f"{key}{separator!r}": f"before=1\n{key}{separator}%s\nafter=1\n"
        for separator in ("=", " = ", ":", " ", "\t", "  :  ")
        for key in (
            "ssl.key.password",
            "listener.name.client.ssl.keystore.password",
            "sasl.jaas.config",
            "listener.name.client.scram-sha-512.sasl.jaas.config",
            "ssl.keystore.key",
            "password.encoder.secret",
            "PASSWORD",
            "some.token",
            "passwd",
            "DB_PWD",
            "aws_secret_access_key",
            "api-key",
            "keyMaterial",
        )
    },
    "base64 with a leading slash": "ssl.key.password=/9j%s",
    "a path that is no path": "ssl.key.passwordPath=/9j+%s==",
    "commented out": "#ssl.key.password=%s\n",
    "login module": 'PlainLoginModule required username="a" password="%s";',
    "login module, continued": "listener.name.x.sasl.jaas.config=org.apache.PlainLoginModule \\\n"
    '  required username="a" \\\n  password="%s";\nafter=1\n',
    "login module of its own": 'KafkaServer {\n  Plain required\n  user_alice="%s"\n};\n',
    "continued value": "ssl.keystore.key=\\\n%s\\\n%s\nafter=1\n",
    "continued key": "ssl.key.password\\\n  =%s\n",
    "continued at the end": "ssl.keystore.key=%s\\\n%s\\",
    "key in one value": "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\\n%s\\n-----END PRIVATE KEY",
    "key in lines": "-----BEGIN PRIVATE KEY-----\n%s\n%s\n-----END PRIVATE KEY-----\nafter=1\n",
    "key that does not end": "x=-----BEGIN ENCRYPTED PRIVATE KEY-----\n%s\n%s\n",
    "two keys": "-----BEGIN PRIVATE KEY-----\\\n%s\n-----END PRIVATE KEY-----\\\n"
    "-----BEGIN PRIVATE KEY-----\n%s\n-----END PRIVATE KEY-----\n",
    "Environment": 'Environment="KAFKA_OPTS=-Dx=1 -Djavax.net.ssl.keyStorePassword=%s"\n',
    "ExecStart": "ExecStart=/usr/bin/java -Djavax.net.ssl.keyStorePassword=%s -cp x Main\n",
    "ExecStart, continued": "ExecStart=/usr/bin/java \\\n  -Da.passwordPath=/a/b.password \\\n"
    "  -Djavax.net.ssl.keyStorePassword=%s \\\n  -cp x Main\n",
    "option": "exec tool --password %s --user a\n",
    "JSON": '{"password": "%s", "user": "a"}\n',
    "YAML": "  password: '%s'\n",
    "XML": "<password>%s</password>\n",
    "after a path": "a.passwordPath=/srv/a b.password=%s\n",
    "after a reference": "ssl.key.password=${dir:/a:b}%s\n",
    "in braces": "ssl.key.password=${%s}\n",
    "a file's name before it": "ssl.key.password file=/%s\n",
    "no text": "ssl.key.password=\xff\xfe%s\n",
    "with the mark": "pass\x01word=%s\nx.password\x01=%s\n",
    "carriage returns": "ssl.key.password=%s\r\nafter=1\r\n",
    "form feed": "ssl.key.password\f%s\n",
}


def filled(form, secret):
    return form.replace("%s", secret).encode("latin-1")


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS.keys())
def test_secret_values_are_masked(form):
    text = filled(form, "CANARY")
    assert b"CANARY" not in mask_config_secrets(text)
    assert MASK.encode() in mask_config_secrets(text)
    for neighbour in (b"before=1\n", b"after=1\n"):
        assert (neighbour in mask_config_secrets(text)) == (neighbour in text)


# Redaction rules that apply only to logs: prose, bare JAAS login modules and personal data.
OF_LOGS = {"login-modules", "refused-passwords", "card-numbers", "e-mail-addresses", "ibans"}


@pytest.mark.parametrize(
    "example",
    [text for rule in load_redaction_rules() if rule.name not in OF_LOGS for text in rule.hides],
)
def test_what_is_hidden_in_logs_is_hidden_in_diffs(example):
    text, secrets = extract_example_secrets(example)
    for separator in ("=", ": ", " "):
        line = f"before=1\nx.y{separator}{text}\nafter=1\n".encode()
        assert not [secret for secret in secrets if secret.encode() in mask_config_secrets(line)]


# The suffix keeps a value from ending in a backslash, which would continue the line.
SECRETS = st.text(st.characters(min_codepoint=33, max_codepoint=255), min_size=1, max_size=20).map(
    lambda text: f"{text}CANARY"
)


@examples(100)
@given(st.sampled_from(list(FORMS.values())), SECRETS, st.text("ab=:\\\n# $/", max_size=12))
def test_no_secret_value_survives_masking_in_any_syntax(form, secret, around):
    text = f"{around}\n".encode() + filled(form, secret) + f"\n{around}".encode()
    assert b"CANARY" not in mask_config_secrets(text)


KEPT = [
    "ssl.keystore.password=${dir:/srv/strongbox/kafka/tls:internal.password}",
    "listener.name.internal.ssl.key.password = ${file:/etc/secrets.properties:key}",
    "ssl.keyStore.passwordPath=/srv/strongbox/zookeeper/tls/server.password",
    "sasl.oauthbearer.token.file: /srv/token",
    "ExecStart=/usr/bin/java \\\n  -Dzookeeper.ssl.keyStore.passwordPath=/srv/a.password \\\n"
    "  -Dzookeeper.ssl.trustStore.passwordPath=/srv/b.password \\\n  -cp x Main",
    "EnvironmentFile=/etc/secrets/kafka",
    "log.dirs=/srv/strongbox/kafka/data",
    "sasl.oauthbearer.jwks.endpoint.url=https://login.example.com:443/keys",
    "sasl.enabled.mechanisms=OAUTHBEARER",
    "ssl.keystore.location=/srv/strongbox/kafka/tls/internal.pem",
    "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----",
    "a=b\\\n  c",
    "",
]


@pytest.mark.parametrize("text", KEPT)
@pytest.mark.parametrize("end", ["", "\n"])
def test_references_and_other_lines_stay_readable(text, end):
    data = (text + end).encode()
    assert mask_config_secrets(data) == data


def test_secrets_are_masked_in_files_with_invalid_utf_8(tmp_path):
    path = tmp_path / "server.properties"
    path.write_bytes(b"a=1\nssl.key.password=\xff\xfeCANARY\nssl.keystore.key=\\\nCANARY\nb=\xff\n")
    masked = [f"ssl.key.password={MASK}", f"ssl.keystore.key={MASK}"]
    assert read_files_masking_secrets([str(path)]) == {str(path): ["a=1", *masked, "b=\ufffd"]}


@pytest.mark.parametrize("kind", ["pem", "pkcs12"])
def test_masking_changes_no_setting_in_the_files_that_roles_write(kind):
    """The files have no secrets. Only comments and the paths in ExecStartPre may look like one."""
    hosts = {
        "pem": (files_support.PEM, zookeeper_support.PEM),
        "pkcs12": (files_support.PKCS12, zookeeper_support.PKCS12),
    }
    of_kafka, of_zookeeper = hosts[kind]
    written = [
        *kafka_files.render_broker_files(files_support.host(of_kafka)),
        *zookeeper_files.render_zookeeper_files(zookeeper_support.host(of_zookeeper)),
    ]
    files = [item.content for item in written if isinstance(item, ManagedFile)]
    assert len(files) > 5
    for content in files:
        before, after = content.splitlines(), mask_config_secrets(content).splitlines()
        changed = [old for old, new in zip(before, after, strict=True) if old != new]
        # The last is kafka-cli's pattern of the arguments that it refuses.
        no_settings = (b"#", b"ExecStartPre=", b"printf '%s")
        assert all(line.startswith(no_settings) for line in changed), changed
