"""The checks' queries to a broker."""

from types import SimpleNamespace
from unittest.mock import Mock

from pyinfra.context import ctx_state

from strongbox.engine.call_format import HostCallError
from strongbox.roles.messages import checks
from tests.support.roles.messages.readers import Readers


def test_failed_survey_of_keys_is_not_repeated_for_the_table(tmp_path, monkeypatch):
    folder = Readers(tmp_path)
    folder.issue("billing", "b")
    query = Mock(side_effect=HostCallError("it timed out"))
    monkeypatch.setattr(checks, "get_cached_or_query", query)
    monkeypatch.setattr(checks, "make_key_probe", Mock())
    declared = checks.CheckInput(
        "kafka1", folder.settings, "", (), None, lambda _: [], lambda: folder.known
    )
    with ctx_state.use(SimpleNamespace()):
        checks.check_recipients.judge(declared)
        assert checks.survey_keys(declared, folder.known).problem == "it timed out"
    assert query.call_count == 1
