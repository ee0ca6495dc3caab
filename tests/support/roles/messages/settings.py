"""Message encryption settings, for several test files."""

from hypothesis import strategies as st

from strongbox.roles.messages.settings import MessagesSettings

AGE = "age1" + "q" * 58
ARN = "arn:aws:kms:eu-central-1:111122223333:key/1234-abcd"
ORDERS = {"keys": ["age:one"], "writers": ["payments"], "readers": ["billing"]}


def load(topics=None, **more):
    values = {
        "domain": "production",
        "topics": topics or {"orders": ORDERS},
        "age_recipients": {"one": [AGE]},
        "age_identity_file": "/etc/reader.age",
        "vault_address": "https://vault.example:8200",
        "vault_token_file": "/run/vault-token",
    } | more
    return MessagesSettings.load({f"messages_{name}": value for name, value in values.items()})


NAMES = st.text("ab.-_", min_size=1, max_size=3)
KEYS = st.sampled_from(["age:one", f"aws-kms:{ARN}", "vault:transit/orders"])
TOPICS = st.dictionaries(
    st.builds(str.__add__, NAMES, st.sampled_from(["", "*"])),
    st.fixed_dictionaries(
        {
            "keys": st.lists(KEYS, min_size=1, max_size=3),
            "writers": st.lists(NAMES, min_size=1, max_size=3),
            "readers": st.lists(NAMES, max_size=3),
        }
    ),
    min_size=1,
    max_size=4,
)
