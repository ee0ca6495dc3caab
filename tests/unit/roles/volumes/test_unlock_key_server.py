"""The boot unlock service as systemd runs it: a process, a connection from systemd-cryptsetup's
address, a LUKS2 header on a plain file, and a fake AWS that verifies requests.
"""

from __future__ import annotations

import datetime
import importlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials
from hypothesis import given
from hypothesis import strategies as st

from strongbox.custody import https, kms_unwrap_on_host
from strongbox.custody.protocol import KEY_BYTES, CustodyAway, KeyContext
from strongbox.custody.vault import policy
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.roles.volumes.boot import files, operations, unlock_key_server
from tests.support.aws.fake_kms import KEY, OTHER_KEY, REGION, FakeAws
from tests.support.disks.luks_headers import edit_header, null_cipher
from tests.support.execution.speed import nobody
from tests.support.execution.thorough import examples
from tests.support.key_services.custody import bao
from tests.support.key_services.kmip import Platform
from tests.support.key_services.vault import OpenBao, running
from tests.support.roles.volumes.key_service import (
    CANARY,
    CLUSTER,
    CONTEXT,
    HOST,
    PROGRAM,
    UUID,
    Asked,
    Host,
    cryptsetup,
    handed_over,
    installed,
    known_by,
    of_kmip,
    of_vault,
    pinned,
    role,
    seen,
    service_of,
    wrap,
)
from tests.support.roles.volumes.key_service import aws as aws
from tests.support.roles.volumes.key_service import formatted as formatted
from tests.support.roles.volumes.key_service import host as host

__all__ = ["bao"]


def test_delivered_key_opens_the_luks_volume(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    asked = host.ask()
    key = asked.key()
    assert "strongbox-main: key delivered" in asked.ended(0)
    assert key == CANARY
    cryptsetup("open", "--test-passphrase", "--key-file", "-", str(host.disk), stdin=key)
    (call,) = [call for call in aws.calls if call.operation == "Decrypt"]
    assert call.context == CONTEXT.as_dict()
    assert (call.who, call.key_id) == ("strongbox-host", KEY)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("token", "token 2 has a machine key (epoch 2) that is retired or"),
        ("cipher", "its data cipher is 'cipher_null-ecb'"),
        ("cipher before the first pin", "its data cipher is 'cipher_null-ecb'"),
        ("pin removed", ".json was removed"),
        ("pin damaged", "its pin is damaged"),
    ],
)
def test_no_key_is_unwrapped_for_a_header_that_is_not_authentic(
    host: Host, aws: FakeAws, change: str, message: str
) -> None:
    host.token(wrap(aws))
    if change != "cipher before the first pin":
        pin = pinned(host)
        assert host.ask().key() == CANARY
    if change == "token":
        host.token(wrap(aws), epoch=2)
    elif change.startswith("cipher"):
        edit_header(host.disk, null_cipher)
    elif change == "pin removed":
        pin.unlink()
    else:
        pin.write_text("{")
    calls = len(aws.calls)
    asked = host.ask()
    assert asked.key() == b""
    assert message in asked.ended(1)
    assert len(aws.calls) == calls


def test_transient_kms_failures_are_retried_until_the_key_is_delivered(
    host: Host, aws: FakeAws
) -> None:
    passes = {
        "reset": "KMS does not answer (Connection reset by peer)",
        "5xx": "KMS is temporarily unavailable (KMSInternalException)",
        "throttle": "KMS is temporarily unavailable (ThrottlingException)",
        "denied": "may not use kms:Decrypt on the key",
        "disabled": "the key is disabled: aws kms enable-key",
        "pending deletion": "the key is unavailable",
        "expired": "the AWS session has expired",
        "InvalidSignatureException": "check this machine's clock",
    }
    host.token(wrap(aws))
    aws.next(*(state for state in passes for _ in range(2)))
    asked = host.ask()
    assert asked.key() == CANARY
    log = asked.ended(0)
    assert [log.count(message) for message in passes.values()] == [1] * 8, "one line for one reason"
    assert "unwrapped after 16 failed attempts" in log


