"""The declaration that keeps undeclared ACLs."""

import ast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.acl_declarations import describe_how_to_keep_acls
from strongbox.roles.access.desired_state import build_desired_access
from strongbox.roles.access.settings import AccessSettings, PrincipalAcls

READ = Acl("TOPIC", "orders", "LITERAL", "User:shop", "*", "READ", True)


def paste(text):
    """Return the ACLs that the printed declaration gives."""
    if "access_acls = {" not in text:
        return frozenset()
    literal = text[text.index("{") : text.index("\n}") + 2]
    settings = AccessSettings.load({"access_acls": ast.literal_eval(literal)})
    return build_desired_access(settings, ()).acls


def test_printed_entry_has_the_declared_acls_too():
    declared = PrincipalAcls(consumes=("bills",), groups=(), may=("Describe cluster",))
    acls = {
        READ,
        READ._replace(operation="WRITE", allows=False, host="192.0.2.7"),
        READ._replace(kind="GROUP", pattern="PREFIXED", principal="User:o'hara@example.com"),
    }
    text = describe_how_to_keep_acls(acls, {"shop": declared})
    assert paste(text) == acls | declared.to_kafka_acls("shop")
    assert "cannot express" not in text


@pytest.mark.parametrize(
    "changed",
    [
        {"principal": "User:*"},
        {"principal": "User:CN=shop,O=old"},
        {"principal": "Group:shop"},
        {"principal": "shop"},
        {"principal": "User:x': {}}\nimport os #"},
        {"name": "orders*"},
        {"kind": "GROUP", "name": "etl,billing"},
        {"kind": "DELEGATION_TOKEN"},
        {"host": "app.example"},
    ],
)
def test_acl_that_no_entry_gives_exactly_is_named_on_one_line(changed):
    (line,) = describe_how_to_keep_acls([READ._replace(**changed)], {}).splitlines()
    assert line.startswith("access_acls cannot express")


@given(st.text(min_size=1))
def test_any_group_name_stays_text(name):
    acl = READ._replace(kind="GROUP", name=name)
    text = describe_how_to_keep_acls([acl], {})
    assert text.startswith("access_acls cannot express") or paste(text) == {acl}
