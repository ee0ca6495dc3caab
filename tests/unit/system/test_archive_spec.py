import hashlib
import io
import socket
import subprocess
import tarfile
from subprocess import PIPE

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.archive_operations import _CURL, _UNPACK
from strongbox.engine.settings import SettingsError
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from strongbox.system.archive_spec import (
    Archive,
    ArchiveError,
    parse_sha512,
    resolve_archive,
    validate_archive_source,
    verify_local_archive,
)
from tests.support.execution.speed import HANGS_S

DIGEST = hashlib.sha512(b"archive").hexdigest()


def apache_format(name, digest):
    groups = [digest.upper()[at : at + 8] for at in range(0, 128, 8)]
    lines = [" ".join(groups[at : at + 4]) for at in range(0, 16, 4)]
    return f"{name}: " + ("\n" + " " * len(name)).join(lines) + "\n"


@given(st.binary(max_size=20))
def test_sha512_is_parsed_from_each_published_checksum_file_format(content):
    digest = hashlib.sha512(content).hexdigest()
    for text in (
        digest,
        f"{digest}\n",
        digest.upper(),
        f"{digest}  kafka_2.13-3.9.2.tgz\n",
        apache_format("kafka_2.13-3.9.2.tgz", digest),
        f"SHA512 (kafka_2.13-3.9.2.tgz) = {digest}\n",
        f"{DIGEST}  kafka_2.13-3.9.2.tgz.asc\n{digest} *./kafka_2.13-3.9.2.tgz\n",
    ):
        assert parse_sha512(text, "x", "kafka_2.13-3.9.2.tgz") == digest


def test_checksum_file_that_lists_only_other_archives_is_refused():
    with pytest.raises(ArchiveError, match=r"several files, but not of kafka\.tgz"):
        parse_sha512(f"{DIGEST}  a.tgz\n{DIGEST}  b.tgz\n", "SHA512SUMS", "kafka.tgz")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_digest_file_is_read_in_windows_encodings(tmp_path, encoding):
    archive = tmp_path / "k.tgz"
    archive.write_bytes(b"archive")
    (tmp_path / "k.tgz.sha512").write_bytes(f"{DIGEST}  k.tgz\r\n".encode(encoding))
    assert resolve_archive(str(archive), None).sha512 == DIGEST


@pytest.mark.parametrize("text", ["", "abc", DIGEST[:-1], DIGEST + "0", "x: " + DIGEST[:64]])
def test_text_without_a_sha512_digest_is_refused(text):
    with pytest.raises(ArchiveError, match="no SHA-512"):
        parse_sha512(text, "x.sha512")


def test_the_digest_is_found_beside_a_local_archive(tmp_path):
    archive = tmp_path / "k.tgz"
    archive.write_bytes(b"archive")
    with pytest.raises(ArchiveError, match=r"put k\.tgz\.sha512 beside it"):
        resolve_archive(str(archive), None)
    (tmp_path / "k.tgz.sha512").write_text(apache_format("k.tgz", DIGEST))
    found = resolve_archive(str(archive), None)
    assert found.sha512 == DIGEST
    assert found.directory == f"/opt/strongbox/dist/{DIGEST[:16]}"
    verify_local_archive(found)


def test_archive_with_a_wrong_digest_is_refused_with_the_expected_digest(tmp_path):
    archive = tmp_path / "k.tgz"
    archive.write_bytes(b"tampered")
    with pytest.raises(ArchiveError, match=f"expected {DIGEST[:16]}"):
        verify_local_archive(resolve_archive(str(archive), DIGEST))


def test_archive_url_without_a_sha512_is_refused():
    with pytest.raises(ArchiveError, match="give its SHA-512"):
        resolve_archive("https://mirror.example/kafka.tgz", None)
    assert resolve_archive("https://mirror.example/kafka.tgz", DIGEST).is_url


def packed(folder, *jars):
    """Create an archive with the layout of Apache Kafka's, and return its path."""
    path = folder / "kafka.tgz"
    with tarfile.open(path, "w:gz") as archive:
        for jar in jars:
            archive.addfile(tarfile.TarInfo(f"kafka_2.13-3.9.2/libs/{jar}"), io.BytesIO())
    return str(path)


@pytest.mark.parametrize(
    ("version", "folder"),
    [
        ("3.8.4", f"{DIGEST[:16]}-zookeeper-3.8.6"),
        ("3.8.6", DIGEST[:16]),
        ("3.8.10", DIGEST[:16]),
        ("3.9.3", DIGEST[:16]),
    ],
)
def test_archive_with_an_outdated_zookeeper_gets_a_separate_install_folder(
    tmp_path, version, folder
):
    found = resolve_archive(packed(tmp_path, "a.jar", f"zookeeper-{version}.jar"), DIGEST)
    assert found.directory == f"/opt/strongbox/dist/{folder}"


def test_apache_archive_with_an_outdated_zookeeper_is_recognised_by_its_digest():
    """The digest is Kafka 3.9.2's. Hosts download the archive, so it cannot be inspected here."""
    digest = (
        "01186a5086b5ae753811ee71808a797baec1303d4e0d4b1c0acf42c489654a7b"
        "8988136f8469d0b66f0be439f8e3e9b816171ea0b0d7a36462b07aa2d3ef0023"
    )
    assert resolve_archive("https://mirror.example/kafka.tgz", digest).outdated


