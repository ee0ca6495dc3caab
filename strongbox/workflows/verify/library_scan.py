"""Runs the operator's vulnerability scanner on the SBOM of a host's jars."""

from __future__ import annotations

import datetime
import json
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from pydantic import BaseModel, Field, ValidationError

from strongbox.operator_io.child_process import run_until_exit
from strongbox.operator_io.secret_source import find_command_problem
from strongbox.operator_io.shell_syntax import suggest_shell
from strongbox.operator_io.unattended_command import find_last_error_line
from strongbox.services.cve_advisories import OpenCve
from strongbox.workflows.verify.host.host_state import Jar
from strongbox.workflows.verify.sbom import render_sbom

SETTING = "evidence_scanner"
_TIMEOUT_S = 900
# Scanners exit with these when they find something. With no finding, they mean an error.
_FINDING_EXIT_CODES = (1, 2)
_REMEDY = "upgrade Kafka or the plugin, or accept it in evidence_accepted"
#: A library that every working scanner reports (Log4Shell).
_SAMPLE = Jar(
    "/log4j-core-2.14.1.jar", "0" * 64, [("org.apache.logging.log4j", "log4j-core", "2.14.1")]
)


class _Component(BaseModel):
    ref: str = Field(default="", alias="bom-ref")
    name: str = ""
    version: str = ""


class _Link(BaseModel):
    """An entry of ``references``, which has an ID, or of ``affects``, which has a ref."""

    id: str = ""
    ref: str = ""


class _Vulnerability(BaseModel):
    id: str
    description: str = ""
    references: list[_Link] | None = None
    affects: list[_Link] | None = None


class _ScannerOutput(BaseModel):
    format: str = Field(alias="bomFormat", pattern="^CycloneDX$")
    components: list[_Component] | None = None
    vulnerabilities: list[_Vulnerability] | None = None


@dataclass(frozen=True)
class LibraryScan:
    """The vulnerabilities that a scanner found in a host's jars.

    :param identified: the number of libraries with a package URL.
    :param unidentified: the names of the jars without one, which scanners may skip.
    :param error: why the scan is incomplete.
    """

    identified: int
    unidentified: Sequence[str]
    found: Sequence[OpenCve] = ()
    error: str = ""


@dataclass(frozen=True)
class LibraryScanner:
    """The command in ``evidence_scanner``. It runs once for all hosts that have the same jars."""

    command: Sequence[str]
    _scans: dict[str, LibraryScan] = field(default_factory=dict, compare=False, repr=False)

    def scan(self, jars: Sequence[Jar]) -> LibraryScan:
        """Scan the jars. Finding nothing counts only if the scanner reports a vulnerable sample."""
        scan = self._scan_once(jars)
        if scan.found or scan.error or (sample := self._scan_once([_SAMPLE])).found:
            return scan
        coverage_problem = (
            f"{SETTING}: {self.command[0]!r} finds nothing in log4j-core 2.14.1, a vulnerable "
            "sample: make it report vulnerabilities, and update its database"
        )
        return replace(scan, error=sample.error or coverage_problem)

    def _scan_once(self, jars: Sequence[Jar]) -> LibraryScan:
        if (key := repr(jars)) not in self._scans:
            sbom = render_sbom({"host": jars}, "host", datetime.datetime.now(datetime.UTC), "1")
            listed = json.loads(sbom)["components"]
            unidentified = [item["name"] for item in listed if "purl" not in item]
            self._scans[key] = LibraryScan(
                len(listed) - len(unidentified), unidentified, *self._run(sbom)
            )
        return self._scans[key]

    def _run(self, sbom: str) -> tuple[list[OpenCve], str]:
        """Return what the scanner finds, and its error, if any."""
        if problem := find_command_problem(self.command):
            return [], f"{SETTING} {problem}"
        program = f"{SETTING}: {self.command[0]!r}"
        with tempfile.TemporaryDirectory(prefix="strongbox-") as folder:
            file = Path(folder) / "sbom.cdx.json"  # some scanners tell the format by the name
            file.write_text(sbom)
            try:
                command = [word.replace("{sbom}", str(file)) for word in self.command]
                result = run_until_exit(command, timeout=_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                return [], f"{program} took more than {_TIMEOUT_S} s: run it by hand to see why"
            except OSError as error:
                return [], f"{program} cannot be run ({error.strerror}): install it, or fix PATH"
        try:
            found, problem = _list_open_cves(_ScannerOutput.model_validate_json(result.stdout)), ""
        except ValidationError:
            found = []
            problem = f"{program} printed no CycloneDX JSON: add the option for that format"
        if result.returncode and not (found and result.returncode in _FINDING_EXIT_CODES):
            reason = find_last_error_line(result.stderr) + suggest_shell(self.command)
            problem = (
                f"{program} failed with exit code {result.returncode} ({reason})"
                ": run it by hand on a report's sbom.json"
            )
        return found, problem


def _list_open_cves(output: _ScannerOutput) -> list[OpenCve]:
    """Return one entry for each CVE, or for the scanner's own ID if it names no CVE."""
    names = {it.ref: f"{it.name} {it.version}".strip() for it in output.components or () if it.ref}
    libraries: dict[str, set[str]] = {}
    summaries: dict[str, str] = {}
    for item in output.vulnerabilities or ():
        ids = [item.id, *(link.id for link in item.references or ())]
        affected = {names.get(link.ref, link.ref) for link in item.affects or () if link.ref}
        for name in {it for it in ids if it.startswith("CVE-")} or {item.id}:
            libraries.setdefault(name, set()).update(affected)
            summaries[name] = summaries.get(name) or " ".join(item.description.split())[:100]
    return [
        OpenCve(
            (name,),
            f"{name} in {', '.join(sorted(libraries[name])) or 'a library'}"
            + (f" ({summary})" if summary else ""),
            _REMEDY,
        )
        for name, summary in sorted(summaries.items())
    ]
