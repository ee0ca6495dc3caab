import gzip
import hashlib
import io
import os
import tarfile
import zipfile
from functools import partial
from xml.etree import ElementTree

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from lab.dist import __main__ as dist
from lab.dist import maven, pack
from lab.dist.pack import DistError

TOP = "kafka_2.13-3.9.2"
NAMES = st.text("abcdefghijklmnopqrstuvwxyz0123456789-._", min_size=1, max_size=40)
MAVEN = "{http://maven.apache.org/POM/4.0.0}"


def sha512(content):
    return hashlib.sha512(content).hexdigest()


def write_jars(folder, contents):
    folder.mkdir(parents=True, exist_ok=True)
    for name, content in contents.items():
        (folder / name).write_bytes(content)
    return [folder / name for name in contents]


def kafka_jar():
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as jar:
        jar.writestr("LICENSE", "licence")
        jar.writestr("NOTICE", "notice")
        jar.writestr("kafka/Kafka.class", "code")
    return content.getvalue()


# --- packing


def test_archive_bytes_do_not_depend_on_jar_order_times_modes_or_location(tmp_path):
    contents = {"b.jar": b"b" * 70_000, "a.jar": b"a", f"{TOP}.jar": kafka_jar()}
    first = write_jars(tmp_path / "one", contents)
    second = write_jars(tmp_path / "two" / "deeper", dict(reversed(contents.items())))
    for number, jar in enumerate(second):
        os.utime(jar, (number, number))
        jar.chmod(0o600)
    pack.pack(first, TOP, tmp_path / "one.tgz")
    pack.pack(second, TOP, tmp_path / "two.tgz")
    assert (tmp_path / "one.tgz").read_bytes() == (tmp_path / "two.tgz").read_bytes()


def test_archive_has_the_same_digest_on_every_machine(tmp_path):
    pack.pack(write_jars(tmp_path, {"a.jar": b"content"}), TOP, tmp_path / "k.tgz")
    assert sha512((tmp_path / "k.tgz").read_bytes()) == (
        "40f927972aa7171a912d81d90f5dc591684b305773d1df8b8f85b865d370c86f"
        "13d851becaeda7c1005bceedc04775152621ac130be593bc3a14db902e5b6324"
    )


def test_the_archive_is_laid_out_like_apaches(tmp_path):
    contents = {f"{TOP}.jar": kafka_jar(), "z.jar": b"z" * 512, "a.jar": b""}
    pack.pack(write_jars(tmp_path, contents), TOP, tmp_path / "k.tgz")
    with tarfile.open(tmp_path / "k.tgz", "r:gz") as archive:
        members = archive.getmembers()
        assert [(member.name, member.mode, member.isdir()) for member in members] == [
            (TOP, 0o755, True),
            (f"{TOP}/LICENSE", 0o644, False),
            (f"{TOP}/NOTICE", 0o644, False),
            (f"{TOP}/libs", 0o755, True),
            (f"{TOP}/libs/a.jar", 0o644, False),
            (f"{TOP}/libs/{TOP}.jar", 0o644, False),
            (f"{TOP}/libs/z.jar", 0o644, False),
        ]
        assert {(member.uid, member.gid, member.uname, member.gname) for member in members} == {
            (0, 0, "root", "root")
        }
        assert len({member.mtime for member in members}) == 1
        for name, content in contents.items():
            packed = archive.extractfile(f"{TOP}/libs/{name}")
            assert packed.read() == content


@given(st.lists(st.binary(max_size=50), max_size=5))
@example([b"a" * 65_535, b"b" * 65_536, b"c" * 200_000])
def test_gzip_output_decompresses_to_the_input(pieces):
    packed = b"".join(pack.gzipped(pieces))
    assert gzip.decompress(packed) == b"".join(pieces)


# --- digests


@pytest.mark.parametrize(
    ("bring", "refusal"),
    [
        ({"a.jar": b"a", "b.jar": b"B"}, r"^b\.jar is damaged or was tampered with"),
        ({"a.jar": b"", "b.jar": b"b"}, r"^a\.jar is damaged or was tampered with"),
        ({"a.jar": b"a"}, r"^b\.jar .*Maven did not download it"),
        ({"a.jar": b"a", "b.jar": b"b", "c.jar": b"c"}, r"^c\.jar was downloaded"),
    ],
)
def test_jars_other_than_the_pinned_are_refused_by_name(tmp_path, bring, refusal):
    pins = {"a.jar": sha512(b"a"), "b.jar": sha512(b"b"), "archive.tgz": sha512(b"")}
    with pytest.raises(DistError, match=refusal) as error:
        pack.check(write_jars(tmp_path, bring), pins)
    assert "\n" not in str(error.value)


