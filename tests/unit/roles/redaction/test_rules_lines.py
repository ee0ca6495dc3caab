"""The default rules on what connectors, Kafka and ZooKeeper log."""

import pytest

from strongbox.operator_io.mask_secrets import mask_text_secrets
from strongbox.roles.connectors.plan import summarize_stack_trace
from strongbox.roles.redaction.rules import (
    extract_example_secrets,
    load_redaction_rules,
    redact_log_text,
)
from tests.support.roles.redaction.lines import MASKED, SQL, UNCHANGED

RULES = load_redaction_rules()


@pytest.mark.parametrize("line", MASKED)
def test_secret_is_masked_and_the_next_line_stays(line):
    text, secrets = extract_example_secrets(line)
    logged = redact_log_text(f"{text}\nmismatched input", RULES)
    assert not [secret for secret in secrets if secret in logged]
    assert logged.endswith("\nmismatched input")


@pytest.mark.parametrize("line", SQL)
def test_password_in_sql_is_masked_in_a_failed_tasks_error_and_in_diffs(line):
    text, secrets = extract_example_secrets(line)
    shown = summarize_stack_trace(f"a.ParsingException: {text}") + mask_text_secrets(text)
    assert not [secret for secret in secrets if secret in shown]


@pytest.mark.parametrize("line", UNCHANGED)
def test_prose_and_long_ids_stay(line):
    assert redact_log_text(line, RULES) == line


def test_columns_stay_readable_after_a_salt():
    line = "column.mask.hash.SHA-256.with.salt.{} = shop.users.phone"
    assert redact_log_text(line.format("my.secret"), RULES) == line.format("********")
