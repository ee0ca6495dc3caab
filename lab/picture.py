"""Renews the README's picture from the newest report of the lab: ``make picture``."""

from __future__ import annotations

import os
import subprocess
import sys
from tempfile import TemporaryDirectory

from lab import prerequisites
from lab.state import PROJECT, LabError, current

PICTURE = PROJECT / "docs/report.png"
_OFFLINE = ("--disable-quic", "--disable-background-networking", "--disable-component-update",
            "--disable-sync", "--no-first-run")  # fmt: skip


def main() -> None:
    if not (reports := current().list_reports()):
        raise LabError("the lab has no report: run `make lab` first")
    prerequisites.main({"chromium": "chromium"})
    with TemporaryDirectory() as profile:
        command = [
            "chromium", "--headless", "--disable-gpu", *_OFFLINE, f"--user-data-dir={profile}",
            *(["--no-sandbox"] if os.geteuid() == 0 else []),
            "--hide-scrollbars", "--window-size=1100,1000",
            f"--screenshot={PICTURE}", (reports[-1] / "report.html").as_uri(),
        ]  # fmt: skip
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        raise LabError(f"chromium failed: {result.stderr[-2000:]}")
    print(PICTURE)


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"lab.picture: {error}")
