"""A self-signed root without basic constraints is told what it lacks."""

import datetime
import subprocess

import pytest

from strongbox.pki import external_ca


@pytest.mark.parametrize("extensions", ["", "subjectKeyIdentifier=hash"], ids=["v1", "keytool"])
def test_root_is_refused_until_it_is_reissued_as_advised(tmp_path, extensions):
    file = tmp_path / "external/trusted.pem"
    file.parent.mkdir()

    def openssl(command, extensions=""):
        (tmp_path / "extensions").write_text(extensions)
        words = ["openssl", *command.split(), *(["-extfile", "extensions"] if extensions else [])]
        subprocess.run(words, cwd=tmp_path, capture_output=True, check=True)

    readers = (
        lambda: external_ca.read_external_roots(tmp_path, datetime.datetime.now(datetime.UTC)),
        lambda: external_ca.read_external_client_cas(str(file)),
    )
    openssl("req -newkey ed25519 -nodes -keyout key -subj /CN=Root -out csr")
    openssl("x509 -req -in csr -signkey key -out external/trusted.pem", extensions)
    for read in readers:
        with pytest.raises(
            external_ca.ExternalCaError, match="lacks the basic constraint"
        ) as error:
            read()
    advised = [word for word in str(error.value).split() if "=critical" in word]
    file.rename(tmp_path / "old")
    openssl("x509 -in old -signkey key -out external/trusted.pem", "\n".join(advised))
    assert all(read() for read in readers)