def test_the_pinned_jars_pass(tmp_path):
    pins = {"a.jar": sha512(b"a"), "archive.tgz": sha512(b"")}
    pack.check(write_jars(tmp_path, {"a.jar": b"a"}), pins)


@given(st.dictionaries(NAMES, st.binary(max_size=4).map(sha512), max_size=5))
def test_checksums_survive_a_write_and_read_round_trip(digests):
    assert pack.read_checksums(pack.write_checksums(digests)) == digests


@pytest.mark.parametrize(
    "line",
    [
        "",
        "a.jar",
        f"{sha512(b'')[:-1]}  a.jar",
        f"{sha512(b'').upper()}  a.jar",
        f"{sha512(b'')} a.jar",
        f"{sha512(b'')}  ../a.jar",
        f"{sha512(b'x')}  first.jar",  # again
    ],
)
def test_malformed_checksum_line_is_refused(line):
    with pytest.raises(DistError, match="line 2 of the checksums"):
        pack.read_checksums(f"{sha512(b'')}  first.jar\n{line}\n")


# --- the POM


each_release = pytest.mark.parametrize("release", [dist.KAFKA_3, dist.KAFKA_4], ids=lambda r: r.top)


@each_release
def test_exactly_the_jars_in_the_pom_are_pinned(release):
    listed = [
        f"{item.findtext(f'{MAVEN}artifactId')}-{item.findtext(f'{MAVEN}version')}.jar"
        for item in ElementTree.parse(release.pom).iter(f"{MAVEN}artifactItem")
    ]
    assert f"{release.top}.jar" in listed
    pins = pack.read_checksums(release.checksums.read_text())
    assert sorted(listed) == sorted(name for name in pins if name.endswith(".jar"))


@each_release
def test_the_committed_pom_and_checksums_agree(release):
    pins = pack.read_checksums(release.checksums.read_text())
    assert pins["pom.xml"] == pack.digest(release.pom)
    assert [name for name in pins if not name.endswith(".jar")] == [release.archive, "pom.xml"]


@pytest.mark.parametrize(
    ("release", "binding"),
    [
        (dist.KAFKA_3, ["reload4j-1.2.25.jar", "slf4j-reload4j-1.7.36.jar"]),
        (dist.KAFKA_4, ["log4j-1.2-api-2.25.5.jar", "log4j-api-2.25.5.jar",
                        "log4j-core-2.25.5.jar", "log4j-slf4j-impl-2.25.5.jar"]),
    ],
)  # fmt: skip
def test_release_has_exactly_one_matching_slf4j_binding(release, binding):
    jars = pack.read_checksums(release.checksums.read_text())
    found = [jar for jar in jars if jar.startswith(("slf4j", "logback", "log4j", "reload4j"))]
    assert found == sorted([*binding, "slf4j-api-1.7.36.jar"])


# --- Maven


@pytest.fixture
def fake_mvn(tmp_path, monkeypatch):
    """Puts a shell script with that body first in PATH, as mvn."""

    def put(body):
        script = tmp_path / "bin" / "mvn"
        script.parent.mkdir()
        script.write_text(f"#!/bin/sh\n{body}\n")
        script.chmod(0o755)
        monkeypatch.setenv("PATH", f"{script.parent}:{os.environ['PATH']}")

    return put


def test_maven_download_reports_progress(tmp_path, fake_mvn):
    fake_mvn(
        'for argument; do case "$argument" in -Dlibs=*) libs=${argument#-Dlibs=};; esac; done\n'
        "for n in 0 1 2 3 4 5 6 7 8 9; do\n"
        'echo jar > "$libs/$n.jar"\n'
        'echo "[INFO] Downloaded from mirror: https://mirror.example/g/$n.jar (1 kB at 2 kB/s)"\n'
        'echo "[INFO] Downloaded from mirror: https://mirror.example/plugin.jar (1 kB at 2 kB/s)"\n'
        "done"
    )
    messages = []
    libs = tmp_path / "libs"
    libs.mkdir()
    names = [f"{number}.jar" for number in range(10)]
    assert [
        jar.name for jar in maven.fetch(tmp_path / "pom.xml", libs, names, messages.append)
    ] == (names)
    assert messages == ["10 of at most 10 jars downloaded"]


