"""A layer on the hosts' image with Kafka and the log redactor preinstalled.

Both are installed by the product's own commands, so a run finds them in place. With
STRONGBOX_LAB_BARE=1, hosts have no such layer.
"""

from __future__ import annotations

import base64
import hashlib
import os
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import classes, fetch, image
from lab.dist import __main__ as dist
from lab.state import NSPAWN, UML, lock_folder
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.system.archive_spec import ZOOKEEPER, Archive, resolve_archive

#: Each has its own layer, and building one keeps the other.
RELEASES = (dist.KAFKA_3, dist.KAFKA_4)
_JAVA = "/usr/bin/java"
_SCRIPT = """
set -eu
image=$1 layer=$2 archive=$3 target=$4 renew=$5 by_name=$6 as_found=$7
mount -t overlay overlay -o "lowerdir=$image,upperdir=$layer/root,workdir=$layer/work" /mnt
mount -t proc proc /mnt/proc
umask 022
mkdir -p "/mnt$target"
tar --extract --gzip --no-same-owner --no-same-permissions --strip-components=1 \
  --directory "/mnt$target" --file "$archive"
(cd "/mnt$target"; eval "$renew") <"$layer/jars"
for install in "$layer"/install-*.sh; do chroot /mnt sh -c "$(cat "$install")" <"$install.in"; done
share() {
  chroot /mnt java -Xshare:dump -Xlog:disable -Xlog:all=error:stderr \
    -XX:SharedClassListFile=/dev/fd/3 -XX:SharedArchiveFile="$1" -cp "$2" 3<"$layer/classes"
}
mkdir -p "/mnt${by_name%/*}"
jars=$(chroot /mnt sh -c 'printf "%s:" "$1"/libs/*.jar' sh "$target")
share "$by_name" "${jars%:}" & one=$!
share "$as_found" "$target/libs/*"
wait $one
umount /mnt/proc
rm -rf /mnt/tmp/*
chmod 755 "$layer/root"
"""


def make_redactors(release: dist.Release) -> list[Redactor]:
    """Return the classes of brokers and controllers and, if the release has it, of ZooKeeper."""
    # Earlier releases, which lack that module, import this one with the lab's inventory.
    from strongbox.services.replaced_classes import REPLACED_NAMES

    rules, software = load_redaction_rules(None), release.pinned()[:16]
    if release == dist.KAFKA_4:
        return [Redactor(rules, 2, software=software)]
    return [Redactor(rules, 1, software=software, apache_classes=it) for it in ((), REPLACED_NAMES)]


def name(release: dist.Release | None = None) -> str:
    """Return the layer's name: the image's key and a digest; for bare hosts, only the key."""
    if os.environ.get("STRONGBOX_LAB_BARE"):
        return image.key()
    release = release or fetch.preinstalled_release()
    # Each command names its directory, and so the digest of its sources.
    installs = "".join(it.build_install_command(_JAVA, "") for it in make_redactors(release))
    recipe = f"{release.pinned()}{ZOOKEEPER}{installs}{_SCRIPT}{classes.read(release)}"
    return f"{image.key()}-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"


def layers(images: Path, named: str) -> str:
    """The folders that make up the root called *named*, as an overlay's ``lowerdir``."""
    key = named.partition("-")[0]
    return ":".join(str(images / part) for part in dict.fromkeys((named, key)))


def build(
    images: Path, archives: Path, say: Callable[[str], None], release: dist.Release, *keep: str
) -> str:
    """Build the image, Kafka's archive and the layer, if necessary; return the layer's name.

    :param archives: the folder of downloads.
    :param keep: unused images that must not be removed.
    """
    with ThreadPoolExecutor(1) as pool:
        fetched = pool.submit(fetch.kafka, archives, say, release)
        base = image.build(images, say)
    software, named = resolve_archive(str(fetched.result()), None), name(release)
    with lock_folder(images, say):
        if not (images / named).is_dir():
            say("putting Kafka and the log redactor into the image (once)")
            image.remove_unused(images, *keep, *map(name, RELEASES))
            temporary = images / f"{named}.new"
            try:
                _make(base, software, release, temporary)
                (temporary / "root").rename(images / named)
            finally:
                shutil.rmtree(temporary, ignore_errors=True)
    return named


def _make(base: Path, software: Archive, release: dist.Release, work: Path) -> None:
    for folder in ("root", "work"):
        (work / folder).mkdir(parents=True)
    for number, redactor in enumerate(make_redactors(release)):
        install = redactor.build_install_command(_JAVA, software.libs_directory)
        (work / f"install-{number}.sh").write_text(install)
        sources = base64.b64encode(redactor.build_source_archive())
        (work / f"install-{number}.sh.in").write_bytes(sources)
    (work / "classes").write_text(classes.read(release))
    (work / "jars").write_text(software.packed_zookeeper_jars)
    image.run_script(
        "Kafka could not be put into the image", _SCRIPT,
        str(base), str(work), software.source, software.directory,
        software.replace_zookeeper_jars_command, classes.ARCHIVES[UML], classes.ARCHIVES[NSPAWN],
    )  # fmt: skip
