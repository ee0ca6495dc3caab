"""Certificate reloads and restarts, run with pyinfra's state against recorded hosts."""

from dataclasses import replace
from itertools import islice

import pytest
from pyinfra import inventory
from pyinfra.api.exceptions import OperationError

from strongbox.engine.fact_cache import clear_fact_cache
from strongbox.engine.file_plan import StartAction
from strongbox.engine.run_state import get_run_state
from strongbox.roles.zookeeper import deploy
from strongbox.roles.zookeeper.files import expected_start_digests
from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.roles.zookeeper.operations import ZOOKEEPER
from strongbox.services import lifecycle
from strongbox.services.lifecycle import ensure_keystores_loaded
from tests.support.hosts.call_replies import answer
from tests.support.roles.kafka.operations import NAMES, Run
from tests.support.roles.zookeeper.files import COMMON, host
from tests.support.roles.zookeeper.restart_safety import FOLLOWER_ANSWER, LEADER_ANSWER

ENSEMBLE = {
    name: replace(
        host(zookeeper_id=number),
        common=COMMON.model_copy(update={"hostname": f"zk{number}.example.test"}),
    )
    for number, name in enumerate(NAMES, 1)
}


def observed_server(name, **other):
    """Return the state of a server whose stores have changed since its start; the last is leader.

    :param other: overrides of the digests that it was started with.
    """
    return ObservedZookeeper(
        running=True,
        enabled=True,
        stores="f" * 64,
        started_with={
            **expected_start_digests(ENSEMBLE[name]),
            "stores": "0" * 64,
            **other,
        },
        answer=LEADER_ANSWER if name == NAMES[-1] else FOLLOWER_ANSWER,
    )


def of(seen):
    return {name: {"server_probe.probe_zookeeper": answer(item)} for name, item in seen.items()}


def taken_over(*differences):
    """:param differences: how its ports differ from the stores on disk, for each probe."""
    left = list(differences)
    with Run(of({name: observed_server(name) for name in NAMES})) as run:
        return run.commands(
            NAMES[0], ensure_keystores_loaded, service=ZOOKEEPER, hosts=ENSEMBLE,
            stores_change=False,
            find_mismatch=lambda _name, _patience_s: left.pop(0),
        )  # fmt: skip


def test_server_that_does_not_reload_its_certificates_is_restarted():
    assert not [command for command in taken_over("") if "systemctl" in command]
    _nothing, begin, _wait, record = taken_over("port 2182 presents a different certificate", "")
    assert "systemctl restart zookeeper.service" in begin
    assert "started-with" in record


def test_stale_certificate_after_a_restart_is_an_error():
    other = "port 2182 presents a different certificate"
    with pytest.raises(OperationError, match=f"@fake/kafka1: {other}.*, even after a restart"):
        taken_over(other, other)


