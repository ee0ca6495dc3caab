"""Gets the brokers' racks for ``strongbox new``: from its options, or else on a terminal."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from strongbox.operator_io import prompts
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_line
from strongbox.operator_io.text import abbreviate, format_error_lines
from strongbox.roles.kafka.rack_settings import report_different_spellings, validate_rack_name

_MIN_BROKERS_TO_ASK = 3


def choose_racks(
    brokers: Sequence[str], given: Mapping[str, str], *, can_ask: bool
) -> Mapping[str, str]:
    """Return the rack of every broker, or of none.

    :param given: the values of --rack, by host.
    """
    if given or not can_ask or len(brokers) < _MIN_BROKERS_TO_ASK:
        return _validate_options(brokers, given)
    print_line("Kafka spreads each partition's replicas over the brokers' racks or zones.")
    while True:
        question = f"Racks of {', '.join(brokers)}, in this order (Enter for none)"
        answer = prompts.ask(question, "", show_default=False).replace(",", " ").split()
        try:
            return _parse_answer(brokers, answer)
        except ValueError as error:
            print_line(format_error_lines(str(error)), err=True)


def _parse_answer(brokers: Sequence[str], racks: Sequence[str]) -> dict[str, str]:
    if racks and len(racks) != len(brokers):
        raise ValueError(f"there are {len(brokers)} brokers: name a rack for each, or none")
    by_broker = _validate_names(dict(zip(brokers, racks, strict=False)))
    # One rack spreads nothing, and `verify` would report it.
    return by_broker if len({*racks}) > 1 else {}


def _validate_options(brokers: Sequence[str], racks: Mapping[str, str]) -> Mapping[str, str]:
    if others := [host for host in racks if host not in brokers]:
        raise OperatorError(f"--rack: no broker runs on {abbreviate(others)}: name only brokers")
    if racks and (without := [host for host in brokers if host not in racks]):
        raise OperatorError(
            f"--rack is missing for {abbreviate(without)}: give it for every broker, or for none"
        )
    if len({*racks.values()}) == 1:
        raise OperatorError("--rack: one rack spreads nothing: name at least two, or leave it out")
    try:
        return _validate_names(racks)
    except ValueError as error:
        raise OperatorError(f"--rack: {error}") from None


def _validate_names(racks: Mapping[str, str]) -> dict[str, str]:
    """Refuse names that would count as more racks than the operator means.

    :param racks: the rack of each broker.
    """
    for rack in map(validate_rack_name, racks.values()):
        if rack.lower() == "none":
            raise ValueError(f"{rack!r} would be a rack: name one for every broker, or give none")
        if ":" in rack:
            name = rack.rpartition(":")[2]
            raise ValueError(f"{rack!r} would be a rack of its own: write only {name!r}")
    if problems := report_different_spellings(racks.values()):
        raise ValueError(problems[0])
    return {**racks}
