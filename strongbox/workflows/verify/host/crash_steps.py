"""The steps of the crash test that act on a broker, and whose results are evaluated."""

from __future__ import annotations

from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host.shell_command import run_shell
from strongbox.services.host.service_state import read_unit_properties
from strongbox.workflows.verify.host.canary_search import can_user_attach

# The heap is too small for the log cleaner's buffer, which a broker allocates at startup. The
# cleaner's settings are overridden, as the operator may have declared a smaller buffer or no
# cleaner.
_OUT_OF_MEMORY = """set -eu
drop=/run/systemd/system/kafka.service.d; mkdir -p $drop
trap 'rm -rf $drop; systemctl daemon-reload' EXIT
start=$(sed -n '/^ExecStart=/,/[^\\\\]$/p' /etc/systemd/system/kafka.service |
    sed 's/-Xm[sx][0-9]*[mg]//g; s/^  -cp /  -Xmx80m -cp /')
for it in enable=true threads=1 dedupe.buffer.size=134217728; do
    start="$start --override log.cleaner.$it"
done
printf '[Service]\\nRestart=no\\nExecStart=\\n%s\\n' "$start" >$drop/memory.conf
systemctl daemon-reload; systemctl restart kafka
for i in $(seq 600); do
    case $(systemctl show -P ActiveState kafka) in failed) break ;; esac; sleep 0.5
done
systemctl show -P ExecMainStatus kafka"""


def run_checked_script(script: str, stdin: str = "") -> list[str]:
    """Run a shell script, and return the lines of its output. Fail with its last error line."""
    result = run_shell(script, stdin)
    if result.status:
        last_error = result.stderr.strip().rpartition("\n")[2][-300:]
        raise CallError(last_error or "the command failed without an error message")
    return result.stdout.splitlines()


def count_consumed_canaries(topic: str, canary: str, most: int, timeout_s: int) -> int:
    """Consume up to *most* messages of a topic, and return how many contain the canary."""
    messages = run_checked_script(
        f"kafka-cli console-consumer --topic {topic} --from-beginning --max-messages {most} "
        f"--timeout-ms {timeout_s * 1000}"
    )
    return sum(canary in line for line in messages)


def can_attach_to_broker(user: str) -> bool | None:
    """Return whether a user can attach to the broker's process; None if it does not run."""
    pid = int(read_unit_properties("kafka", "MainPID")["MainPID"])
    return can_user_attach(user, pid) if pid else None


def run_broker_out_of_memory() -> int:
    """Restart the broker with a heap that is too small, and return its exit status."""
    return int(run_checked_script(_OUT_OF_MEMORY)[-1])