@pytest.mark.parametrize("running", [True, False])
def test_a_retry_waits_again_for_a_member_that_did_not_come_back(monkeypatch, running):
    step = {"service": ZOOKEEPER, "hosts": ENSEMBLE, "stores_change": False}
    seen = {name: observed_server(name) for name in NAMES}
    with Run(of(seen)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        commands = ensure_keystores_loaded._inner(
            **step, find_mismatch=lambda *_: "an old certificate"
        )
        _nothing, _restart, failing_wait = islice(commands, 3)
        computed = get_run_state().computed
    seen[NAMES[0]] = replace(observed_server(NAMES[0], stores="f" * 64), running=running)
    with Run(of(seen)) as run:
        get_run_state().computed = computed  # the retry is in the same run
        _start, wait = run.commands(NAMES[0], ensure_keystores_loaded, **step, find_mismatch=None)
        assert wait == failing_wait.get_raw_value()
        assert run.commands(NAMES[0], ensure_keystores_loaded, **step, find_mismatch=None) == []


def test_the_leader_restarts_last(monkeypatch):
    first_leads = zip(NAMES, reversed(NAMES), strict=True)
    seen = {name: observed_server(other) for name, other in first_leads}
    with Run(of(seen)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        turns = [
            ZOOKEEPER.host_at_restart_position(ENSEMBLE, NAMES, turn) for turn in range(len(NAMES))
        ]
    assert sorted(turns) == NAMES and turns[-1] == NAMES[0]


def test_leader_reloads_certificates_last(monkeypatch):
    """A server that does not reload them is restarted."""
    turns = []
    monkeypatch.setattr(lifecycle, "loop_with_barriers", lambda found, _: turns.extend(found) or ())
    first_leads = zip(NAMES, reversed(NAMES), strict=True)
    seen = {name: observed_server(other) for name, other in first_leads}
    with Run(of(seen)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        deploy.reload_certificates(ENSEMBLE, lambda _: False, lambda *_: "")
    assert len(turns) == len(NAMES) and turns[-1] == [NAMES[0]]


def test_restart_that_would_lose_the_quorum_is_refused_during_planning(monkeypatch):
    outdated = {name: observed_server(name, config="1" * 64) for name in NAMES}
    member = outdated[NAMES[1]]
    behind = member.answer.replace("- broadcast", "- synchronization")
    lagging, down = replace(member, answer=behind), replace(member, running=False)

    monkeypatch.setattr(lifecycle, "SETTLES_S", 0.0)

    def refused(seen, limit=None):
        with Run(of(seen), executing=False, limit=limit) as run, run.on(NAMES[0]):
            deploy._check_changes_are_safe(*deploy._observe_ensemble(ENSEMBLE), ENSEMBLE)

    refused(outdated)
    with pytest.raises(OperationError, match=r"@fake/kafka1: not restarted, .*too few synced"):
        refused({**outdated, NAMES[1]: lagging})
    # Restarting the lagging server is harmless, and one that is down is started first.
    refused({**outdated, NAMES[1]: lagging}, limit=[NAMES[1]])
    refused({**outdated, NAMES[1]: down})
    # The others may not know yet that it is in sync again.
    monkeypatch.setattr(lifecycle, "SETTLES_S", 60.0)

    def come_into_step(_seconds):
        answers = inventory.get_host(NAMES[1]).connector.data["fake_responses"]
        answers["server_probe.probe_zookeeper"] = answer(member)

    monkeypatch.setattr(lifecycle.gevent, "sleep", come_into_step)
    refused({**outdated, NAMES[1]: lagging})


def test_skipped_server_counts_as_down_and_the_leader_is_found():
    with Run(of({name: observed_server(name) for name in NAMES})) as run, run.on(NAMES[1]):
        clear_fact_cache()
        assert ZOOKEEPER.leader(ENSEMBLE) == NAMES[2]
        assert not ZOOKEEPER.explain_unsafe_stop(NAMES[1], ENSEMBLE)
        present = {name: ENSEMBLE[name] for name in NAMES[1:]}
        assert "1 would be left, 2 of 3" in ZOOKEEPER.explain_unsafe_stop(NAMES[1], present)


def test_server_without_a_quorum_is_restarted_unchecked_only_if_it_is_outdated():
    looking = replace(
        observed_server(NAMES[0], config="0" * 64), answer="not currently serving requests"
    )
    assert ZOOKEEPER.choose_start_action(looking, False) is StartAction.WAIT
    assert ZOOKEEPER.choose_start_action(looking, True) is StartAction.RESTART
    assert (
        ZOOKEEPER.choose_start_action(replace(looking, running=False), False) is StartAction.START
    )
    # A plan has listed that restart among the starts already.
    for executing in (False, True):
        with Run(of(dict.fromkeys(NAMES, looking)), executing=executing) as run:
            commands = run.commands(
                NAMES[0], lifecycle.restart_if_outdated, service=ZOOKEEPER, hosts=ENSEMBLE
            )
        assert bool(commands) is executing