def renew(folder, archive, sent):
    """Replace the ZooKeeper jars, and return the SHA-512 prefix of each file in libs/, by name."""
    libs = folder / "libs"
    libs.mkdir()
    for name in ("kafka.jar", "zookeeper-3.8.4.jar", "zookeeper-jute-3.8.4.jar"):
        (libs / name).touch()
    command = ["sh", "-c", f"umask 077; {archive.replace_zookeeper_jars_command}"]
    subprocess.run(command, cwd=folder, input=sent, text=True, check=True, capture_output=True)
    assert {jar.stat().st_mode & 0o777 for jar in libs.glob("zoo*")} == {0o644}
    return {jar.name: hashlib.sha512(jar.read_bytes()).hexdigest()[:16] for jar in libs.iterdir()}


def test_outdated_zookeeper_jars_are_replaced_by_apaches_newer_ones(tmp_path):
    archive = Archive("kafka.tgz", DIGEST, outdated=True)
    assert renew(tmp_path, archive, archive.packed_zookeeper_jars) == {
        "kafka.jar": hashlib.sha512(b"").hexdigest()[:16],
        "zookeeper-3.8.6.jar": "7ee03acbdc556702",
        "zookeeper-jute-3.8.6.jar": "7f089694dcf268da",
    }


def test_truncated_upload_of_replacement_jars_fails(tmp_path):
    archive = Archive("kafka.tgz", DIGEST, outdated=True)
    with pytest.raises(subprocess.CalledProcessError):
        renew(
            tmp_path,
            archive,
            archive.packed_zookeeper_jars[: len(archive.packed_zookeeper_jars) // 8 * 4],
        )


@pytest.mark.parametrize(
    ("base", "why"), [("file/dist", "Not a directory"), ("dist", "SHA-512 is not the expected one")]
)
def test_failed_installation_reports_its_cause_during_the_upload_and_cleans_up(tmp_path, base, why):
    (tmp_path / "file").touch()
    (tmp_path / "upload").touch()
    archive = Archive("kafka.tgz", DIGEST, outdated=True)
    script = _UNPACK.format(
        base=tmp_path / base, upload=tmp_path / "upload", fetch='echo other >"$work/archive"',
        sha512=DIGEST, renew=archive.replace_zookeeper_jars_command, target=tmp_path / "target",
        holds="libs", unpack=archive.unpack_command,
    )  # fmt: skip
    with subprocess.Popen(["sh", "-c", script], stdin=PIPE, stderr=PIPE) as process:
        process.stdin.write(archive.packed_zookeeper_jars.encode())
        process.stdin.close()
        assert why in process.stderr.read().decode()
    assert process.returncode != 0
    assert not [*tmp_path.glob("dist/.incoming.*"), *tmp_path.glob("upload")]


CANARY = "CANARY-credential"


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        (f"https://user:{CANARY}@mirror.example/k.tgz", "user or password"),
        (f"https://{CANARY}@mirror.example/k.tgz", "user or password"),
        (f"https://mirror.example/k.tgz?token={CANARY}", "query or fragment"),
        (f"https://mirror.example/k.tgz#{CANARY}", "query or fragment"),
        ("https://mirror.example/k.tgz?", "query or fragment"),
        (f"http://mirror.example/{CANARY}.tgz", "https://HOST/"),
        (f"HTTPS://mirror.example/{CANARY}.tgz", "https://HOST/"),
        (f"ftp://user:{CANARY}@mirror.example/k.tgz", "https://HOST/"),
        (f"file:///{CANARY}", "https://HOST/"),
        (f"https:///{CANARY}", "https://HOST/"),
        (f"https://mirror.example:{CANARY}/k.tgz", "https://HOST/"),
        (f"https://[mirror/{CANARY}", "https://HOST/"),
        (f"https://mirror.example/a b{CANARY}", "without whitespace"),
        ("", "without whitespace"),
        ("k\x1b.tgz", "without whitespace"),
    ],
)
@pytest.mark.parametrize("role", [KafkaSettings, ZookeeperSettings])
def test_urls_that_could_hold_a_credential_are_refused(role, source, reason):
    data = {f"{role.prefix}_archive": source, "kafka_broker_id": 1, "zookeeper_id": 1}
    with pytest.raises(SettingsError, match=f"h: {role.prefix}_archive: .*{reason}") as error:
        role.load({key: data[key] for key in data if key.startswith(role.prefix)}, "h")
    assert CANARY not in str(error.value)


@pytest.mark.parametrize(
    "source",
    ["https://mirror.example/kafka/k.tgz", "https://10.0.0.1:8443/k.tgz", "/srv/k.tgz", "k?.tgz",
     "user@host:k.tgz"],
)  # fmt: skip
def test_paths_and_plain_https_are_accepted(source):
    assert validate_archive_source(source) == source


def test_download_from_a_stalled_mirror_times_out():
    fetch = _CURL.replace("=https", "=http").replace("-time 60", "-time 1")
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(HANGS_S)
        url = f"http://127.0.0.1:{server.getsockname()[1]}/kafka.tgz"
        words = [*fetch.split(), "--noproxy", "*", url]
        curl = subprocess.Popen(words, stdout=PIPE, stderr=PIPE)
        with curl, server.accept()[0] as connection:
            # curl averages the speed, so each further byte would delay the timeout by a second.
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nx")
            assert curl.wait(HANGS_S) == 28  # curl's exit status for a timeout