def test_retry_reason_is_logged_once_per_change(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    aws.next("reset", "reset", "denied", "denied", "disabled", "denied")
    asked = host.ask()
    assert asked.key() == CANARY
    lines = [line for line in asked.ended(0).splitlines() if "trying again" in line]
    assert [line.startswith("<4>strongbox-main: ") for line in lines] == [True] * 4
    assert [("reset" in x, "may not" in x, "disabled" in x) for x in lines] == [
        (True, False, False),
        (False, True, False),
        (False, False, True),
        (False, True, False),
    ]


def read_log_line(asked: Asked) -> str:
    line = asked.process.stderr.readline()
    # Without root, RLIMIT_MEMLOCK may be too low for the service.
    return read_log_line(asked) if os.geteuid() and "memory is not locked" in line else line


def gives_nothing(asked: Asked) -> str:
    """Return why no key is delivered; the service keeps retrying."""
    reason = read_log_line(asked)
    asked.process.terminate()
    assert asked.key() == b""
    asked.ended(-signal.SIGTERM)
    return reason


def test_vault_unwraps_once_the_hosts_approle_has_its_policy(
    host: Host, bao: OpenBao, monkeypatch: pytest.MonkeyPatch
) -> None:
    identity, secret = installed(host, monkeypatch, of_vault(bao)), role(bao)
    rights = f"sys/policies/acl/{policy.vault_role_name(CLUSTER, HOST)}"
    given = bao.call(rights, "GET")["data"]["policy"]
    bao.call(rights, policy='path "none" { capabilities = ["deny"] }')
    identity.write_text(secret)
    asked = host.ask()
    assert "the token's policies do not allow this" in read_log_line(asked)
    bao.call(rights, policy=given)
    assert asked.key() == CANARY
    asked.ended(0)


def test_wrong_secret_id_does_not_lock_out_the_approle(
    host: Host, bao: OpenBao, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Vault locks a role after five failed logins, and each volume has its own service."""
    identity, secret = installed(host, monkeypatch, of_vault(bao)), role(bao)
    identity.write_text("wrong")
    volumes = [host.ask() for _ in range(5)]
    for asked in volumes:
        assert "its secret ID is wrong, expired or used up" in read_log_line(asked)
    identity.write_text(f"\ufeff{secret}\r\n")
    for asked in volumes:
        assert asked.key() == CANARY
        asked.ended(0)


def test_sealed_or_unreachable_vault_is_logged_and_retried(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with running(tmp_path) as server:
        server.call("transit/keys/kafka", type="aes256-gcm96")
        installed(host, monkeypatch, of_vault(server)).write_text(role(server))
        server.call("sys/seal", "POST")
        asked = host.ask()
        assert "Vault is sealed" in read_log_line(asked)
    assert "Vault does not answer" in read_log_line(asked)
    asked.client.close()
    assert "no longer waits for the key" in asked.ended(0)


def test_kmip_unwraps_with_the_hosts_client_certificate(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Platform(tmp_path) as platform:
        settings = of_kmip(platform)
        installed(host, monkeypatch, settings).write_text(known_by(settings))
        host.python = "-I"  # for python3-cryptography, which hosts get
        asked = host.ask()
        assert asked.key() == CANARY
        asked.ended(0)


def test_host_credential_is_tested_before_it_is_sealed(
    host: Host, bao: OpenBao, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = role(bao)
    with Platform(tmp_path) as platform:
        kmip = of_kmip(platform)
        pem = known_by(kmip)
        stranger = "".join(Path(file).read_text() for file in platform.certificate("stranger"))
        vault = of_vault(bao)
        for settings, text, reason in (
            (vault, secret, ""),
            (vault, "", "given is empty"),
            (vault, "\ufeff \n", "given contains no AppRole secret ID: expected one line"),
            (vault, "Key  Value\n---  -----\nsecret_id  x", "given contains no AppRole secret ID"),
            (vault, "wrong", f"not installed, .* reboot: {bao.address} refuses the AppRole login"),
            (
                vault | {"custody_vault_key": "transit/none"},
                secret,
                "not installed, .* is no such key",
            ),
            (kmip, pem, ""),
            (kmip, secret, "given: no PEM certificate found"),
            (kmip, pem.partition("-----BEGIN PR")[0], "given: the private key is missing"),
            (
                kmip,
                stranger,
                "not installed, .* the user of custody_kmip_certificate lacks permission",
            ),
        ):
            encodings = {secret: ("utf-8", "utf-8-sig", "utf-16", "utf-32"), pem: ("utf-16",)}
            for encoding in ("utf-8",) if reason else encodings[text]:
                found = handed_over(
                    host, monkeypatch, settings, text.encode(encoding) if text else b""
                )
                assert re.search(reason, found) if reason else not found


def test_empty_host_credential_of_an_earlier_release_is_reported(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = {
        "custody_kind": "vault",
        "custody_vault_address": "https://127.0.0.1:1",
        "custody_vault_key": "transit/kafka",
    }
    service = service_of(host, settings, identity=str(host.folder / "deleted"))
    digest = files.render_credential_digest_file(service, b"").sha256
    sealed = PathState(PathKind.FILE)
    seen(
        monkeypatch,
        {
            service.sealed_credential_path: sealed,
            files.IDENTITY_DIGEST: replace(sealed, sha256=digest),
        },
    )
    with pytest.raises(RuntimeError, match=r"No such file.*; the host has an empty credential"):
        list(operations.install_key_service_credential._inner(service))


def test_unlock_waits_while_imds_or_kms_is_unavailable(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    aws.set(kms="refused", imds="refused")
    asked = host.ask()
    line = read_log_line(asked)
    assert "the instance metadata service does not answer (Connection refused)" in line
    aws.set(imds="5xx")
    assert "the instance metadata service is busy (HTTP 503)" in read_log_line(asked)
    aws.set(imds="no role")
    assert "this instance has no IAM role" in read_log_line(asked)
    aws.set(imds="ok")
    assert "KMS does not answer (Connection refused)" in read_log_line(asked)
    aws.set(kms="ok")
    assert asked.key() == CANARY
    asked.ended(0)


def test_unreachable_kms_endpoint_falls_back_to_the_next(host: Host, aws: FakeAws) -> None:
    with nobody() as (name, port):
        config = json.loads(host.config.read_text())
        endpoints = {KEY: [f"http://{name}:{port}", aws.kms_url]}
        config["custody"]["settings"]["kms_endpoints"] = endpoints
        host.configure(**config)
        host.token(wrap(aws))
        asked = host.ask()
        assert asked.key() == CANARY
        assert "trying again" not in asked.ended(0)


@pytest.mark.parametrize(
    "context",
    [
        replace(CONTEXT, host="kafka2.example.test"),
        replace(CONTEXT, volume="data1"),
        replace(CONTEXT, cluster="other"),
        replace(CONTEXT, purpose="recovery"),
    ],
    ids=["host", "volume", "cluster", "purpose"],
)
def test_key_wrapped_for_another_host_volume_or_cluster_is_not_unwrapped(
    host: Host, aws: FakeAws, context: KeyContext
) -> None:
    host.token(wrap(aws, context=context))
    asked = host.ask()
    assert f"the ciphertext does not belong to the {CONTEXT}" in gives_nothing(asked)


def test_key_under_an_undeclared_kms_key_is_refused_without_calling_kms(
    host: Host, aws: FakeAws
) -> None:
    host.token(wrap(aws, arn=OTHER_KEY))
    assert f"which is not custody_kms_key ({KEY})" in gives_nothing(host.ask())
    assert not [call for call in aws.calls if call.operation == "Decrypt"]


def test_key_under_a_listed_old_kms_key_is_unwrapped(host: Host, aws: FakeAws) -> None:
    host.asks(aws, custody_kms_old_keys=[OTHER_KEY])
    host.token(wrap(aws, arn=OTHER_KEY))
    asked = host.ask()
    assert asked.key() == CANARY
    asked.ended(0)
    assert aws.calls[-1].key_id == OTHER_KEY


def test_token_that_misstates_its_kms_key_is_refused(host: Host, aws: FakeAws) -> None:
    """The request names the KMS key, as the one in the ciphertext might be an attacker's."""
    host.token(replace(wrap(aws, arn=OTHER_KEY), key_id=KEY))
    assert "it was wrapped under another KMS key" in gives_nothing(host.ask())


def test_unwrapped_key_of_invalid_length_is_not_delivered(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws, key=b"short"))
    assert "has 5 bytes; a key must have 16 to 512" in gives_nothing(host.ask())


def test_token_with_the_highest_epoch_is_used(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws, key=os.urandom(KEY_BYTES)), epoch=1)
    host.token(wrap(aws), epoch=2)
    asked = host.ask()
    assert asked.key() == CANARY
    asked.ended(0)


