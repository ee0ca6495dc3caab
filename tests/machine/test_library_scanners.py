"""The manual's scanners, from conda-forge, without a network and with two sample advisories."""

import json
import os
import re
import shlex
import shutil
import sqlite3
import struct
import subprocess
import zipfile
from contextlib import closing

import pytest

from lab.state import PROJECT
from strongbox.workflows.verify.host.host_state import Jar
from strongbox.workflows.verify.library_scan import LibraryScanner
from tests.support.execution import conda_forge
from tests.support.execution.thorough import takes_long

pytestmark = [
    takes_long,
    pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not in PATH"),
]

PACKAGES = ("osv-scanner=2.2.2", "trivy=0.70", "grype=0.110")  # the versions in docs/cves.md
#: A library, the version that fixes it, and the advisory's IDs.
JETTY = ("org.eclipse.jetty:jetty-http", "9.4.60", "GHSA-2222-3333-4444", "CVE-2026-2332")
LOG4J = ("org.apache.logging.log4j:log4j-core", "2.15.0", "GHSA-jfh8-c2jp-5v3q", "CVE-2021-44228")
OFFLINE = ("unshare", "--net")


def write_osv_database(folder, advisories):
    (folder / "osv-scanner/Maven").mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(folder / "osv-scanner/Maven/all.zip", "w") as database:
        for library, fixed, ghsa, cve in advisories:
            events = [{"introduced": "0"}, {"fixed": fixed}]
            affected = {
                "package": {"ecosystem": "Maven", "name": library},
                "ranges": [{"type": "ECOSYSTEM", "events": events}],
            }
            advisory = {"id": ghsa, "aliases": [cve], "modified": "2026-01-01T00:00:00Z"}
            database.writestr(f"{ghsa}.json", json.dumps(advisory | {"affected": [affected]}))


def encode_bolt_page(number, bucket):
    """Return a bbolt leaf page. A value that is a dict becomes a bucket with a page of its own."""
    elements, data, children = b"", b"", []
    for index, (key, value) in enumerate(sorted(bucket.items())):
        is_bucket, content = isinstance(value, dict), value
        if is_bucket:
            content = struct.pack("<QQ", number + 1 + len(children), 0)
            children += encode_bolt_page(number + 1 + len(children), value)
        offset = 16 * (len(bucket) - index) + len(data)
        elements += struct.pack("<4I", is_bucket, offset, len(key), len(content))
        data += key.encode() + content
    return [struct.pack("<QHHI", number, 2, len(bucket), 0) + elements + data, *children]


def write_trivy_database(folder, advisories):
    libraries = {
        library: {cve: json.dumps({"VulnerableVersions": [f"< {fixed}"]}).encode()}
        for library, fixed, _, cve in advisories
    }
    details = {cve: b'{"Severity": "HIGH"}' for *_, cve in advisories}
    pages = encode_bolt_page(
        3, {"maven::GitHub Security Advisory Maven": libraries, "vulnerability": details}
    )
    # Magic, version, page size, flags; root page and sequence, freelist, page count, transaction.
    meta = struct.pack("<4I5Q", 0xED0CDAED, 2, 4096, 0, 3, 0, 2, 3 + len(pages), 1)
    checksum = 0xCBF29CE484222325  # FNV-1a
    for byte in meta:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    metas = [
        struct.pack("<QHHI", it, 4, 0, 0) + meta + struct.pack("<Q", checksum) for it in (0, 1)
    ]
    pages = [*metas, struct.pack("<QHHI", 2, 16, 0, 0), *pages]
    (folder / "db").mkdir(exist_ok=True)
    (folder / "db/trivy.db").write_bytes(b"".join(page.ljust(4096, b"\0") for page in pages))
    (folder / "db/metadata.json").write_text('{"Version": 2}')


