"""``{name}`` gives applications on one machine their own secret files."""

import pytest

from strongbox.roles.messages.files import build_encryption_properties
from strongbox.roles.messages.settings import MessagesSettings


@pytest.mark.parametrize(
    ("field", "more"),
    [
        ("vault_token_file", {}),
        ("vault_secret_id_file", {"vault_role_id": "{name}"}),
        ("age_identity_file", {}),
    ],
)
def test_name_in_a_secrets_path_is_replaced(field, more):
    topic = {"keys": ["vault:transit/a", "age:a"], "writers": ["shop"], "readers": ["billing"]}
    given = {
        "topics": {"orders": topic},
        "age_recipients": {"a": ["age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"]},
        "age_identity_file": "/reader.age",
        "vault_address": "https://vault.test",
        **(more or {"vault_token_file": "/token"}),
    }
    settings = MessagesSettings(**given | {field: "/etc/{name}/secret"})
    properties = build_encryption_properties(settings, "billing", "", {})
    assert properties[f"strongbox.{field.replace('_', '.')}"] == "/etc/billing/secret"
    for wrong in ("{name}/secret", "/etc/{host}/secret"):
        with pytest.raises(ValueError, match="not an absolute path"):
            MessagesSettings(**given | {field: wrong})
