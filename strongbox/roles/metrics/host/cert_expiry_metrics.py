"""Writes the expiry and renewal times of a service's certificates as node_exporter metrics.

Runs on hosts, as the service's user: ``python3 -I THIS RENEW_FRACTION FILE FOLDER…``
"""

from __future__ import annotations

import re
import ssl
import subprocess
import sys
from pathlib import Path

KEYS = {
    ".pem": "cat {0}",
    ".p12": "openssl pkcs12 -in {0} -passin file:{1}.password -nokeys",
}
_CHAIN_RENEWAL_S = 90 * 86400


def _read_validity_periods(store: Path) -> list[tuple[float, float]]:
    """Return the validity of the keystore's certificate, and then that of each in its chain."""
    script = KEYS[store.suffix].format('"$1"', '"${1%.*}"')
    script += " | sed -n '/-BEGIN CERTIFICATE-/,/-END CERTIFICATE-/p'"
    text = subprocess.check_output(["sh", "-c", script, "sh", str(store)], text=True)
    periods: list[tuple[float, float]] = []
    for pem in re.findall(r"-+BEGIN.*?-END CERTIFICATE-+", text, re.S):
        dates = subprocess.check_output(
            ["openssl", "x509", "-noout", "-dates"], input=pem, text=True
        )
        begin, end = (line.partition("=")[2] for line in dates.splitlines())
        periods.append((ssl.cert_time_to_seconds(begin), ssl.cert_time_to_seconds(end)))
    return periods


def main() -> None:
    fraction, target, folders = float(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]
    lines = []
    for store in sorted(path for folder in folders for path in Path(folder).iterdir()):
        if store.suffix not in KEYS or store.stem.endswith("-trust"):
            continue
        (begin, end), *chain = _read_validity_periods(store)
        times = {store.stem: (end, end - (end - begin) * fraction)}
        if chain:
            begin, end = min(chain, key=lambda period: period[1])
            times[f"{store.stem} chain"] = (
                end,
                end - min((end - begin) * fraction, _CHAIN_RENEWAL_S),
            )
        for label, (expiry, renewal) in times.items():
            for name, time in (("not_after", expiry), ("renewal", renewal)):
                lines.append(
                    f'strongbox_certificate_{name}_timestamp_seconds{{name="{label}"}} {time:.0f}'
                )
    new = target.with_suffix(".new")
    new.write_text("".join(f"{line}\n" for line in sorted(lines)))
    new.replace(target)


if __name__ == "__main__":
    main()
