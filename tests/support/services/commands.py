"""A fake systemctl, for several test files."""

import os


def tool(folder, monkeypatch, does):
    (folder / "systemctl").write_text(f"#!/bin/sh\n{does}\n")
    (folder / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
