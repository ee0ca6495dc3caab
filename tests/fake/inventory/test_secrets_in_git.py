"""What real Git would commit of a cluster's folder."""

import re
import shutil
import subprocess

import pytest

from tests.fake.conftest import PROJECT, ended, forked_run

RULES = [
    b"dist/\n",
    b"a\r\nb",
    b"/secrets/\n!/secrets/\n",
    b"secrets/*\n!secrets/billing\n",
    b"# /secrets/\n /secrets/\n\xff\\",
    b"*\n!*\n",
]
BILLING = "secrets/billing"


class Folder:
    """A folder below the root of a repository."""

    def __init__(self, root, ready, inventory):
        self.root, self.ready, self.inventory = root, ready, inventory
        self.path = root / "repository/pay [1]/payments"
        self.write(".gitignore", b"")
        self.git("init", "-q", "../..")

    def git(self, *words):
        return subprocess.check_output(["git", *words], cwd=self.path, text=True)

    def write(self, name, content=b"a password that is long enough"):
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).touch(0o600)
        (self.path / name).write_bytes(content)

    def run(self, *words, **variables):
        return forked_run(self.ready, self.root, words, variables, cwd=self.path)

    def new(self, **variables):
        return self.run("strongbox", "new", ".", **variables)

    def read(self, **variables):
        return self.run("strongbox", "ports", "-i", self.inventory.write(self.root), **variables)

    def deploy(self):
        shutil.copy(PROJECT / "config.py", self.path)
        self.write("own.py", b"")
        return self.run("pyinfra", self.inventory.write(self.root), "own.py", "-y")

    def add_all(self):
        self.git("add", "--all")
        return self.git("ls-files", "-z").split("\0")


@pytest.fixture
def folder(tmp_path, ready, inventory):
    return Folder(tmp_path, ready, inventory)


@pytest.mark.parametrize("rules", RULES)
def test_new_completes_an_existing_gitignore(folder, rules):
    folder.write(".gitignore", rules)
    ended(folder.new(), 0)
    ignored = {BILLING, "clients/a/keystore.pem", "dist/a.tgz", "evidence/a", "kafka.hprof"}
    for name in (*ignored, "dist/a.tgz.sha512"):
        folder.write(name)
    assert ignored.isdisjoint(folder.add_all()) and "dist/a.tgz.sha512" in folder.add_all()
    assert (folder.path / ".gitignore").read_bytes().startswith(rules)
    ended(folder.new(), 0, "nothing to do")


def test_new_adds_only_the_rules_for_secrets_to_an_existing_cluster(folder):
    ended(folder.new(), 0)
    folder.write(".gitignore", b"")
    ended(folder.new(PATH=""), 0, "/secrets/", "could not check")
    folder.write(BILLING)
    folder.write("evidence/report")
    assert BILLING not in folder.add_all() and "evidence/report" in folder.add_all()


@pytest.mark.parametrize("message", ["is a link", "save it as UTF-8", "Git tracks"])
def test_new_creates_nothing_if_a_rule_would_not_help(folder, message):
    if "link" in message:
        (folder.path / ".gitignore").rename(folder.path / "rules")
        (folder.path / ".gitignore").symlink_to("rules")
    elif "UTF" in message:
        folder.write(".gitignore", "/secrets/\n".encode("utf-16"))
    else:
        folder.write(BILLING)
        folder.add_all()
    ended(folder.new(), 1, message)
    assert not (folder.path / "config.py").exists()


@pytest.mark.parametrize("rules", RULES)
def test_any_command_protects_the_folder_of_an_earlier_release(folder, rules):
    folder.write(".gitignore", rules)
    folder.inventory.everywhere(
        tls_passphrase_file="ca [pass]*",
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"partner": {"sha512_file": "users/partner"}},
    )
    for name in (BILLING, "ca [pass]*", "users/partner", "clients/a/keystore.pem"):
        folder.write(name)
    ended(folder.read(), 0, "Git did not ignore secrets")
    assert not [name for name in folder.add_all() if name and not name.endswith(".gitignore")]
    assert folder.read().stderr == ""


def test_deploy_protects_future_secrets_and_leaves_the_work_tree_clean(folder):
    folder.add_all()
    folder.inventory.everywhere(hardening_heap_dump="@fake/kafka1")
    ended(folder.deploy(), 0, "strongbox new .")
    assert folder.git("diff") == ""
    for name in (BILLING, "kafka.hprof"):
        folder.write(name)
        assert name not in folder.add_all()


@pytest.mark.parametrize("trouble", ["no Git", "damaged", "no repository"])
def test_secrets_are_protected_without_an_answer_from_git(folder, trouble):
    repository = folder.root / "repository/.git"
    if trouble == "damaged":
        (repository / "config").write_text("[")
    elif trouble == "no repository":
        shutil.rmtree(repository)
    output = ended(folder.read(**{"PATH": ""} if trouble == "no Git" else {}), 0)
    assert ("could not check" in output) is (trouble != "no repository")
    folder.git("init", "-q", str(folder.path))
    folder.write(BILLING)
    assert BILLING not in folder.add_all()


