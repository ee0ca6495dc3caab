"""Renders the jars on the hosts as a CycloneDX 1.6 software bill of materials (SBOM). Pure."""

from __future__ import annotations

import datetime
import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from urllib.parse import quote

from strongbox.workflows.verify.cbom import Json, render_cyclonedx
from strongbox.workflows.verify.host.host_state import Jar

#: The Maven groups of the libraries in Kafka's archives whose jars do not state one.
_GROUPS = {
    "activation": "javax.activation",
    "caffeine": "com.github.ben-manes.caffeine",
    "hash4j": "com.dynatrace.hash4j",
    "jackson-module-scala": "com.fasterxml.jackson.module",
    "jspecify": "org.jspecify",
    "kafka": "org.apache.kafka",
    "kafka-clients": "org.apache.kafka",
    "opentelemetry-proto": "io.opentelemetry.proto",
    "pcollections": "org.pcollections",
    "protobuf-java": "com.google.protobuf",
    "re2j": "com.google.re2j",
    "rocksdbjni": "org.rocksdb",
    "scala-collection-compat": "org.scala-lang.modules",
    "scala-java8-compat": "org.scala-lang.modules",
    "scala-library": "org.scala-lang",
    "scala-logging": "com.typesafe.scala-logging",
    "scala-reflect": "org.scala-lang",
    "snappy-java": "org.xerial.snappy",
    "zstd-jni": "com.github.luben",
}
_FILE_NAME = re.compile(r"(.+?)-([0-9].*)")
_KAFKA_JAR = re.compile(r"kafka_2\.[0-9]+-(.+)")
Artifact = tuple[str, str, str]


def render_sbom(
    jars: Mapping[str, Sequence[Jar] | None], cluster: str, time: datetime.datetime, version: str
) -> str:
    """Return CycloneDX JSON with one component for each jar, and for each library within one.

    :param jars: by host name; None if they are not known.
    :param version: the version of strongbox.
    """
    components: dict[str, Json] = {}

    def add(ref: str, artifact: Artifact, location: str, **more: object) -> None:
        empty = {"bom-ref": ref, **_describe(artifact), **more, "evidence": {"occurrences": []}}
        components.setdefault(ref, empty)["evidence"]["occurrences"].append({"location": location})

    for host, listed in sorted(jars.items()):
        paths = [PurePosixPath(jar.path) for jar in listed or ()]
        kafkas = {(it.parent, found[1]) for it in paths if (found := _KAFKA_JAR.fullmatch(it.stem))}
        for jar in listed or ():
            own, location = _identify(jar, kafkas), f"{host}:{jar.path}"
            hashes = [{"alg": "SHA-256", "content": jar.sha256}]
            add(f"jar/{':'.join(own)}/{jar.sha256}", own, location, hashes=hashes)
            for artifact in sorted({*jar.artifacts} - {own}):
                add(f"embedded/{':'.join(artifact)}", artifact, location)
    unknown = [host for host, listed in sorted(jars.items()) if listed is None]
    gaps = [f"{', '.join(unknown)}: the jars were not listed"] if unknown else []
    return render_cyclonedx(components, gaps, cluster, time, version)


def _identify(jar: Jar, kafkas: set[tuple[PurePosixPath, str]]) -> Artifact:
    """Return a jar's own Maven coordinates. The group is empty if it is not known.

    :param kafkas: the folder and version of each installation of Kafka.
    """
    path = PurePosixPath(jar.path)
    for artifact in jar.artifacts:
        if f"{path.stem}-".startswith(f"{artifact[1]}-{artifact[2]}-"):
            return artifact
    name, version = (
        found.groups() if (found := _FILE_NAME.fullmatch(path.stem)) else (path.stem, "")
    )
    # Other vendors' plugins have such names too, but not Kafka's folder and version.
    if name.startswith(("kafka-", "connect-", "trogdor")) and (path.parent, version) in kafkas:
        return "org.apache.kafka", name, version
    return _GROUPS.get(name.partition("_2.")[0], "") if version else "", name, version


def _describe(artifact: Artifact) -> Json:
    group, name, version = artifact
    purl = "pkg:maven/{}/{}@{}".format(*(quote(part, safe="") for part in artifact))
    optional = {"group": group, "version": version, "purl": group and purl}
    return {"type": "library", "name": name, **{key: it for key, it in optional.items() if it}}