def test_token_without_a_keyslot_is_skipped(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws), epoch=1)
    host.token(wrap(aws, key=os.urandom(KEY_BYTES)), epoch=2, keyslot=None)
    asked = host.ask()
    assert asked.key() == CANARY
    asked.ended(0)


def test_unlock_fails_for_a_volume_without_a_luks_token(host: Host) -> None:
    asked = host.ask()
    assert asked.key() == b""
    assert "has no wrapped key in its LUKS2 tokens: use `strongbox run unlock`" in asked.ended(1)


def test_unlock_waits_for_the_disk_to_appear(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    away = host.disk.rename(host.folder / "away")
    asked = host.ask()
    assert f"{host.disk} does not exist" in read_log_line(asked)
    away.rename(host.disk)
    assert asked.key() == CANARY
    asked.ended(0)


@pytest.mark.parametrize(
    ("peer", "message"),
    [
        ("", "names no volume"),
        ("\0abc/cryptsetup/strongbox-data1", "has no volume of that name"),
        ("\0abc/cryptsetup/../strongbox-main", "names no volume"),
        ("\0abc/cryptenroll/strongbox-main", "names no volume"),
        ("\0cryptsetup/strongbox-main", "names no volume"),
        ("\0abc/cryptsetup/strongbox-main\n", "names no volume"),
    ],
)
def test_peer_that_names_no_known_volume_gets_no_key(
    host: Host, aws: FakeAws, peer: str, message: str
) -> None:
    host.token(wrap(aws))
    before = len(aws.calls)
    # Abstract socket addresses are machine-wide, and two test runs may be active.
    asked = host.ask(peer.replace("abc", os.urandom(8).hex()))
    assert asked.key() == b""
    assert message in asked.ended(1)
    assert len(aws.calls) == before


def test_program_refuses_to_run_outside_systemd(host: Host) -> None:
    result = subprocess.run(
        [sys.executable, "-IS", str(PROGRAM), "--config", str(host.config)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 1
    assert "only systemd can start this program" in result.stderr


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        ({"volumes": None}, "is damaged: run `strongbox run site`"),
        ({"volumes": {"strongbox-main": UUID}}, "is damaged: run `strongbox run site`"),
        ({"retry_max_s": "soon"}, "is damaged: run `strongbox run site`"),
    ],
)
def test_damaged_unlock_config_is_refused_and_no_key_is_delivered(
    host: Host, changed: dict[str, Any], message: str
) -> None:
    host.configure(**changed)
    asked = host.ask()
    assert asked.key() == b""
    assert message in asked.ended(1)


def test_a_configuration_that_others_could_read_is_refused(host: Host) -> None:
    host.config.chmod(0o640)
    asked = host.ask()
    assert asked.key() == b""
    assert "has the wrong owner or is accessible to others" in asked.ended(1)


def test_a_missing_configuration_is_refused(host: Host) -> None:
    host.config.unlink()
    asked = host.ask()
    assert asked.key() == b""
    assert "No such file or directory: run `strongbox run site`" in asked.ended(1)


def test_program_exits_when_the_client_disconnects(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    host.configure(retry_first_s=3600, retry_max_s=3600)
    aws.kms = "denied"
    asked = host.ask()
    aws.wait_for(lambda calls: any(call.operation == "Decrypt" for call in calls))
    asked.client.close()
    assert "no longer waits for the key" in asked.ended(0)


def test_program_exits_on_sigterm_while_retrying(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    host.configure(retry_first_s=3600, retry_max_s=3600)
    aws.kms = "denied"
    asked = host.ask()
    aws.wait_for(lambda calls: any(call.operation == "Decrypt" for call in calls))
    asked.process.terminate()
    assert asked.key() == b""
    asked.ended(-signal.SIGTERM)


def test_silent_kms_times_out_as_unavailable(aws: FakeAws, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(https, "_STEP_S", 0.2)
    wrapped = wrap(aws)
    aws.next("silent")
    custody = kms_unwrap_on_host.HostKmsCustody([KEY], {KEY: [aws.kms_url]}, aws.imds_url)
    with pytest.raises(CustodyAway, match="KMS does not answer"):
        custody.unwrap(wrapped, CONTEXT)


@pytest.mark.parametrize("trusted", [True, False])
def test_kms_certificate_must_be_trusted(
    host: Host, trusted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    with FakeAws(tls=True) as aws:
        ca = host.folder / "ca.pem"
        ca.write_bytes(aws.ca_pem)
        host.asks(aws)
        host.token(wrap(aws, ca=str(ca)))
        if trusted:
            monkeypatch.setenv("SSL_CERT_FILE", str(ca))
            asked = host.ask()
            assert asked.key() == CANARY
            asked.ended(0)
        else:
            monkeypatch.delenv("SSL_CERT_FILE")
            line = gives_nothing(host.ask())
            assert "the certificate of KMS at " in line and "is not trusted" in line


@pytest.mark.parametrize("endpoint", ["", "https://kms.example.test"])
def test_config_of_an_earlier_release_is_loaded(host: Host, endpoint: str) -> None:
    config = json.loads(host.config.read_text())
    del config["custody"]
    host.config.write_text(json.dumps(config | {"kms_keys": [KEY], "kms_endpoint": endpoint}))
    custody = unlock_key_server.load_config(str(host.config)).custody
    asked = importlib.import_module(custody["module"]).at_boot(custody["settings"], "")
    assert asked._endpoints == {KEY: [endpoint or f"https://kms.{REGION}.amazonaws.com"]}


def test_endpoint_in_an_old_config_applies_only_to_the_first_keys_region() -> None:
    others = ["arn:aws-cn:kms:cn-north-1:1:key/a", "arn:aws:kms:eu-west-3:1:key/b"]
    settings = {"kms_keys": [KEY, *others], "kms_endpoint": "https://kms.example.test"}
    assert [*kms_unwrap_on_host.at_boot(settings, "")._endpoints.values()] == [
        ["https://kms.example.test"],
        ["https://kms.cn-north-1.amazonaws.com.cn"],
        ["https://kms.eu-west-3.amazonaws.com"],
    ]


def test_insecure_or_damaged_custody_settings_are_reported(host: Host, aws: FakeAws) -> None:
    host.token(wrap(aws))
    custody = json.loads(host.config.read_text())["custody"]
    for settings, expected_line in (
        (
            {"kms_keys": [KEY], "kms_endpoint": "http://kms.example.test"},
            "would be sent unencrypted",
        ),
        ({}, "is damaged: run `strongbox run site`"),
    ):
        host.configure(custody=custody | {"settings": settings})
        asked = host.ask()
        assert expected_line in read_log_line(asked)
        asked.process.terminate()
        asked.process.wait()


def test_ipv6_url_without_a_port_uses_the_default_port(monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def connect(address: tuple[str, int], *_: object) -> None:
        asked.append(address)
        raise ConnectionRefusedError

    monkeypatch.setattr(socket, "create_connection", connect)
    with pytest.raises(CustodyAway):
        https.send_http_request("it", "", "GET", "http://[fd00:ec2::254]/latest", {})
    assert asked == [("fd00:ec2::254", 80)]


# Signatures


_SAFE = st.text("".join(map(chr, range(33, 127))), min_size=1, max_size=60)


@examples(40)
@given(
    access=st.text("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", min_size=16, max_size=20),
    secret=_SAFE,
    token=st.one_of(st.just(""), _SAFE),
    body=st.binary(max_size=300),
    more=st.dictionaries(
        st.text("abyz-", min_size=1, max_size=16).map("x-amz-m{}m".format),
        st.text(" abcXYZ0/.=", max_size=20),
        max_size=3,
    ),
    now=st.datetimes(datetime.datetime(2015, 1, 1), datetime.datetime(2100, 1, 1)),
    url=st.sampled_from(["https://kms.eu-central-1.amazonaws.com", "http://127.0.0.1:8200", "https://[::1]:8443/"]),
)  # fmt: skip
def test_sigv4_signatures_match_botocore(
    access: str, secret: str, token: str, body: bytes, more: dict[str, str], now: Any, url: str
) -> None:
    headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": "TrentService.Decrypt"}
    headers |= more
    ours = kms_unwrap_on_host.sign_kms_request(
        kms_unwrap_on_host.AwsCredentials(access, secret, token),
        REGION, url, headers, body, now.replace(tzinfo=datetime.UTC),
    )  # fmt: skip
    request = AWSRequest("POST", url, dict(headers), body)
    signer = SigV4Auth(BotoCredentials(access, secret, token or None), "kms", REGION)
    request.context["timestamp"] = now.strftime("%Y%m%dT%H%M%SZ")
    signer._modify_request_before_signing(request)
    canonical = signer.canonical_request(request)
    signature = signer.signature(signer.string_to_sign(request, canonical), request)
    signer._inject_signature_to_request(request, signature)
    assert ours["authorization"] == request.headers["Authorization"]
