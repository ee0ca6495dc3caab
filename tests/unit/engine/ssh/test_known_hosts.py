"""Host keys are accepted or refused exactly as OpenSSH does it."""

import subprocess

import pytest
from paramiko import SSHException
from paramiko.hostkeys import HostKeyEntry

from strongbox.engine.ssh.known_hosts import load_known_hosts

A = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIzZ0voyysx1RdIbd8foGyT3ByMUCqTu6iXQCDGDPP5I"
B = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJXrySH7jpQDzINzBQH5SuzifeZ1cKz/6vlCE8tRu46+"
HOST = "kafka1.corp.test"


def shown(text):
    return HostKeyEntry.from_line(f"x {text}").key


def accepts(file, host, key):
    load_known_hosts.cache_clear()
    known = load_known_hosts((str(file),)).get(host)
    return known is not None and known.get("ssh-ed25519") == shown(key)


@pytest.mark.parametrize(
    "names",
    [
        HOST, HOST.upper(), "*.corp.test", "kafka?.corp.test", f"other,{HOST}", f"!{HOST},*.test",
        f"*.test,!{HOST}", "!other,*.test", "kafka1", "*", f"[{HOST}]:22", "[k]afka1.corp.test",
    ],
)  # fmt: skip
@pytest.mark.parametrize("layout", ["{} {}", "{}\t{}", "  {}  {}  a comment", "{} {}\r"])
def test_host_patterns_match_as_in_openssh(tmp_path, names, layout):
    file = tmp_path / "known_hosts"
    file.write_text(layout.format(names, A) + "\n")
    found = subprocess.run(
        ["ssh-keygen", "-F", HOST, "-f", file], capture_output=True, text=True, check=False
    )
    assert accepts(file, HOST, A) is (A in found.stdout.replace("\t", " "))


def test_hashed_host_names_are_matched(tmp_path):
    file = tmp_path / "known_hosts"
    file.write_text(f"{HOST} {A}\n[{HOST}]:2222 {B}\n")
    subprocess.run(["ssh-keygen", "-H", "-f", file], check=True, capture_output=True)
    assert HOST not in file.read_text()
    assert accepts(file, HOST, A)
    assert not accepts(file, HOST, B)
    assert accepts(file, f"[{HOST}]:2222", B)
    assert not accepts(file, "kafka2.corp.test", A)


def test_any_listed_key_of_a_host_is_accepted_despite_malformed_lines(tmp_path):
    file = tmp_path / "known_hosts"
    odd = f"nonsense\n{HOST} ssh-ed25519 AAAA\n|1|no {A}\n{HOST} ssh-ed25519 Q\n@new {HOST} {A}\n"
    file.write_text(f"{HOST} {A}\n{odd}{HOST} {B}\n")
    assert accepts(file, HOST, A)
    assert accepts(file, HOST, B)


def test_a_revoked_key_is_refused_with_its_line(tmp_path):
    file = tmp_path / "known_hosts"
    file.write_text(f"{HOST} {A}\n{HOST} {B}\n@revoked * {A}\n")
    with pytest.raises(SSHException, match="known_hosts:3 revokes the key"):
        accepts(file, HOST, A)
    assert accepts(file, HOST, B)


def test_cert_authority_line_hides_no_key_and_is_reported_if_it_is_the_only_entry(tmp_path):
    file = tmp_path / "known_hosts"
    file.write_text(f"@cert-authority *.corp.test {B}\n{HOST} {A}\n")
    assert accepts(file, HOST, A)
    assert not accepts(file, HOST, B)
    with pytest.raises(
        SSHException, match=r"known_hosts:1 has only a @cert-authority entry .* ssh-keyscan"
    ):
        accepts(file, "kafka2.corp.test", A)


def test_entry_without_a_port_matches_the_host_on_another_port(tmp_path):
    file = tmp_path / "known_hosts"
    file.write_text(f"{HOST} {A}\n")
    assert accepts(file, f"[{HOST}]:2222", A)


def test_a_file_that_cannot_be_read_is_refused(tmp_path):
    file = tmp_path / "known_hosts"
    assert not accepts(file, HOST, A)
    file.mkdir()
    with pytest.raises(SSHException, match="known_hosts: Is a directory"):
        accepts(file, HOST, A)
