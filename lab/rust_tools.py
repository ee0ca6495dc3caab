"""sudo-rs and Rust coreutils in the versions of Ubuntu 26.04, which no Debian release has."""

from __future__ import annotations

import os
import subprocess
import tarfile
import tempfile
from pathlib import Path

SUDO, COREUTILS = "0.2.13", "0.8.0"
_FOLDER = "/usr/lib/rust-tools"
#: Installs the archive on its standard input. As in Ubuntu, cp, mv and rm remain GNU's.
INSTALL = f"""set -e; mkdir {_FOLDER}; cd {_FOLDER}; tar -x
for name in $(./coreutils --list); do
  case $name in cp | mv | rm) continue;; esac
  ./coreutils ln coreutils "$name"
  for path in $(grep -F "bin/$name" /var/lib/dpkg/info/coreutils.list); do
    [ "${{path##*/}}" != "$name" ] || ./coreutils ln -sf "$PWD/$name" "$path"
  done
done
# sudo-rs cannot record sessions, and has no setting for PAM sessions.
sed -i -E 's/ !?(log_input|log_output|logfile[^,]*),//g; /pam_session/d' /etc/sudoers.d/*
chmod 4755 sudo; mv sudo visudo /usr/bin; mv /usr/bin/visudo /usr/sbin"""


def fetch(archives: Path) -> Path:
    """Return an archive of the programs, compiled once from crates.io."""
    kept = archives / f"sudo-rs-{SUDO}-coreutils-{COREUTILS}.tar"
    if not kept.exists():
        with tempfile.TemporaryDirectory(dir=archives) as folder:
            _compile(Path(folder)).rename(kept)
    return kept


def compile_sudo(work: Path) -> Path:
    """Compile sudo-rs in an empty folder, and return the program."""
    (work / "libpam.so").symlink_to(next(Path("/usr/lib").glob("*/libpam.so.0")))
    _install_crate(work, f"sudo-rs@{SUDO}", "pam-login")
    return work / "bin/sudo"


def _install_crate(work: Path, crate: str, features: str) -> None:
    # Unoptimised, to save time. A debug build would read its messages from the source folder.
    variables = os.environ | {
        "CARGO_PROFILE_RELEASE_OPT_LEVEL": "0",
        "CARGO_PROFILE_RELEASE_LTO": "off",
        "CARGO_PROFILE_RELEASE_STRIP": "true",
        "LIBRARY_PATH": str(work),
        "LIBSTDBUF_DIR": _FOLDER,
    }
    cargo = ("cargo", "install", "--locked", f"--root={work}", f"--target-dir={work}")
    subprocess.run([*cargo, crate, f"--features={features}"], env=variables, check=True)


def _compile(work: Path) -> Path:
    compile_sudo(work)
    _install_crate(work, f"coreutils@{COREUTILS}", "unix,feat_external_libstdbuf")
    with tarfile.open(work / "programs.tar", "w") as archive:
        for name in ("sudo", "visudo", "coreutils"):
            archive.add(work / "bin" / name, name)
        # Its folder depends on the version of Cargo, and the build also leaves an empty one.
        libraries = work.glob("release/**/libstdbuf*.so")
        archive.add(max(libraries, key=lambda it: it.stat().st_size), "libstdbuf.so")
    return work / "programs.tar"
