"""The Java library in a JVM whose only cryptography is Bouncy Castle FIPS, or NSS's FIPS token."""

import os
import subprocess
import sys
from base64 import b64decode, b64encode
from xml.etree import ElementTree

import boto3
import pytest
from moto.server import ThreadedMotoServer
from strongbox_messages import Decryptor, Encryptor, load_properties

from lab.state import PROJECT
from strongbox.roles.kafka.scram_user_settings import FIPS_PASSWORD_LENGTH
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.hosts import fips_java
from tests.support.key_services import vault
from tests.support.local.frameworks import LIBRARY, run_for_output

pytestmark = takes_long
PROGRAMS = PROJECT / "tests/data/fips"
MODULES = {"bouncy-castle": "BCFIPS", "nss": "SunPKCS11-NSS-FIPS"}
# The enforcer would refuse the hosts' Java, which is first in the tests' PATH.
MAVEN = ("mvn", "-q", "-B", "--strict-checksums", "-Denforcer.skip")
PYTHON = (sys.executable, "-m", "strongbox_messages")
AWS = {
    "AWS_ACCESS_KEY_ID": "x",
    "AWS_SECRET_ACCESS_KEY": "x" * 40,  # as long as a real one: it is an HMAC key
    "AWS_EC2_METADATA_DISABLED": "true",
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("fips")
    fips_java.build(folder)
    return folder


@pytest.fixture(scope="module")
def class_path(folder, libs):
    run_for_output(*MAVEN, "package", "-DskipTests", cwd=LIBRARY)
    kafka = [*libs.glob("kafka-clients-*"), *libs.glob("slf4j-api-*")]
    path = ":".join(map(str, [folder, *kafka, *LIBRARY.glob("a*/target/jars/*.jar")]))
    programs = (PROGRAMS / "Peer.java", PROGRAMS / "SaltPassword.java")
    run_for_output("javac", "-proc:none", "-d", folder, "-cp", path, *programs, cwd=folder)
    return path


@pytest.fixture(scope="module", params=MODULES)
def module(request):
    return request.param


@pytest.fixture(scope="module")
def launcher(folder, module):
    return fips_java.write_launcher(folder, module)


@pytest.fixture
def java(launcher, class_path):
    def run(*arguments, stdin="", code=0):
        done = subprocess.run(
            [launcher, "-cp", class_path, *arguments],
            input=stdin, capture_output=True, text=True, timeout=HANGS_S, check=False,
        )  # fmt: skip
        assert done.returncode == code, done.stderr
        return done.stderr if code else done.stdout

    return run


@pytest.fixture(scope="module")
def key_services(tmp_path_factory):
    """Settings for the topics `vault` and `kms`. OpenBao is reached over TLS."""
    folder = tmp_path_factory.mktemp("services")
    kms = ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
    with pytest.MonkeyPatch.context() as patch, vault.running(folder) as server:
        for name, value in AWS.items():
            patch.setenv(name, value)
        server.call("transit/keys/orders")
        (folder / "token").touch(0o600)
        (folder / "token").write_text(vault.ROOT)
        kms.start()
        endpoint = f"http://127.0.0.1:{kms.get_host_and_port()[1]}"
        client = boto3.client("kms", endpoint_url=endpoint, region_name="eu-central-1")
        yield f"""
strongbox.keys.vault = vault:transit/orders
strongbox.vault.address = {server.address}
strongbox.vault.ca.file = {server.ca}
strongbox.vault.token.file = {folder / "token"}
strongbox.keys.kms = aws-kms:{client.create_key()["KeyMetadata"]["Arn"]}
strongbox.aws.endpoint = {endpoint}
"""
        kms.stop()


def write_settings(folder, keys, topics, public_key=""):
    """Return a settings file. Python creates the signing key, unless *public_key* is given."""
    public_key = public_key or run_for_output(*PYTHON, "writer", "shop", "shop.pem", cwd=folder)
    lines = [
        "strongbox.domain = production",
        "strongbox.writer = shop",
        f"strongbox.writer.key.file = {folder / 'shop.pem'}",
        *(f"strongbox.writers.{topic} = {public_key}" for topic in topics),
    ]
    file = folder / "messages.properties"
    file.write_text("\n".join([keys, *lines]))
    return file


def assert_exchange_with_python(java, settings):
    writer, reader = Encryptor(load_properties(settings)), Decryptor(load_properties(settings))
    sent = [(topic, os.urandom(size)) for topic in ("vault", "kms") for size in (0, 1, 16, 100_000)]

    def ask(verb, records):
        lines = [f"{verb} {topic} {b64encode(data).decode()}\n" for topic, data in records]
        answers = java("Peer", settings, stdin="".join(lines)).splitlines()
        return [(topic, b64decode(it)) for (topic, _), it in zip(records, answers, strict=True)]

    assert [(topic, reader.decrypt(it, topic)) for topic, it in ask("encrypt", sent)] == sent
    assert ask("decrypt", [(topic, writer.encrypt(it, topic)) for topic, it in sent]) == sent


def test_no_other_provider_could_take_over(java, module):
    providers = fips_java.parse_report(java("fips.ProviderReport"))
    if module == "nss":
        providers["Signature"].discard("SunJSSE")  # only MD5andSHA1withRSA, for TLS before 1.2
    else:
        assert providers["approved-only"] == {"true"}
    for service in fips_java.KEYED_SERVICES:
        assert providers[service] == {MODULES[module]}, service


@pytest.mark.usefixtures("class_path")
def test_vectors_pass(launcher, module):
    chosen = ("-Dtest=VectorsTest", f"-Djvm={launcher}", f"-Dsurefire.reportNameSuffix={module}")
    run_for_output(*MAVEN, "surefire:test", *chosen, cwd=LIBRARY / "messages")
    report = f"messages/target/surefire-reports/TEST-strongbox.messages.VectorsTest-{module}.xml"
    suite = ElementTree.parse(LIBRARY / report).getroot()
    assert suite.findall("testcase") and suite.get("skipped") == "0"
    used = suite.find("properties/property[@name='java.security.properties']").get("value")
    assert used == f"={launcher.parents[1]}/java.security"


def test_java_and_python_read_each_other_with_vault_and_kms(java, key_services, tmp_path):
    assert_exchange_with_python(java, write_settings(tmp_path, key_services, ("vault", "kms")))


def test_signing_key_is_created_unless_the_module_keeps_it(java, module, key_services, tmp_path):
    create = ("strongbox.messages.NewSigningKey", "shop", tmp_path / "shop.pem")
    if module == "nss":
        (line,) = java(*create, code=1).splitlines()
        assert "does not export private keys" in line and not (tmp_path / "shop.pem").exists()
    else:
        public_key = java(*create).strip()
        settings = write_settings(tmp_path, key_services, ("vault", "kms"), public_key)
        assert_exchange_with_python(java, settings)


def test_signing_key_on_another_curve_is_refused(java, key_services, tmp_path):
    settings = write_settings(tmp_path, key_services, ("vault", "kms"))
    create = ("openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384")
    (tmp_path / "shop.pem").write_text(run_for_output(*create, cwd=tmp_path))
    assert "is not an unencrypted P-256 private key" in java("Peer", settings, code=1)


def test_age_is_refused_with_the_alternatives(java, tmp_path):
    recipient = run_for_output(*PYTHON, "reader", "reader.age", cwd=tmp_path)
    keys = f"strongbox.keys.orders = age:shop\nstrongbox.age.recipients.shop = {recipient}"
    for command in (
        ("Peer", write_settings(tmp_path, keys, ("orders",))),
        ("strongbox.messages.age.NewIdentity", tmp_path / "new.age"),
    ):
        assert "as in FIPS mode: use a key in AWS KMS or Vault instead" in java(*command, code=1)


def test_shortest_scram_password_is_the_documented_one(java, module):
    assert int(java("SaltPassword")) == {"bouncy-castle": 14, "nss": FIPS_PASSWORD_LENGTH}[module]
