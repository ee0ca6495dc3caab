"""Identifying the deploys on a pyinfra command line, for each way of invoking them."""

from pathlib import Path

import pytest

from strongbox.runtime import deploys_on_command_line

PROJECT = Path(__file__).parents[3]
ALL = sorted(path.stem for path in (PROJECT / "deploys").glob("*.py"))


@pytest.mark.parametrize("name", ALL)
def test_deploy_is_identified_by_module_name_and_by_a_file_that_calls_it(name):
    assert deploys_on_command_line.identify_deploys([f"strongbox.deploys.{name}"]) == [name]
    assert deploys_on_command_line.identify_deploys([f"strongbox.deploys.{name}", "more=1"]) == [
        name
    ]
    assert deploys_on_command_line.identify_deploys([str(PROJECT / f"deploys/{name}.py")]) == [name]


@pytest.mark.parametrize(
    "text",
    [
        "from strongbox import deploys\ndeploys.rotate_certs()",
        "import strongbox.deploys as ours\nours.rotate_certs()",
        "from strongbox.deploys.rotate_certs import rotate_certs as ours\nours()",
    ],
)
def test_deploy_is_identified_with_any_import_style(text, tmp_path):
    (tmp_path / "ours.py").write_text(text)
    assert deploys_on_command_line.identify_deploys([str(tmp_path / "ours.py")]) == ["rotate_certs"]
    for name in ("strongbox.deploys:rotate_certs", "strongbox.deploys.rotate_certs.rotate_certs"):
        assert deploys_on_command_line.identify_deploys([name]) == ["rotate_certs"]


def test_file_that_only_shares_an_identifier_is_not_taken_for_a_copied_deploy(tmp_path):
    (tmp_path / "ours.py").write_text(
        "from strongbox.wiring.host_context import build_rotation_hosts\nbuild_rotation_hosts(None)"
    )
    assert deploys_on_command_line.identify_deploys([str(tmp_path / "ours.py")]) == [""]


def test_arguments_of_pyinfra_exec_are_not_read_as_deploy_files(tmp_path):
    """They are a command to run on the hosts."""
    (tmp_path / "x.py").write_text("from strongbox.deploys import verify")
    assert deploys_on_command_line.identify_deploys(
        ["exec", "--", "cat", str(tmp_path / "x.py")]
    ) == [""]


def test_several_deploys_are_identified_in_order_and_unknown_ones_are_blank(tmp_path):
    both = tmp_path / "both.py"
    both.write_text("from strongbox.deploys import site, verify\nsite()\nverify()\n")
    other = tmp_path / "other.py"
    other.write_text("from fleets import fleet\nfleet.unlock()\n")
    broken = tmp_path / "broken.py"
    broken.write_text("def (")
    words = [str(item) for item in (both, other, broken, tmp_path / "none.py")]
    assert deploys_on_command_line.identify_deploys(words) == ["site", "verify", "", "", ""]


@pytest.mark.parametrize(
    ("words", "is_deploy"),
    [
        (("deploys/site.py",), True),
        (("a.py", "b.py"), True),
        (("strongbox.deploys.site",), True),
        (("exec", "--", "uptime"), False),
        (("server.user", "kafka"), False),
        ((), False),
    ],
)
def test_deploy_invocations_are_distinguished_from_ad_hoc_commands(words, is_deploy):
    assert deploys_on_command_line.is_deploy_invocation(words) is is_deploy
