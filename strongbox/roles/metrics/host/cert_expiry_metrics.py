"""Writes the expiry and renewal times of a service's certificates as node_exporter metrics.

Runs on hosts, as the service's user: ``python3 -I THIS RENEW_FRACTION FILE FOLDER…``
"""

from __future__ import annotations

import ssl
import subprocess
import sys
from pathlib import Path

KEYS = {
    ".pem": "cat {0}",
    ".p12": "openssl pkcs12 -in {0} -passin file:{1}.password -nokeys -clcerts",
}


def read_validity_period(store: Path) -> tuple[float, float]:
    """Return notBefore and notAfter of a keystore's certificate, in seconds since 1970."""
    script = KEYS[store.suffix].format('"$1"', '"${1%.*}"') + " | openssl x509 -noout -dates"
    output = subprocess.run(
        ["sh", "-c", script, "sh", str(store)], capture_output=True, text=True, check=True
    ).stdout
    begin, end = (line.partition("=")[2] for line in output.splitlines())
    return ssl.cert_time_to_seconds(begin), ssl.cert_time_to_seconds(end)


def main() -> None:
    fraction, target, folders = float(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]
    lines = []
    for store in sorted(path for folder in folders for path in Path(folder).iterdir()):
        if store.suffix not in KEYS or store.stem.endswith("-trust"):
            continue
        begin, end = read_validity_period(store)
        for name, time in (("not_after", end), ("renewal", end - (end - begin) * fraction)):
            lines.append(
                f'strongbox_certificate_{name}_timestamp_seconds{{name="{store.stem}"}} {time:.0f}'
            )
    new = target.with_suffix(".new")
    new.write_text("".join(f"{line}\n" for line in sorted(lines)))
    new.replace(target)


if __name__ == "__main__":
    main()
