"""Runs a deploy as an operator does who accepts its destructive changes."""

import re

#: Ends the command that a run prints when it stops for an approval.
_PRINTED_TOKENS = re.compile(r"(?m)^ *To approve them, run: .*common[-_]approve[ =]([a-z2-7,]+)$")
_PLANNED_TOKEN = re.compile(r"(?m)^to allow .*[ =]([a-z2-7]{20})$")
_POSTPONED = "the renewal left these changes undone"
_MOST_APPROVALS = 5


def read_tokens(result):
    """Return the value of ``common_approve`` that a stopped run has asked for, or ""."""
    found = _PRINTED_TOKENS.findall(result.stdout + result.stderr)
    return found[-1] if found and result.returncode else ""


def approve_plan(dry_run):
    """Return the options that approve a dry run's plan, for a run that cannot be repeated."""
    found = _PLANNED_TOKEN.search(dry_run.stdout)
    return ("--data", f"common_approve={found[1]}") if found else ()


def run_approving(run, *words):
    """Call ``run(*words)``. If the run stops for an approval, repeat it with the printed token.

    Return the last result, with the output of a renewal that has done all the rest before it. A
    command that has a token of its own is not repeated.
    """
    result = run(*words)
    if any(re.search("common[-_]approve", str(word)) for word in words):
        return result
    for _ in range(_MOST_APPROVALS):
        if not (tokens := read_tokens(result)):
            break
        done = result.stderr.partition(_POSTPONED)[0] if _POSTPONED in result.stderr else ""
        result = run(*words, "--data", f"common_approve={tokens}")
        result.stderr = done + result.stderr
    return result
