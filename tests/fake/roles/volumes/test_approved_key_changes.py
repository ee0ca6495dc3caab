"""The option that names a volume approves its key changes, and a rotation needs no approval."""

import pytest

from strongbox.engine.call_format import NEW_HOST
from tests.support.recorded.destructive import DestructiveSite
from tests.support.recorded.unapproved import READING_SCRIPTS, select_changing


@pytest.mark.parametrize(
    "kind", ["removed_keyslot", "erased_volume", "discarded_volume_key", "replaced_header"]
)
def test_key_change_needs_no_token(kind, inventory, pyinfra, tmp_path, request):
    site = DestructiveSite(inventory, tmp_path / "folder", request)
    words = getattr(site, kind)()
    site.reply({"python3 -I": [NEW_HOST]} | READING_SCRIPTS)
    result = pyinfra(inventory, *words, "-y", cwd=site.folder, variables=site.variables)
    output = result.stdout + result.stderr
    assert "To approve them" not in output and "Traceback" not in output, output
    assert any("read_" in it for it in select_changing(site.list_commands())), output
