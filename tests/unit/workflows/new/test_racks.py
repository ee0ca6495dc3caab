"""The racks that `strongbox new` takes from its options, or asks for."""

from dataclasses import replace

import pytest

from strongbox.operator_io import prompts
from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.new.declaration import make_example_hosts, render_host_files
from strongbox.workflows.new.racks import choose_racks

_BROKERS = ["one", "two", "three"]
_RACKS = {"one": "a", "two": "b", "three": "c"}


@pytest.fixture
def answers(monkeypatch):
    typed = []
    monkeypatch.setattr(prompts, "ask", lambda *_, **__: typed.pop(0))
    return typed


def test_question_is_repeated_until_each_broker_has_a_valid_rack(answers, capsys):
    answers += ["a b", "a b c!", "a b none", "one:a two:a three:a", "a A b", "a, b c"]
    assert choose_racks(_BROKERS, {}, can_ask=True) == _RACKS
    errors = capsys.readouterr().err
    assert "there are 3 brokers" in errors and "'c!' is not a rack name" in errors


@pytest.mark.parametrize("answer", ["", "a a a"])
def test_enter_or_one_rack_for_all_declares_none(answers, answer):
    answers.append(answer)
    assert choose_racks(_BROKERS, {}, can_ask=True) == {}


@pytest.mark.usefixtures("answers")
@pytest.mark.parametrize(
    ("brokers", "given", "can_ask"),
    [(_BROKERS, _RACKS, True), (_BROKERS, {}, False), (_BROKERS[:2], {}, True)],
)
def test_nothing_is_asked_with_options_without_a_terminal_or_for_few_brokers(
    brokers, given, can_ask
):
    assert choose_racks(brokers, given, can_ask=can_ask) == given


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"one": "a"}, "--rack is missing for two"),
        (_RACKS | {"controller": "a"}, "no broker runs on controller"),
        (_RACKS | {"two": "b b"}, "--rack: 'b b' is not a rack name"),
        (dict.fromkeys(_BROKERS, "a"), "one rack spreads nothing"),
        (_RACKS | {"two": "None"}, "'None' would be a rack"),
        (_RACKS | {"two": "2:a"}, "write only 'a'"),
        (_RACKS | {"two": "A"}, "'a' and 'A' would be two racks"),
    ],
)
def test_unusable_option_is_refused(given, message):
    with pytest.raises(OperatorError, match=message):
        choose_racks(_BROKERS, given, can_ask=False)


def test_inventory_declares_each_brokers_rack():
    hosts = [replace(host, rack=f"of-{host.name}") for host in make_example_hosts(3)]
    inventory = {}
    exec(render_host_files("payments", hosts)["inventories/payments.py"], inventory)
    racks = [data["kafka_rack"] for _, data in inventory["brokers"]]
    assert racks == ["of-kafka1", "of-kafka2", "of-kafka3"]
