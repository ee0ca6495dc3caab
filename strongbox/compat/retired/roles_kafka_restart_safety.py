"""Retired from `strongbox.roles.kafka.restart_safety`."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from strongbox.compat.retired.engine_file_plan import rolling_order as _rolling_order
from strongbox.compat_support.former_argument_names import accepts_former_args
from strongbox.engine.file_plan import empty_volumes_error_message


def unknown(broker: str, problem: str) -> str:
    return (
        f"{broker}: not restarted, as no broker could tell whether its partitions can spare it: "
        f"{problem}\n"
        f"    {broker} goes on with what it started with; its new configuration and certificates "
        "are in place. See to what it says and run again: the next run goes on with this "
        "broker.\n"
        "    To restart it all the same: --data kafka_allow_unsafe_restart=True"
    )


def uses_others(broker_id: int) -> str:
    return (
        "a setting that was altered while it ran may name other files\n"
        "    Look for listener.name.… in: sudo kafka-cli configs --describe --entity-type brokers "
        f"--entity-name {broker_id}\n"
        "    Take it out with --alter --delete-config NAME in place of --describe, then run again."
    )


def other_id(broker: str, declared: int, found: int) -> str:
    return (
        f"{broker}: kafka_broker_id is {declared}, but its data folder is that of broker {found}, "
        f"and Kafka would not start with it: set it back to {found}. A broker with another number "
        "is a new one: to have it, move all partitions away from this one (kafka-cli "
        "reassign-partitions), stop Kafka there and empty its data folder."
    )


def left_out(broker: str, folders: Sequence[str]) -> str:
    return (
        f"{broker}: {', '.join(folders)} hold{'s' if len(folders) == 1 else ''} partitions and "
        "would no longer be read: declare the volume again, or first move its partitions to "
        "another broker (kafka-cli reassign-partitions)."
    )


def other_port(brokers: str, declared: int, present: int, running: Sequence[str]) -> str:
    return (
        f"{brokers}: kafka_internal_port cannot change from {present} to {declared} while "
        f"{', '.join(running)} run{'s' if len(running) == 1 else ''}: kafka-cli and the "
        "gate before each restart would look for all brokers on the new port. Set it back to "
        f"{present}, or stop all brokers first (sudo systemctl stop kafka on each) and run again."
    )


def without_controllers(brokers: str) -> str:
    return (
        f"{brokers}: follow controllers, which the inventory does not have any more: put the group "
        "controllers back. `strongbox help migration` has the way back to ZooKeeper"
    )


def does_not_start(broker: str, why: str) -> str:
    return (
        f"{broker}: no broker starts with kafka_config and kafka_jvm_options as they are: {why}\n"
        "    Nothing was changed."
    )


def first_wave(
    running: Collection[str], has_data: Mapping[str, bool], complete: bool = True
) -> list[str]:
    full = [name for name, has in has_data.items() if has or name in running]
    return sorted(full if full or not complete else has_data)


def not_asked(broker: str, problem: str) -> str:
    return (
        f"{broker}: not started, as its data folder is empty, and no broker could tell whether "
        f"partitions still count it as in sync: {problem}\n"
        "    Start the brokers that have data first, then run again."
    )


def rolling_order(
    brokers: Collection[int], running: Collection[int], controller: int | None
) -> list[int]:
    return _rolling_order(brokers, running, controller)


empty_after_all = accepts_former_args(broker="name")(empty_volumes_error_message)