def test_a_failing_maven_is_one_line_with_the_innermost_reason(tmp_path, fake_mvn):
    fake_mvn(
        "cat <<'END'\n"
        "[INFO] Scanning for projects...\n"
        "[ERROR] Failed to execute goal on project x: Could not resolve dependencies for project "
        "x: Failed to collect: Could not find artifact a:b:jar:1 in central -> [Help 1]\n"
        "[ERROR] \n"
        "[ERROR] Re-run Maven using the -X switch to enable full debug logging.\n"
        "END\n"
        "exit 1"
    )
    with pytest.raises(DistError) as error:
        maven.fetch(tmp_path / "pom.xml", tmp_path, [], print)
    assert str(error.value) == (
        "Maven could not download the jars: Could not find artifact a:b:jar:1 in central"
    )


def test_maven_failure_without_output_is_reported(tmp_path, fake_mvn):
    fake_mvn("exit 3")
    with pytest.raises(DistError, match="Maven could not download the jars: it gave no reason"):
        maven.fetch(tmp_path / "pom.xml", tmp_path, [], print)


def test_missing_maven_is_reported(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(DistError, match="mvn is not installed"):
        maven.fetch(tmp_path / "pom.xml", tmp_path, [], print)


# --- building


class Project:
    """A POM with two jars, and a Maven that brings what ``brings`` holds."""

    def __init__(self, folder, monkeypatch):
        self.output = folder / "out"
        self.archive = self.output / f"{TOP}.tgz"
        self.brings = {"a-1.2.jar": b"a", "b-1.2.jar": b"b"}
        self.fetched = 0
        release = dist.Release("3.9.2", folder)
        self.build = partial(dist.build, release=release)
        self.pom = release.pom
        self.pom.write_text("<project>two jars</project>")
        monkeypatch.setattr(dist, "KAFKA_3", release)
        monkeypatch.setattr(dist, "fetch", self._fetch)
        self.build(self.output, pin=True)
        self.bytes = self.archive.read_bytes()

    def _fetch(self, _pom, folder, *_):
        self.fetched += 1
        return write_jars(folder, self.brings)


@pytest.fixture
def project(tmp_path, monkeypatch):
    return Project(tmp_path, monkeypatch)


def test_sha512_file_is_written_beside_the_archive(project):
    beside = project.archive.with_name(f"{TOP}.tgz.sha512")
    assert beside.read_text() == f"{sha512(project.bytes)}  {TOP}.tgz\n"
    beside.unlink()
    project.build(project.output)
    assert beside.exists()


def test_existing_archive_is_not_rebuilt(project):
    before = project.archive.stat().st_mtime_ns
    project.build(project.output)
    assert project.fetched == 1
    assert project.archive.stat().st_mtime_ns == before


def test_build_in_another_folder_gives_the_same_bytes(project, tmp_path):
    assert project.build(tmp_path / "elsewhere").read_bytes() == project.bytes


def test_a_damaged_archive_is_built_again(project):
    project.archive.write_bytes(project.bytes[:-1])
    project.build(project.output)
    assert project.archive.read_bytes() == project.bytes


def test_leftovers_of_a_killed_build_are_removed(project):
    project.archive.unlink()
    write_jars(project.output / ".building", {"stale-1.jar": b""})
    project.build(project.output)
    assert project.archive.read_bytes() == project.bytes
    assert not (project.output / ".building").exists()


def test_tampered_jar_fails_the_build_and_leaves_no_archive(project, tmp_path, monkeypatch):
    project.brings["b-1.2.jar"] = b"tampered"
    other = tmp_path / "other"
    monkeypatch.setattr("sys.argv", ["lab.dist", "--output", str(other)])
    with pytest.raises(SystemExit, match=r"^lab.dist: b-1.2.jar is damaged.*$"):
        dist.main()
    assert list(other.iterdir()) == []


def test_changed_pom_is_refused_until_it_is_pinned_again(project):
    project.pom.write_text("<project>three jars</project>")
    with pytest.raises(
        DistError, match=r"^pom\.xml is not the one that .* --release 3\.9\.2 --pin'"
    ):
        project.build(project.output)


def test_archive_with_an_unexpected_digest_is_refused_and_removed(project, monkeypatch):
    project.archive.unlink()
    monkeypatch.setattr(pack, "_TIME", 0)
    with pytest.raises(DistError, match="the jars are right but"):
        project.build(project.output)
    assert not project.archive.exists()


def test_full_disk_gives_a_one_line_error(project, monkeypatch):
    def full(*_):
        raise OSError(28, "No space left on device")

    project.archive.unlink()
    monkeypatch.setattr(dist, "pack", full)
    monkeypatch.setattr("sys.argv", ["lab.dist", "--output", str(project.output)])
    with pytest.raises(SystemExit, match=r"^lab.dist: No space left on device$"):
        dist.main()
    assert not project.archive.exists()
