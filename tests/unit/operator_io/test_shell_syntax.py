"""Shell syntax in the settings that hold a command."""

import json
import re
import shlex
from pathlib import Path

import pytest

from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.operator_io.secret_source import (
    SecretError,
    SecretSource,
    find_command_problem,
    parse_command_setting,
    read_secret_text,
    run_secret_command,
)
from strongbox.pki.external_csr_signer import SignerError, make_external_signer
from strongbox.pki.key_services.pkcs11_pin import read_pin
from strongbox.pki.settings import TlsSettings
from strongbox.roles.audit import evidence
from strongbox.workflows.verify.library_scan import LibraryScanner
from tests.support.cli.client import site as site
from tests.support.roles.messages.bundles import INVENTORY

REFUSAL = r"has .*, but runs without a shell: for `sh -c`"


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("WORD", "canary")
    monkeypatch.setenv("word_too", "canary")
    (tmp_path / "key.txt").write_text("canary\n")
    return tmp_path


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("mkdir -p made && cat key.txt", "an operator"),
        ("mkdir made; cat key.txt", "an operator"),
        ("false || cat key.txt", "an operator"),
        ("cat key.txt & wait", "an operator"),
        ("(cat key.txt)", "an operator"),
        ("cat key.txt | head -n 1", "a pipe"),
        ("cat <key.txt", "a redirection"),
        ("cat key.txt 2> made", "a redirection"),
        ("cat key.txt |head", "a pipe"),
        ("mkdir made&& cat key.txt", "an operator"),
        ("cat key.txt$STRONGBOX_CLIENT", "a variable"),
        ("basename $(cat key.txt)", "a command substitution"),
        ("cat <(echo canary)", "a redirection"),
        ("echo $WORD", "a variable"),
        ("echo can${UNSET}ary", "a variable"),
        (r'printf "$WORD\n"', "a variable"),
        ("echo ${UNSET:-canary}", "a variable"),
        ('echo "$WORD"', "a variable"),
        ('echo "$word_too"', "a variable"),
        ('echo "canary$STRONGBOX_CLIENT"', "a variable"),
        ('echo "$(cat key.txt)"', "a command substitution"),
        ('echo "`cat key.txt`"', "a command substitution"),
        ("echo $(cat key.txt)", "a command substitution"),
        ("echo `cat key.txt`", "a command substitution"),
        ("TOKEN=canary printenv TOKEN", "an assignment"),
        ("mkdir made\ncat key.txt", "a line break"),
        ("exec cat key.txt", "a built-in command"),
    ],
)
def test_shell_syntax_is_refused_with_a_form_that_works(folder, text, kind):
    with pytest.raises(SecretError, match=f"{kind}, but runs without a shell") as refused:
        run_secret_command(parse_command_setting(text), "passphrase")
    assert "canary" not in str(refused.value) and not Path("made").exists()
    form = re.search(r"\[.*\]", str(refused.value))[0].replace("COMMAND", json.dumps(text))
    assert read_secret_text("passphrase", "", parse_command_setting(json.loads(form))) == "canary"


@pytest.mark.parametrize(
    "text",
    [
        "pass show 'a && b | $WORD ~ *.txt # c'",
        'pass show "a && b; c > d" "*.txt" "~" "pa$word" "costs $5"',
        r"pass show a\&b \$WORD \*.txt",
        "\n  pass show kafka#1 a~b key=value\n",
        "vault kv get\n    -field=password secret/kafka",
        "curl https://vault.test/v1/key?a=1&b=2",
        "aws get --query Secrets[0].Value --output text",
        'aws get --query "Secrets[?Name==`kafka`].Value"',
        "kubectl get secret ca -o jsonpath={.data.password}",
        'sh -c "for file in $STRONGBOX_BUNDLE/*; do cp $file $(pwd); done"',
        'sudo /bin/bash -lc "echo $WORD"',
        "sh -c 'mkdir a\ncp b a'",
        'ssh keys.test "cat $HOME/key"',
        'awk "{print $NF}" key.txt',
        "search index=* {id} sbom:{sbom}",
        "cat R&D/ca a;b a|b a<b a>b a$b a(1) a`b ~a #a",
        "cat /mnt/c$/ca $RECYCLE.BIN/ca",
        "echo pa$word",
        "echo '$WORD'",
        "pass show '&&' a '|' b",
        "curl https://vault.test/key?raw&$select=value;v=1&a[]=2",
        "sql Server=db;Database=keys; secret-of-kafka",
        "aws lambda invoke --qualifier $LATEST --query {a:A,b:B} --cli-input-json file://~/in",
        "gpg -r <ops@example.test> --homedir ~/.gnupg -d ca.gpg",
        "search {id} count >=1",
        "cut -d | -f 2 key.txt",
        "cut -f 2 -d ; key.txt",
        "find . -name *.txt -exec cat {} ;",
        "find . ( -name a ) -exec cat {} ; -quit",
        "ssh -i ~/.ssh/id keys.test cd $HOME && cat <key | head -n 1",
        'flock lock -c "cp $STRONGBOX_BUNDLE/* $(pwd)"',
        'doppler run --command "echo $WORD"',
        "sudo -i cat $HOME/key",
        "pass show\n  kafka/ca",
        "sudo -u keys\n  cat key.txt",
        "./print-key 2>/dev/null # a | b",
    ],
)
def test_quoted_and_plain_arguments_reach_the_program(folder, text):
    assert parse_command_setting(text) == tuple(shlex.split(text))


