"""A real SoftHSM token in a folder of the test's."""

import subprocess

LIBRARY = "/usr/lib/softhsm/libsofthsm2.so"
PIN = "a-pin-for-tests"


def secret_file(path, text):
    path.touch(0o600)
    path.write_text(text)
    return str(path)


def new_token(folder, monkeypatch):
    """Return the value of tls_ca_key_service for a new token."""
    (folder / "tokens").mkdir()
    (folder / "softhsm2.conf").write_text(f"directories.tokendir = {folder}/tokens\n")
    monkeypatch.setenv("SOFTHSM2_CONF", str(folder / "softhsm2.conf"))
    words = ["--init-token", "--free", "--label", "kafka", "--pin", PIN, "--so-pin", "so-pin"]
    subprocess.run(["softhsm2-util", *words], check=True, capture_output=True)
    return {"pkcs11": LIBRARY, "token": "kafka", "pin_file": secret_file(folder / "pin", PIN)}
