"""Restricts the OpenSSL of a Debian 13 host to its FIPS provider. Java and Linux are unaffected."""

from __future__ import annotations

from pathlib import Path

from lab import java25

#: Installs the package on its standard input. It is only unpacked, as it may depend on a later
#: revision of OpenSSL than the image has.
INSTALL = """set -e; dpkg-deb --fsys-tarfile - | tar -xC / --wildcards '*/fips.so'
openssl fipsinstall -pedantic -module /usr/lib/*/ossl-modules/fips.so -out /etc/ssl/fipsmodule.cnf
chmod 644 /etc/ssl/fipsmodule.cnf
cat >>/etc/ssl/openssl.cnf <<END
.include /etc/ssl/fipsmodule.cnf
[openssl_init]
providers = fips_providers
alg_section = fips_algorithms
[fips_providers]
fips = fips_sect
base = base_sect
[base_sect]
activate = 1
[fips_algorithms]
default_properties = fips=yes
END"""


def fetch(archives: Path) -> Path:
    """Return the provider's package."""
    return java25.fetch(archives, "openssl-provider-fips")
