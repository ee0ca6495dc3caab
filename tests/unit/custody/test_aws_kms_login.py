"""Profiles from `aws login` work with the packages that strongbox depends on."""

import hashlib
import json

from strongbox.custody import aws_kms
from strongbox.custody.aws_kms import AwsKmsCustody
from tests.support.aws.fake_kms import KEY, FakeAws
from tests.support.key_services.custody import CONTEXT

SESSION = "arn:aws:iam::111122223333:user/operator"


def test_a_key_is_wrapped_with_a_login_sessions_credentials(credentials, tmp_path, monkeypatch):
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.delenv(name)
    (tmp_path / "config").write_text(f"[default]\nlogin_session = {SESSION}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_LOGIN_CACHE_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(aws_kms, "get_kms_client", aws_kms.get_kms_client.__wrapped__)
    with FakeAws() as aws:
        session = aws.session()
        token = {
            "accessKeyId": session["AccessKeyId"],
            "secretAccessKey": session["SecretAccessKey"],
            "sessionToken": session["Token"],
            "expiresAt": session["Expiration"],
            "accountId": "111122223333",
        }
        cached = {"accessToken": token, "refreshToken": "r", "dpopKey": "k", "clientId": "c"}
        name = hashlib.sha256(SESSION.encode()).hexdigest()
        (tmp_path / f"{name}.json").write_text(json.dumps(cached))
        custody = AwsKmsCustody(KEY, aws.kms_url)
        key, wrapped = custody.new_key(CONTEXT)
        assert custody.unwrap(wrapped, CONTEXT) == key
