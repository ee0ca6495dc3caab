"""A run names its deploy in the tag that the SSH channel gives to every command."""

from tests.fake.conftest import ended

DEPLOY = """
from strongbox.protocol.operator_attribution import current_operator_deploy_tag
print("tag", current_operator_deploy_tag())
"""


def test_audit_tag_has_the_operator_and_the_deploy_name(inventory, pyinfra, tmp_path):
    (tmp_path / "mine.py").write_text(DEPLOY)
    result = pyinfra(inventory, str(tmp_path / "mine.py"), "--dry", variables={"LOGNAME": "anna"})
    ended(result, 0, "tag anna:mine.py")
