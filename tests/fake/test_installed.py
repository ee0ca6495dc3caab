"""The package as ``pip`` installs it, used in a folder that `strongbox new` creates."""

import hashlib
import json
import re
import shutil
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.roles.connectors.plugins import EncryptionConverter
from strongbox.workflows.new import folder_template
from tests.fake.conftest import PROJECT
from tests.support.execution.thorough import takes_long
from tests.support.releases.installed_package import Repository, environment, install

DIGEST = hashlib.sha256(b"a wheel").hexdigest()
NEW = """
import strongbox.cli
print(strongbox.__file__)
strongbox.cli.main(["help", "volumes"], standalone_mode=False)
strongbox.cli.main(["help", "changelog"], standalone_mode=False)
strongbox.cli.main(["new", "payments"])
"""


@pytest.fixture(scope="session")
def installed(tmp_path_factory):
    return install(tmp_path_factory.mktemp("installed"))


@pytest.fixture(scope="session")
def new(installed, tmp_path_factory):
    folder = tmp_path_factory.mktemp("new")
    made = installed.run(folder, "-c", NEW)
    assert made.returncode == 0, made.stderr
    output, page = made.stdout.split("\n", 1)
    place = next(installed.python.parents[1].glob("lib/*/site-packages"))
    assert output == f"{place}/strongbox/__init__.py", "it is the wheel"
    assert page.startswith((PROJECT / "docs/volumes.md").read_text()), "with the manual"
    assert (PROJECT / "CHANGELOG.md").read_text() in page
    return folder / "payments"


@pytest.fixture
def project(new, inventory, tmp_path):
    """A new cluster folder, with recorded hosts instead of the example inventory."""
    made = shutil.copytree(new, tmp_path / "payments", symlinks=True)
    inventory.write(tmp_path).replace(made / "inventories/payments.py")
    return made


def test_new_project_folder_can_run_a_deploy_with_the_installed_package(installed, project):
    """The folder can have a package ``roles`` of its own."""
    (project / "roles").mkdir()
    (project / "roles/__init__.py").touch()
    (project / "roles/ours.py").write_text("print('ours')\n")
    deploy = project / "deploys/site.py"
    deploy.write_text(f"import roles.ours\n{deploy.read_text()}")
    words = ("-m", "pyinfra", "inventories/payments.py", "deploys/site.py", "--dry", "--diff")
    result = installed.run(project, *words)
    assert "ours\n" in result.stdout
    output = result.stdout + result.stderr
    # The run gets as far as querying the recorded hosts, which return nothing.
    assert "deploys/site.py on 6 hosts" in output, output
    assert "could not be read, so nothing was changed" in output, output


def test_the_examples_of_the_manual_are_installed(installed, tmp_path):
    shown = installed.run(tmp_path, "-m", "strongbox", "help", "examples/sign-by-acme")
    assert shown.stdout == (PROJECT / "docs/examples/sign-by-acme").read_text()


def test_the_sources_of_the_message_converter_are_installed(installed, tmp_path):
    """`base` contains the digest of the sources, so equal paths mean equal sources."""
    show = (
        "from strongbox.roles.connectors.plugins import EncryptionConverter as C; "
        "print(C('', '').base)"
    )
    assert installed.run(tmp_path, "-c", show).stdout.strip() == EncryptionConverter("", "").base


def test_commands_that_read_topics_need_no_separate_message_library(installed, tmp_path):
    assert installed.run(tmp_path, "-c", "import strongbox_messages").returncode == 1
    scan = (
        "from strongbox.cli.messages import run_module_and_exit as run; "
        "run('messages.key_usage', {}, declared='{}', names=['orders'], client='none')"
    )
    assert "none: No such file or directory" in installed.run(tmp_path, "-c", scan).stderr


def test_requirements_txt_pins_the_wheel_that_was_installed(project):
    (line,) = (project / "requirements.txt").read_text().splitlines()
    assert re.fullmatch(r"kafka-strongbox @ file:///.*\.whl#sha256=[0-9a-f]{64}", line)


@pytest.mark.parametrize("named", ["", f"#sha256={DIGEST}"])
@pytest.mark.parametrize(
    "written",
    [
        pytest.param({"hash": f"sha256={DIGEST}", "hashes": {"sha256": DIGEST}}, id="pip"),
        pytest.param({"hash": f"sha256={DIGEST}"}, id="pip before 23.1, of what has a digest"),
        pytest.param({}, id="pip before 23.1 and uv, of a file"),
    ],
)
def test_requirement_has_the_wheels_digest_whatever_format_the_installer_recorded(
    written, named, tmp_path, monkeypatch
):
    wheel = tmp_path / "strongbox 1+g1.whl"
    wheel.write_bytes(b"a wheel")
    origin = json.dumps({"url": wheel.as_uri() + named, "archive_info": written})
    installed = SimpleNamespace(version="1", read_text=lambda _: origin)
    monkeypatch.setattr(folder_template, "distribution", lambda _: installed)
    assert folder_template.requirement() == (f"kafka-strongbox @ {wheel.as_uri()}#sha256={DIGEST}")


@takes_long
def test_documented_upgrade_commands_upgrade_the_package(tmp_path):
    """The upgrade starts from an installation with the fixed version 0.1.0 of early releases."""
    page = (PROJECT / "docs/upgrade-strongbox.md").read_text()
    (commands,) = re.findall(r"```sh\n( *pip install .*?)```", page, re.S)
    repository, installed = Repository(tmp_path / "repository"), environment(tmp_path)
    repository.commit("0.1.0")
    installed.pip(repository.wheel())
    code = repository.folder / "strongbox/cli/__init__.py"
    code.write_text(code.read_text().replace("strongbox, version", "upgraded to"))
    folder = tmp_path / "payments"
    folder.mkdir()
    (folder / "requirements.txt").write_text(repository.commit())
    done = installed.shell(folder, commands)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith(f"upgraded to {datetime.now(UTC).year}.")
    assert (folder / "deploys/site.py").exists()


def test_new_in_an_existing_folder_only_adds_missing_files(new, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder = shutil.copytree(new, tmp_path / "payments")
    (folder / "deploys/unlock.py").unlink()
    (folder / "README.md").write_text("ours\n")
    again = CliRunner().invoke(main, ["new", "payments"])
    assert again.output == "added:\n  deploys/unlock.py\n"
    assert (folder / "README.md").read_text() == "ours\n"
    again = CliRunner().invoke(main, ["new", "payments"])
    assert again.output == "nothing to do: payments has every file\n"


def test_new_in_a_renamed_checkout_adds_no_example_files(new, tmp_path):
    """The folder already has inventories and settings, though not under the folder's name."""
    folder = shutil.copytree(new, tmp_path / "kafka_hosts")
    (folder / "deploys/unlock.py").unlink()
    (folder / "group_data/payments.py").unlink()
    assert folder_template.write(folder, "premises") == [folder / "deploys/unlock.py"]


def test_new_leaves_no_partial_file_on_a_full_disk(tmp_path, monkeypatch):
    """The next `strongbox new` would keep a partial file as if it were the user's."""

    def full(_):
        raise OSError("No space left on device")

    monkeypatch.setattr("os.fsync", full)
    with pytest.raises(OSError, match="No space"):
        folder_template.write(tmp_path / "payments", "premises")
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]