@pytest.mark.parametrize("text", ["cat ~/key.txt", "cat $HOME/key.txt", "cat *.txt", "~/print-key"])
def test_failed_command_that_may_expect_a_shell_gets_a_hint(folder, text):
    with pytest.raises(SecretError, match="it runs without a shell: if it needs one"):
        run_secret_command(parse_command_setting(text), "passphrase")


def test_refusal_says_to_quote_what_a_shell_would_misread(folder):
    Path("R&D").write_text("canary")
    assert "single quotes in COMMAND" in find_command_problem(
        parse_command_setting("cat R&D | cat")
    )
    for command in ("cat R&D", ["sh", "-ec", "cat 'R&D' | cat"]):
        assert run_secret_command(parse_command_setting(command), "passphrase") == b"canary"


def test_local_bundle_is_not_left_to_a_remote_shell():
    text = "ssh app.test mkdir app && scp -r $STRONGBOX_BUNDLE/ app.test:app"
    assert "a variable" in find_command_problem(parse_command_setting(text))


@pytest.mark.parametrize(
    "words",
    [("flock", "lock", "-c", "cp $STRONGBOX_BUNDLE/* app"), ("get", "--separator", "||", "a")],
)
def test_list_with_a_script_or_a_separator_is_accepted(words):
    assert parse_command_setting(words) == words


def test_words_of_a_list_reach_the_program(folder):
    command = parse_command_setting(["echo", "|", ";", "$WORD", "*.txt"])
    assert run_secret_command(command, "passphrase") == b"| ; $WORD *.txt\n"


@pytest.mark.parametrize(
    "words", [["mkdir", "made", "&&", "cat", "key.txt"], ["mkdir", "${STRONGBOX_CLIENT}"]]
)
def test_list_that_expects_a_shell_is_refused(folder, words):
    assert "runs without a shell" in find_command_problem(parse_command_setting(words))
    assert not find_command_problem(parse_command_setting(["/usr/bin/ssh", "host", *words]))


def test_signer_with_shell_syntax_is_refused():
    settings = TlsSettings.load({"tls_external_signer": {"command": "sign | tee log"}})
    with pytest.raises(SignerError, match=f"tls_external_signer.command {REFUSAL}"):
        make_external_signer(settings.external_signer)


def test_scanner_with_shell_syntax_is_refused():
    settings = EvidenceSettings.load({"evidence_scanner": "grype <{sbom}"})
    assert re.match(f"evidence_scanner {REFUSAL}", LibraryScanner(settings.scanner).scan([]).error)


def test_siem_search_with_shell_syntax_is_refused():
    """Otherwise echo would print the ID, and so confirm any event."""
    command = parse_command_setting("echo {id} | search")
    with pytest.raises(evidence.InspectionError, match=f"audit_found {REFUSAL}"):
        evidence._search_siem_for_test_event(command, "mark")


def test_pin_command_with_shell_syntax_is_refused():
    with pytest.raises(SecretError, match=REFUSAL):
        read_pin(SecretSource(command=parse_command_setting("STORE=hsm pass show pin")), 4, 8)


def test_delivery_with_shell_syntax_is_not_recorded_and_blocks_nothing_else(site):
    command = "mkdir -p app && cp $STRONGBOX_BUNDLE/keystore.pem app"
    site.write(tls_client_delivery={"a": {"command": command, "location": "/etc/app"}})
    result = site.run("clients", "issue", "a", *INVENTORY)
    assert result.exit_code == 1 and "sh -c" in result.output and not Path("app").exists()
    assert site.run("clients", "issue", "b", *INVENTORY).exit_code == 0
