"""The audit log's limits are read from a host's configuration."""

import pytest

from strongbox.roles.audit.host.retention_limits import probe_audit_limits


@pytest.mark.parametrize(
    ("text", "limits"),
    [
        ('{"keep": {"days": 365, "gib": 0.5}}', {"days": 365, "gib": 0.5}),
        ('{"keep": ', {}),
        ("[]", {}),
        (None, {}),
    ],
)
def test_limits_are_empty_if_the_file_is_missing_or_damaged(tmp_path, text, limits):
    config = tmp_path / "host-audit.json"
    if text:
        config.write_text(text)
    assert probe_audit_limits(str(config)) == limits
