"""Evaluates IAM and key policies, and reads the IAM policy that docs/aws.md prints.

moto's evaluator does not serve: it ignores `Bool` conditions, and takes a statement for another
principal as a denial.
"""

import re
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

MANUAL = Path(__file__).resolve().parents[4] / "docs/aws.md"
_ELEMENTS = {"Sid", "Effect", "Principal", "Action", "Resource", "Condition"}
_ACTION = re.compile(r"`(?:(ec2|kms|sts|iam):)?([A-Z][a-z][A-Za-z]*\*?)`")
_ONLY_TAGGED = re.compile(r"Restrict deletion to volumes tagged `([^`]+)` = `([^`]+)`")


def allow(*actions, resource="*", condition=None):
    """Return a policy statement."""
    statement = {"Effect": "Allow", "Action": list(actions), "Resource": resource}
    return statement | ({"Condition": condition} if condition else {})


def deny(*actions, **more):
    return allow(*actions, **more) | {"Effect": "Deny"}


def printed_policy(*purposes, without=()):
    """Return the statements of the table "IAM permissions" in docs/aws.md.

    :param purposes: how the first cells of the wanted rows begin. By default, all rows.
    :param without: actions to leave out.
    """
    section = MANUAL.read_text().partition("### IAM permissions\n")[2].partition("\n#")[0]
    table = re.search(r"(?m)(^\|.*\n?)+", section)[0]
    rows = [line.strip("| ").split(" | ", 1) for line in table.splitlines()[2:]]
    rows = [(purpose.replace("`", ""), cell) for purpose, cell in rows]
    for wanted in purposes:
        assert any(purpose.startswith(wanted) for purpose, _ in rows), f"no row {wanted!r}"
    statements = []
    for purpose, cell in rows:
        if purposes and not purpose.startswith(purposes):
            continue
        service, tag = "", _ONLY_TAGGED.search(cell)
        for prefix, name in _ACTION.findall(cell):
            service = prefix or service
            action, condition = f"{service}:{name}", None
            if tag and action == "ec2:DeleteVolume":
                condition = {"StringEquals": {f"aws:ResourceTag/{tag[1]}": tag[2]}}
            if action not in without:
                statements.append(allow(action, condition=condition))
    return statements


@dataclass
class Role:
    """An IAM role.

    :ivar policy: its statements.
    :ivar is_unlimited: it sets tests up, so no policy, delay or limit applies to it.
    """

    arn: str
    policy: list = field(default_factory=list)
    is_unlimited: bool = False

    @property
    def account(self):
        return self.arn.split(":")[4]

    @property
    def name(self):
        return self.arn.rpartition("/")[2]

    def may(self, action, resource="*", context=None):
        """Return whether its own policy allows an action."""
        return self.is_unlimited or self._effects(self.policy, action, resource, context) == {
            "Allow"
        }

    def may_use_key(self, action, key_arn, key_policy, context=None):
        """Return whether it may perform an action on a KMS key.

        The key policy must name the role, or its account. With only the account, or with another
        account's key, the role's own policy must allow the action too.
        """
        context = {"kms:CallerAccount": self.account, **(context or {})}
        root = f"{self.arn.rpartition(':')[0]}:root"

        def effects(*names):
            statements = [
                statement
                for statement in as_list(key_policy["Statement"])
                if {*names} & {*principals(statement)}
            ]
            return self._effects(statements, action, key_arn, context)

        named, delegated = effects(self.arn, "*"), effects(root, self.account)
        own = self._effects(self.policy, action, key_arn, context)
        is_local = key_arn.split(":")[4] == self.account
        is_allowed = (named and is_local) or ((named or delegated) and own)
        return self.is_unlimited or (bool(is_allowed) and "Deny" not in named | delegated | own)

    def _effects(self, statements, action, resource, context):
        context = {"aws:PrincipalArn": self.arn, **(context or {})}
        context = {key.lower(): value for key, value in context.items()}
        return {item["Effect"] for item in statements if _applies(item, action, resource, context)}


def as_list(value):
    return value if isinstance(value, (list, tuple)) else [value]


def principals(statement):
    principal = statement["Principal"]
    return ["*"] if principal == "*" else as_list(principal.get("AWS", []))


@cache
def _covers(action, *patterns):
    return any(fnmatchcase(action.lower(), item.lower()) for item in patterns)


def _applies(statement, action, resource, context):
    """:param context: the request's condition keys, in lower case."""
    assert statement.keys() <= _ELEMENTS, f"not simulated: {statement.keys() - _ELEMENTS}"
    return (
        _covers(action, *as_list(statement["Action"]))
        and any(fnmatchcase(resource, item) for item in as_list(statement["Resource"]))
        and all(
            _holds(operator, context.get(key.lower()), as_list(wanted))
            for operator, keys in statement.get("Condition", {}).items()
            for key, wanted in keys.items()
        )
    )


def _holds(operator, value, wanted):
    if operator.endswith("IfExists"):
        return value is None or _holds(operator.removesuffix("IfExists"), value, wanted)
    if "Not" in operator:
        return not _holds(operator.replace("Not", ""), value, wanted)
    if operator in ("Bool", "Null"):
        value = value is None if operator == "Null" else value
        return str(value).lower() in [str(item).lower() for item in wanted]
    if operator in ("StringLike", "ArnLike", "ArnEquals"):
        return value is not None and any(fnmatchcase(value, item) for item in wanted)
    assert operator == "StringEquals", f"not simulated: {operator}"
    return value in wanted
