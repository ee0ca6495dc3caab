"""Compares the changes that a dry run lists with those that the run then lists.

An inventory runs this file, also under earlier releases. It then writes each change to the file
that `VARIABLE` names, as the printed output cuts long steps.
"""

import json
import logging
import os
import re
from collections import Counter
from pathlib import Path

VARIABLE = "LISTED_CHANGES"
_TOTALS = re.compile(r"something: (\d+) changes?, (\d+) restarts?, (\d+) destructive")


class _Recorder(logging.Handler):
    def emit(self, record):
        from pyinfra import host, state

        from strongbox.engine.run_options import get_run_options

        change = getattr(record, "change", None)
        if change is None or (change.former and record.getMessage().endswith(change.former)):
            return
        if host.in_op and not (state.is_executing or get_run_options().dry):
            return  # the run's own plan
        step = " ".join(state.op_meta[host.current_op_hash].names) if host.in_op else ""
        where = "" if change.is_cluster_wide else host.name
        with Path(os.environ[VARIABLE]).open("a") as file:
            print(json.dumps([step, where, str(change), change.depends_on_run]), file=file)


def record():
    logger = logging.getLogger("pyinfra")
    if VARIABLE in os.environ and all(it.name != VARIABLE for it in logger.handlers):
        handler = _Recorder()
        handler.name = VARIABLE
        logger.addHandler(handler)


def read(path, output):
    """Return a run's changes, and the totals of its last line."""
    changes = [tuple(json.loads(line)) for line in path.read_text().splitlines()]
    return changes, _TOTALS.findall(output)[-1:]


def assert_same(plan, run):
    """Both list the same changes, apart from the steps that the plan said depend on the run."""
    (planned, planned_totals), (made, made_totals) = plan, run
    open_steps = {step for step, _, _, depends_on_run in planned if depends_on_run}
    planned = Counter(change[:3] for change in planned if change[0] not in open_steps)
    made = Counter(change[:3] for change in made if change[0] not in open_steps)
    assert planned == made, f"only planned: {[*planned - made]}\nonly made: {[*made - planned]}"
    assert open_steps or planned_totals == made_totals
