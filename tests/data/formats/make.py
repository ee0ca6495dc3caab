"""Has a release write a cluster folder: python -m tests.data.formats.make FORMAT COMMIT

The folder gets CAs, three bundles and a message from that release's own commands and library. Its
writer of host events adds an audit log. See tests/fake/test_formats.py for the reports.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pyrage

from tests.support.releases.earlier_releases import extract_release

HERE = Path(__file__).parent
PASSPHRASE = "correct horse battery staple"
# With the default work factor, each test would wait seconds for scrypt.
_COMMAND = """
import base64, hashlib, hmac, secrets, sys, pyrage, strongbox.cli
from functools import cache
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
{fast_age}
pyrage.passphrase = FastAge
strongbox.cli.main(sys.argv[1:])
"""
_INVENTORY = """\
_all = {settings!r}
zookeepers = [("zk1", _all | {{"common_hostname": "zk1.test", "zookeeper_id": 1}})]
brokers = [
    (f"kafka{{n}}", _all | {{"common_hostname": f"kafka{{n}}.test", "kafka_broker_id": n}})
    for n in (1, 2, 3)
]
"""
_ENCRYPT = """
from strongbox_messages import {encryptor} as Encryptor, {load} as load
value = Encryptor(load("clients/payments/messages.properties")).encrypt(b"hello", "orders")
open("message", "wb").write(value)
"""
# What `strongbox revoke` and deploys write, as those need hosts.
_REVOKE = """
from pathlib import Path
from strongbox.roles.access import revocation_list
from strongbox.roles.tls.host.revocation_file import RevocationEntry
from strongbox.roles.tls.pki import revoked_certificates
folder, anchor = Path("ca/payments"), Path("ca-trust/payments")
entry = RevocationEntry("CN=shop,OU=clients,O=payments", "a1")
revoked_certificates.add_revoked_certificates(folder, [entry])
revocation_list.update(folder, add=["shop"])
"""
_ANCHOR_REVOCATIONS = """
from strongbox.roles.tls.pki import revoked_clients
revocation_list.update(folder, add=["shop"], anchor=anchor)
revoked_clients.update_anchored_revocations(anchor, revoked_clients.CERTIFICATES, [str(entry)])
"""
_REVOKE_SINCE_10 = """
from pathlib import Path
from strongbox.pki import revoked_certificates
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.access import revocation_list
folder, anchor = Path("ca/payments"), Path("ca-trust/payments")
entry = RevocationEntry("CN=shop,OU=clients,O=payments", "a1")
revoked_certificates.add_revoked_certificates(anchor, [entry])
revocation_list.update(folder, anchor, add=["shop"])
"""
_AUDIT = """
import sys
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.journal_recorder import batch_journal_events
entry = {"__CURSOR": "s=1", "__REALTIME_TIMESTAMP": "1797934500123456", "_UID": "0"}
entry["PRIORITY"] = "6"
entries = [
    entry | {"_COMM": "sshd", "MESSAGE": "Accepted publickey for alice from 192.0.2.9 port 1 ssh2"},
    entry | {"_COMM": "sudo", "MESSAGE": "   alice : PWD=/ ; USER=root ; COMMAND=/bin/rm -r /srv"},
]
batches = batch_journal_events(iter([*entries, None]), [])
events = [event for batch, _ in batches for event in batch]
HashChainWriter(sys.argv[1], "kafka1.test", 1).append(events, "s=1")
"""
_KEPT = ("config.py", "cluster.py", "group_data/all.py", "ca", "ca-trust", "message")


def write_folder(number: int, tree: Path, folder: Path) -> None:
    support = (HERE.parents[1] / "support/pki/tls.py").read_text()
    command = _COMMAND.format(fast_age=support[support.index("class FastAge") :].split("\n\n\n")[0])
    path = f"{tree}:{tree}/libraries/python/src"
    variables = os.environ | {"PYTHONPATH": path, "STRONGBOX_CA_PASSPHRASE": PASSPHRASE}

    def run(code: str, *words: str) -> None:
        subprocess.run([sys.executable, "-c", code, *words], cwd=folder, env=variables, check=True)

    if number == 1:  # its folder was a clone
        shutil.copy(tree / "config.py", folder)
        shutil.copytree(tree / "group_data", folder / "group_data")
    else:
        run(command, "new", ".")
    settings = {
        "common_cluster": "payments",
        "zookeeper_archive": "dist/kafka_2.13-3.9.2.tgz",
        "kafka_archive": "dist/kafka_2.13-3.9.2.tgz",
        "volumes_unencrypted": True,
    }
    if number > 1:
        identity = pyrage.x25519.Identity.generate()
        (folder / "reader.age").write_text(f"{identity}\n")
        acls = "access_acls" if number >= 10 else "access_rights"
        settings[acls] = {"billing": {"consumes": ["orders"]}}
        topic = {"keys": ["age:orders"], "writers": ["payments"], "readers": ["billing"]}
        settings["messages_topics"] = {"orders": topic}
        settings["messages_age_recipients"] = {"orders": [str(identity.to_public())]}
        settings["messages_age_identity_file"] = "/etc/reader.age"
    (folder / "cluster.py").write_text(_INVENTORY.format(settings=settings))
    run(command, "ca", "init", "-i", "cluster.py")
    issue = ("clients", "issue") if number >= 10 else ("client",)
    for who in (["payments"], ["billing"], ["admin", "--operator"]):
        run(command, *issue, "-i", "cluster.py", *who)
    if number >= 10:
        run(_ENCRYPT.format(encryptor="Encryptor", load="load_properties"))
        run(_REVOKE_SINCE_10)
    elif number > 1:
        run(_ENCRYPT.format(encryptor="Writer", load="load"))
    if 7 <= number < 10:
        run(_REVOKE + _ANCHOR_REVOCATIONS * (number >= 9))


def write_audit_log(tree: Path, folder: Path) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    subprocess.run([sys.executable, "-c", _AUDIT, folder], cwd=tree, check=True)
    for path in {*folder.iterdir()} - {*folder.glob("*.jsonl")}:
        path.unlink()


def main(number: int, commit: str) -> None:
    target = HERE / str(number) / "folder"
    with tempfile.TemporaryDirectory() as temporary:
        tree, folder = Path(temporary, "release"), Path(temporary, "payments")
        tree.mkdir()
        folder.mkdir()
        write_folder(number, extract_release(commit, tree), folder)
        if number >= 5:
            write_audit_log(tree, target.with_name("audit"))
        bundle = [str(path.relative_to(folder)) for path in folder.glob("clients/billing/*")]
        shutil.rmtree(target, ignore_errors=True)
        for name in (*_KEPT, "reader.age", *bundle):
            if (folder / name).is_dir():
                shutil.copytree(folder / name, target / name)
            elif (folder / name).exists() and not name.endswith((".gitignore", ".md", "check.py")):
                (target / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(folder / name, target / name)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
