"""What `strongbox clients` says about a delivery command that cannot work."""

from pathlib import Path

import pytest

from tests.support.cli.client import site as site
from tests.support.roles.messages.bundles import INVENTORY


def run(site, command, *words, code=1):
    site.write(tls_client_delivery={"a": {"command": command, "location": "/a", "timeout_s": 5}})
    result = site.run("clients", *words, *INVENTORY)
    assert result.exit_code == code, result.output
    return result.output


def test_shell_syntax_is_refused_before_a_certificate_is_issued_or_due(site):
    command = "mkdir -p app && cp $STRONGBOX_BUNDLE/keystore.pem app"
    assert '["sh", "-ec", COMMAND]' in run(site, command, "issue", "a")
    assert not list(Path("ca/payments").glob("issued/*"))
    run(site, ["sh", "-ec", command], "issue", "a", code=0)
    assert Path("app/keystore.pem").exists()
    assert "a: its command in tls_client_delivery has" in run(site, command, "renew", "--due")


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        (r"printf 'ssh: Connection refused\r\nscp: Connection closed\r\n' >&2", "refused"),
        ("echo 'secret store is sealed' >&2", "secret store is sealed"),
        ("echo 'no secret/data/kafka/production/billing' >&2", "kafka/production/billing"),
        ('echo "error in $(cat $STRONGBOX_BUNDLE/password)"', "error in ********"),
    ],
)
def test_failed_delivery_shows_its_cause(site, script, cause):
    output = run(site, ["sh", "-c", f"{script}; exit 1"], "issue", "a")
    assert cause in output and "Windows" not in output
