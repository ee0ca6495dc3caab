"""Probes that read text files and properties files on a host."""

from __future__ import annotations

from strongbox.engine.host.path_probes import open_nofollow
from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.operator_io.mask_secrets import mask_config_secrets
from strongbox.protocol.java_properties import parse_java_properties


def read_files_masking_secrets(paths: list[str]) -> dict[str, list[str]]:
    """Return the lines of each file, with secrets masked before they leave the host."""
    contents = {}
    for path in paths:
        with open_nofollow(path) as file:
            contents[path] = mask_config_secrets(file.read()).decode(errors="replace").splitlines()
    return contents


def probe_properties_file(file: str, names: list[str]) -> dict[str, str]:
    """Return the values of the named keys in a properties file; empty if the file does
    not exist.
    """
    try:
        found = parse_java_properties("\n".join(read_file_lines(file)))
    except ValueError as error:
        raise ValueError(f"{file} {error}") from None
    return {name: value for name, value in found.items() if name in names}
