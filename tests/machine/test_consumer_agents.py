"""Python's decrypting consumers under the real agents of OpenTelemetry and Datadog."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.machine.conftest import free_ports
from tests.support.clients.age_settings import make_age_settings
from tests.support.clients.traced_consumers import MESSAGE
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long

PACKAGES = {
    "opentelemetry": ["opentelemetry-instrumentation-confluent-kafka==0.66b1", "opentelemetry-sdk"],
    "datadog": ["ddtrace==4.18.1"],
}


@takes_long
@pytest.mark.parametrize("agent", PACKAGES)
def test_agent_traces_each_record_and_sees_no_plaintext(agent, tmp_path):
    install = ["install", "-q", "--no-compile", "--only-binary=:all:", "--target", tmp_path / agent]
    subprocess.run([sys.executable, "-m", "pip", *install, *PACKAGES[agent]], check=True)
    settings = make_age_settings(tmp_path, "orders")
    file = tmp_path / "messages.properties"
    file.write_text("".join(f"{name} = {value}\n" for name, value in settings.items()))
    variables = {
        "PYTHONPATH": str(tmp_path / agent),
        "DD_TRACE_AGENT_URL": f"http://127.0.0.1:{free_ports(1)[0]}",  # refuses connections
        "DD_INSTRUMENTATION_TELEMETRY_ENABLED": "false",
        "DD_REMOTE_CONFIGURATION_ENABLED": "false",
    }
    output = subprocess.check_output(
        [sys.executable, "-m", "tests.support.clients.traced_consumers", agent, file],
        cwd=Path(__file__).parents[2],
        env=os.environ | variables,
        timeout=HANGS_S,
    )
    result = json.loads(output)
    assert result["values"] == [MESSAGE] * 6
    assert sum("orders" in span for span in result["spans"]) == 6
    assert not any(MESSAGE in span for span in result["spans"])