def write_grype_database(folder, advisories):
    file = folder / "vulnerability.db"
    file.unlink(missing_ok=True)
    with closing(sqlite3.connect(file, isolation_level=None)) as database:
        database.executescript(
            "create table db_metadata(build_timestamp datetime, model, revision, addition);"
            "insert into db_metadata values(datetime(), 6, 1, 0)"
        )
    load = [*OFFLINE, "grype", "db", "import", file]
    subprocess.run(load, check=True)  # which creates the other tables
    shutil.copy(folder / "6/vulnerability.db", file)
    with closing(sqlite3.connect(file, isolation_level=None)) as database:

        def insert(table, **row):
            statement = f"insert into {table}({','.join(row)}) values({','.join('?' * len(row))})"
            return database.execute(statement, [*row.values()]).lastrowid

        def insert_advisory(provider, name, *aliases):
            blob = insert("blobs", value=json.dumps({"id": name, "aliases": aliases}))
            row = {"name": name, "status": "active", "provider_id": provider, "blob_id": blob}
            return insert("vulnerability_handles", **row)

        for provider in ("github", "nvd"):
            insert("providers", id=provider)
        for library, fixed, ghsa, cve in advisories:
            insert_advisory("nvd", cve)
            ranges = [{"version": {"type": "maven", "constraint": f"< {fixed}"}}]
            insert(
                "affected_package_handles",
                vulnerability_id=insert_advisory("github", ghsa, cve),
                package_id=insert("packages", ecosystem="java-archive", name=library),
                blob_id=insert("blobs", value=json.dumps({"cves": [cve], "ranges": ranges})),
            )
    subprocess.run(load, check=True)


#: What writes each scanner's database, and the options that keep it from downloading one.
SCANNERS = {
    "osv-scanner": (write_osv_database, "--offline"),
    "trivy": (
        write_trivy_database,
        "--skip-db-update --skip-version-check --disable-telemetry --offline-scan",
    ),
    "grype": (write_grype_database, ""),
}


@pytest.fixture(scope="module")
def programs():
    with conda_forge.installed(*PACKAGES) as prefix:
        yield f"{prefix}/bin"


@pytest.mark.parametrize("name", SCANNERS)
def test_printed_command_finds_a_cve_and_passes_only_with_a_working_database(
    name, programs, tmp_path, monkeypatch
):
    monkeypatch.setenv("PATH", programs, prepend=os.pathsep)
    for cache in ("OSV_SCANNER_LOCAL_DB_CACHE_DIRECTORY", "TRIVY_CACHE_DIR", "GRYPE_DB_CACHE_DIR"):
        monkeypatch.setenv(cache, str(tmp_path))
    for download in ("GRYPE_DB_AUTO_UPDATE", "GRYPE_CHECK_FOR_APP_UPDATE"):
        monkeypatch.setenv(download, "false")
    write_database, options = SCANNERS[name]
    (printed,) = re.findall(f'[`"]({name} .*{{sbom}})', (PROJECT / "docs/cves.md").read_text())

    def scan(version):
        jetty = Jar(f"/libs/jetty-http-{version}.jar", "a" * 64, [(*JETTY[0].split(":"), version)])
        command = [*OFFLINE, *shlex.split(f"{printed} {options}")]
        return LibraryScanner(command).scan([jetty, Jar("/libs/own.jar", "b" * 64, [])])

    assert "failed with exit code" in scan("9.4.57").error, "it has no database"
    write_database(tmp_path, [JETTY])
    vulnerable = scan("9.4.57")
    assert not vulnerable.error
    (found,) = vulnerable.found
    library = "a library" if name == "osv-scanner" else "jetty-http 9.4.57"
    assert found.problem.startswith(f"{JETTY[3]} in {library}")
    assert "finds nothing in log4j-core" in scan("9.4.60").error
    write_database(tmp_path, [JETTY, LOG4J])
    fixed = scan("9.4.60")
    assert (fixed.found, fixed.error) == ([], "")
