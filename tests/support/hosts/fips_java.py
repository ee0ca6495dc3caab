"""Makes a FIPS module the only provider of a JVM's ciphers, MACs and signatures."""

import re
import shlex
import shutil
import subprocess
from collections import defaultdict
from pathlib import Path

from lab.dist import maven, pack
from lab.state import PROJECT
from tests.support.execution.speed import JAVA

_DATA = PROJECT / "tests/data/fips"
_JDK_PROVIDERS = (
    "java.base/sun.security.provider",
    "java.base/sun.security.rsa",
    "java.base/com.sun.crypto.provider",
    "jdk.crypto.ec/sun.security.ec",
)
#: The types of service that encrypt, authenticate, sign, or create keys.
KEYED_SERVICES = ("Cipher", "Mac", "Signature", "KeyAgreement", "KeyPairGenerator")


def build(folder):
    """Put Bouncy Castle's jars and the agent of tests/data/fips into *folder*."""
    jars = maven.fetch(_DATA / "pom.xml", folder / "modules", (), print)
    pack.check(jars, pack.read_checksums((_DATA / "checksums.sha512").read_text()))
    classes, manifest = folder / "classes", folder / "manifest"
    sources = (_DATA / "Remainder.java", _DATA / "ProviderReport.java")
    subprocess.run(["javac", "--release", "17", "-d", classes, *sources], check=True)
    manifest.write_text("Premain-Class: fips.ProviderReport\n")
    jar = folder / "modules/agent.jar"
    subprocess.run(["jar", "cfm", jar, manifest, "-C", classes, "."], check=True)


def list_options(folder):
    """Return the options with which a JVM finds the classes that `build` put into *folder*."""
    return [
        f"--module-path={folder}/modules",
        "--add-modules=ALL-MODULE-PATH",
        *(f"--add-exports={package}=agent" for package in _JDK_PROVIDERS),
        "-Djavax.net.ssl.trustStoreType=JKS",
    ]


def _find_java_home():
    return Path(shutil.which("java")).resolve().parents[1]


def link_runtime(folder, target):
    """Link *folder*/java, which has only Bouncy Castle once *folder* is copied to *target*."""
    options = " ".join([*list_options(target), f"-javaagent:{target}/modules/agent.jar"])
    link = ["jlink", f"--module-path={_find_java_home()}/jmods", "--add-modules=ALL-MODULE-PATH"]
    subprocess.run([*link, f"--add-options= {options}", "--output", folder / "java"], check=True)
    security = folder / "java/conf/security/java.security"
    security.write_text(replace_providers(security.read_text(), "bouncy-castle"))


def write_launcher(folder, module):
    """Return a `java` for this machine with the providers of *module*. Call `build` first."""
    launcher, security = folder / module / "bin/java", folder / module / "java.security"
    launcher.parent.mkdir(parents=True)
    original = (_find_java_home() / "conf/security/java.security").read_text()
    security.write_text(replace_providers(original, module))
    options = [*list_options(folder), f"-Djava.security.properties=={security}"]
    if module == "nss":
        options += _build_key_import(folder / module / "patch")
    launcher.write_text(f'#!/bin/sh\nexec {shlex.join([*JAVA, *options])} "$@"\n')
    launcher.chmod(0o755)
    return launcher


def _build_key_import(folder):
    """Compile KeyImport.java into *folder*, and return the options that add it to SunPKCS11."""
    patch = "--patch-module=jdk.crypto.cryptoki="
    javac = ["javac", "-XDignore.symbol.file", f"{patch}{_DATA}", "-d", folder]
    subprocess.run([*javac, _DATA / "KeyImport.java"], check=True)
    (library, *_) = Path("/usr/lib").glob("*-linux-gnu/**/libsoftokn3.so")  # the JRE needs libnss3
    return [
        f"{patch}{folder}",
        "--add-exports=jdk.crypto.cryptoki/sun.security.pkcs11.wrapper=java.base",
        f"-Dnss.softokn={library}",
    ]


def replace_providers(java_security, module):
    """Return the text of a java.security with the providers of tests/data/fips/MODULE.security."""
    others = re.sub(r"(?m)^security\.provider\.\d+=.*\n", "", java_security)
    return others + (_DATA / f"{module}.security").read_text()


def parse_report(text):
    """Return the providers of each type of service, from the output of ProviderReport."""
    found = defaultdict(set)
    for line in text.splitlines():
        kind, provider = line.split(" ", 1)
        found[kind].add(provider)
    return found