@pytest.mark.parametrize("name", [BILLING, "secrets/.gitlab", "ca pass", "metrics/identity.pem"])
def test_tracked_secret_stops_a_deploy_until_the_printed_command_has_run(folder, name):
    folder.inventory.everywhere(tls_passphrase_file="ca pass")
    folder.write(name)
    folder.add_all()
    ended(folder.read(), 0, f"warning: Git tracks {name}")
    command = re.search("`(git .*?)`", ended(folder.deploy(), 1, f"Git tracks {name}"))[1]
    subprocess.run(command, shell=True, cwd=folder.path, check=True)
    ended(folder.deploy(), 0)
    assert name not in folder.add_all() and (folder.path / name).exists()


def test_encrypted_files_and_placeholders_may_be_tracked(folder):
    folder.write("secrets/.gitkeep", b"")
    folder.write("secrets/billing.age", b"age-encryption.org/v1\n")
    folder.add_all()
    assert "Git tracks" not in ended(folder.deploy(), 0)


def test_identity_that_is_created_in_the_folder_is_ignored(folder):
    ended(folder.run("strongbox", "custody", "init", "--identity", "keys/my.age"), 0)
    assert "keys/my.age" not in folder.add_all()


def test_existing_folder_is_upgraded_but_not_deployed_with_a_tracked_secret(folder):
    shutil.copy(PROJECT / "config.py", folder.path)
    folder.write("inventories/old.py", b"")
    folder.write(BILLING)
    folder.add_all()
    ended(folder.new(), 0, "warning: Git tracks", "git rm")
    ended(folder.deploy(), 1, "Git tracks", "git rm")
    folder.write("secrets/next")
    assert "secrets/next" not in folder.add_all()


def test_existing_folder_is_upgraded_with_a_gitignore_that_git_does_not_read(folder):
    ended(folder.new(), 0)
    (folder.path / ".gitignore").rename(folder.path / "rules")
    (folder.path / ".gitignore").symlink_to("rules")
    ended(folder.new(), 0, "is a link")
    folder.write(BILLING)
    assert BILLING not in folder.add_all()


@pytest.mark.parametrize(
    ("rule", "name"),
    [
        ("*.crt", "ca/payments/cluster-1.crt"),
        ("*.pem", "ca/payments/issued/application-orders.pem"),
        ("*.txt", "ca-trust/payments/cas.txt"),
        ("custody/", "custody/kafka1/main"),
        ("*.lock", "requirements.lock"),
    ],
)
def test_ignored_state_is_reported_until_the_printed_command_has_run(folder, rule, name):
    folder.inventory.everywhere(common_cluster="payments", tls_ca_dir="ca")
    folder.write("../../.git/info/exclude", f"{rule}\nroot.*\n.DS_Store\n".encode())
    private = {"ca/payments/root.pem", "ca/payments/.DS_Store", "ca/payments/local/orders.pem"}
    for file in (name, *private):
        folder.write(file)
    folder.write("ca/payments/root.pem", b"-----BEGIN PRIVATE KEY-----")
    folder.write("ca/payments/local/.gitignore", b"*")
    output = ended(folder.read(), 0, f"Git ignores {name}, which", "info/exclude:1")
    subprocess.run(re.search("`(git add .*?)`", output)[1], shell=True, cwd=folder.path, check=True)
    assert name in folder.add_all() and private.isdisjoint(folder.add_all())
    assert "Git ignores" not in ended(folder.read(), 0)


def test_only_new_reports_a_whole_folder_in_gitignore(folder):
    folder.inventory.everywhere(custody_records_dir="custody")
    folder.write(".gitignore", b"custody/\n")
    folder.write("custody/kafka1/main")
    assert "Git ignores" not in ended(folder.read(), 0)
    ended(folder.new(), 0, "Git ignores custody/kafka1/main")


def test_new_folder_keeps_digests_despite_an_outer_rule_for_dist(folder):
    (folder.path / ".gitignore").unlink()
    folder.write("../../.gitignore", b"dist/\n")
    ended(folder.new(), 0)
    folder.write("dist/a.tgz.sha512")
    assert "dist/a.tgz.sha512" in folder.add_all()


@pytest.mark.parametrize("is_existing", [False, True])
def test_new_keeps_git_from_converting_keys_and_scripts(folder, is_existing):
    if is_existing:
        ended(folder.new(), 0)
    folder.write(".gitattributes", b"* text eol=crlf")
    assert "nothing to do" not in ended(folder.new(), 0)
    files = {"ca/a.key.age": b"a\r\nb\n", "custody/a/b": b"a\r\nb\n", "ci/run": b"a\n"}
    for name, content in files.items():
        folder.write(name, content)
    folder.add_all()
    for name, content in files.items():
        (folder.path / name).unlink()
        folder.git("checkout", "--", name)
        assert (folder.path / name).read_bytes() == content
