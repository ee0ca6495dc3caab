"""Cache invalidation and batched queries, tested with recorded hosts and real shells."""

import subprocess

import pytest
from pyinfra.api.operation import add_op
from pyinfra.api.operations import run_ops
from pyinfra.operations import python, server

from strongbox.engine.current_host import read_cached_or_recheck
from strongbox.engine.fact_cache import (
    BatchedQueries,
    clear_fact_cache,
    get_cached_or_query,
    query_fresh_before_change,
    register_prefetch_queries,
)
from strongbox.engine.host.probe_dispatcher import END
from strongbox.engine.run_state import get_run_state
from tests.support.engine.fact_cache import (
    ONE,
    TWO,
    batch_reply,
    question,
    run,
    step,
)

NOW, THEN = question("now"), question("then")


def test_cached_result_is_reused_while_nothing_changes():
    with run(executing=True) as made, step(made, ONE, 1):
        assert [
            get_cached_or_query(NOW),
            get_cached_or_query(NOW),
            get_cached_or_query(question("now")),
        ] == [["it is"]] * 3
        assert get_cached_or_query(THEN) == ["it was"]
        assert len(made.asked(ONE)) == 2


def test_change_on_any_host_invalidates_the_whole_cache():
    with run(executing=True) as made:
        with step(made, ONE, 1):
            get_cached_or_query(NOW)
        with step(made, TWO, 2):
            clear_fact_cache()
        with step(made, ONE, 2):
            # This operation is changing the other host, so its results must not be cached.
            get_cached_or_query(NOW)
            get_cached_or_query(NOW)
            assert len(made.asked(ONE)) == 3
        with step(made, ONE, 3):
            get_cached_or_query(NOW)
            get_cached_or_query(NOW)
            assert len(made.asked(ONE)) == 4


def _between():
    server.shell(commands=["change it"])
    get_cached_or_query(NOW)
    server.shell(commands=["change it again"])
    get_cached_or_query(NOW)


@pytest.mark.parametrize(
    ("other", "arguments", "times"),
    [
        (server.shell, {"commands": ["change it"]}, 2),
        (server.shell, {"commands": []}, 1),
        (python.call, {"function": _between}, 4),
    ],
)
def test_changes_by_pyinfras_own_operations_invalidate_the_cache(other, arguments, times):
    with run(executing=False) as made:
        made.state.check_for_changes = False
        with made.on(ONE):
            get_cached_or_query(NOW)
            add_op(made.state, other, host=made.state.inventory.get_host(ONE), **arguments)
        run_ops(made.state)
        with step(made, ONE, 1):
            get_cached_or_query(NOW)
            assert len([command for command in made.asked(ONE) if "now" in command]) == times


def test_planning_phase_does_not_invalidate_the_cache():
    with run(executing=False) as made, made.on(ONE):
        get_cached_or_query(NOW)
        clear_fact_cache()
        assert query_fresh_before_change(NOW) == ["it is"]
        assert len(made.asked(ONE)) == 1


@pytest.mark.parametrize(
    ("plans", "hides", "commands"), [(True, False, 2), (True, True, 1), (False, False, 1)]
)
def test_results_from_before_the_confirmation_prompt_are_queried_again(plans, hides, commands):
    with run(executing=False) as made:
        made.state.check_for_changes = plans
        with made.on(ONE):
            get_cached_or_query(NOW)
            get_run_state().is_plan_hidden = hides  # as with -y
        made.state.is_executing = True
        with step(made, ONE, 1):
            get_cached_or_query(NOW)
            assert len(made.asked(ONE)) == commands


def test_state_that_decides_a_change_is_queried_again_in_the_changing_step():
    with run(executing=True) as made:
        with step(made, ONE, 1):
            get_cached_or_query(NOW)
            query_fresh_before_change(NOW)
            assert len(made.asked(ONE)) == 1
        with step(made, ONE, 2):
            query_fresh_before_change(NOW)
            assert len(made.asked(ONE)) == 2


@pytest.mark.parametrize(("due", "commands"), [(False, 1), (True, 2)])
def test_cached_result_is_rechecked_only_if_it_calls_for_a_change(due, commands):
    with run(executing=True) as made:
        with step(made, ONE, 1):
            get_cached_or_query(NOW)
        with step(made, ONE, 2):
            assert read_cached_or_recheck(NOW, "it", lambda _: due) == ["it is"]
            assert len(made.asked(ONE)) == commands


def test_host_is_queried_only_once_before_its_change():
    with run(executing=True) as made:
        with step(made, TWO, 1):
            clear_fact_cache()
        with step(made, ONE, 1):
            assert read_cached_or_recheck(NOW, "it", lambda _: True) == ["it is"]
            assert len(made.asked(ONE)) == 1


def test_query_can_target_another_host():
    with run(executing=False) as made, made.on(ONE):
        assert get_cached_or_query(NOW, TWO) == ["it is"]
        assert (made.asked(ONE), len(made.asked(TWO))) == ([], 1)


def test_prefetched_queries_share_one_command_until_something_changes():
    with run(executing=True) as made:
        with step(made, ONE, 1):
            register_prefetch_queries(NOW, THEN)
            assert (get_cached_or_query(NOW), get_cached_or_query(THEN)) == (["it is"], ["it was"])
            assert len(made.asked(ONE)) == 1
            clear_fact_cache()
        with step(made, ONE, 2):
            get_cached_or_query(NOW)
            assert len(made.asked(ONE)) == 2
            assert "then" not in made.asked(ONE)[1]


@pytest.mark.parametrize(
    "together", [batch_reply(f"it is\n{END}", other) for other in ("half", f"nonsense\n{END}")]
)
def test_query_with_an_incomplete_batch_answer_is_repeated_alone(together):
    with run(executing=False, together=together) as made, made.on(ONE):
        register_prefetch_queries(NOW, THEN)
        assert (get_cached_or_query(NOW), get_cached_or_query(THEN)) == (["it is"], ["it was"])
        assert len(made.asked(ONE)) == 2


def answers(shell, *scripts):
    fact = BatchedQueries()
    command = fact.command([question(script) for script in scripts])
    done = subprocess.run(
        [shell, "-c", command.get_raw_value()], input="".join(command.payload),
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    return fact.process(done.stdout.splitlines())


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_batched_commands_do_not_affect_each_others_shell_state(shell):
    assert answers(
        shell,
        'set -eu; for p in /et[c]; do echo "$p  it\'s"; done; IFS=,; cd /',
        "case a in a) words='1 2'; for word in $words; do echo $word; done ;; esac",
        "exit 3",
        "set -- a b; echo $#",
        "pwd >&2 # a comment",
    ) == [["/etc  it's"], ["1", "2"], None, ["2"], []]


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_batched_command_cannot_forge_the_answer_of_another(shell):
    forged = f"printf '2\\nforged\\n{END}\\n2\\nforged\\n{END}\\n'"
    assert answers(shell, forged, "echo true") == [
        ["2", "forged", END, "2", "forged", END],
        ["true"],
    ]
