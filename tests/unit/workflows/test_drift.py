import json

import pytest

from strongbox.workflows.drift import Drift, DriftUnknownError, parse_dry_run_changes


def plan(*operations):
    return json.dumps({"plan": list(operations), "results": None})


def test_only_operations_that_change_something_are_drift():
    text = plan(
        {"name": "a", "hosts_with_change": []},
        {"name": "b", "hosts_with_change": ["k2", "k1"], "hosts_with_conditional_change": ["k3"]},
    )
    assert parse_dry_run_changes(text) == [Drift("b", ("k1", "k2"))]


@pytest.mark.parametrize("text", ["", "{", '{"plan": [{}]}', "{}", '{"plan": null}', "[]"])
def test_incomplete_dry_run_output_raises_instead_of_meaning_no_drift(text):
    with pytest.raises(DriftUnknownError):
        parse_dry_run_changes(text)
