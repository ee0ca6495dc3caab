import pytest

from strongbox.operator_io.secret_source import SecretError
from strongbox.roles.connectors.settings import ConnectorSecretSource


@pytest.mark.parametrize("as_file", [False, True])
@pytest.mark.parametrize("encoding", ["utf-32-le", "utf-32-be"])
def test_secret_in_utf_32_is_refused_and_never_becomes_another(tmp_path, encoding, as_file):
    file = tmp_path / "secret"
    file.touch(0o600)
    file.write_text("\ufeffa password\n", encoding)
    with pytest.raises(SecretError, match=r"UTF-32.*save it again as UTF-8|not UTF-8 text"):
        ConnectorSecretSource(file=str(file), as_file=as_file).read("secret")
