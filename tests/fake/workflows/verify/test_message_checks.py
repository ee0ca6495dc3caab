"""A verification ticks end-to-end encryption only once all stored records are known."""

import json

from strongbox.roles.messages import recipient_history
from strongbox.roles.messages.host.key_survey import KeySpan, PartitionKeys
from strongbox.roles.messages.host.plaintext_search import OffsetRange, SearchResult, TopicSurvey
from strongbox.roles.messages.host.refusal_probe import BrokerRefusals
from tests.support.hosts.call_replies import answer, problem
from tests.support.recorded import access
from tests.support.roles.messages.readers import Readers, recipient
from tests.support.roles.messages.settings import AGE, ORDERS


def test_next_verification_continues_where_the_last_one_stopped(inventory, pyinfra, tmp_path):
    inventory.everywhere(
        evidence_dir=str(tmp_path / "evidence"),
        messages_topics={"orders": ORDERS | {"readers": []}},
        messages_age_recipients={"one": {"billing": AGE}},
    )
    access.answer(inventory)
    survey = TopicSurvey([BrokerRefusals({}, "")] * 3, [OffsetRange("orders", "a", 0, 0, 9)], "")
    access.set_replies(inventory, ".survey_topics", kafka1=answer(survey))

    def verify(reply):
        access.set_replies(inventory, ".search_plaintext", kafka1=reply)
        report = json.loads(pyinfra(inventory, "deploys/verify.py", "--json").stdout)
        outcomes = {claim["id"]: claim["outcome"] for claim in report["claims"]}
        (requirement,) = (it for it in report["requirements"] if it["code"] == "PCI 3.5.1.2")
        assert {"messages.refused", "messages.stored"} <= {*requirement["claims"]}
        assert outcomes["messages.refused"] == "holds"
        assert report["inventory"]["data"][0]["access"]["key holders"] == ["billing"]
        return outcomes["messages.stored"]

    assert verify(answer([[SearchResult(5, False, "")], []])) == "could not tell"
    assert verify(answer([[SearchResult(9, False, "")], []])) == "holds"
    assert verify(problem("nothing is left to read")) == "holds"


def test_former_reader_is_a_finding_and_the_survey_of_keys_is_handed_on(
    inventory, pyinfra, tmp_path
):
    folder = Readers(tmp_path / "trust/fake")
    old = folder.issue("billing audit", "b a")

    def verify(recipients, reply):
        inventory.everywhere(
            evidence_dir=str(tmp_path / "evidence"),
            tls_trust_dir=str(tmp_path / "trust"),
            messages_topics={"orders": ORDERS | {"readers": ["billing"]}},
            messages_age_recipients={"one": [*map(recipient, recipients)]},
            messages_age_identity_file="/etc/reader.age",
        )
        access.answer(inventory)
        access.set_replies(inventory, ".survey_keys", kafka1=reply)
        report = json.loads(pyinfra(inventory, "deploys/verify.py", "--json").stdout)
        (check,) = (it for it in report["claims"] if it["id"] == "messages.recipients")
        return check["outcome"], report["inventory"]["data"][0]["access"]

    keys = [PartitionKeys(OffsetRange("orders", "a", 0, 9, 9), [KeySpan(old, 0, 8, True)])]
    outcome, who = verify("ba", answer(keys))
    assert outcome == "finding"
    assert who["no longer a reader"] == ["audit (can still decrypt new records)"]
    outcome, who = verify("b", answer(keys))
    assert outcome == "holds"
    assert who["former key holders"] == ["audit (can decrypt records stored in orders)"]
    recipient_history.locate_history(folder.anchor).unlink()
    _, who = verify("b", problem("no leader"))
    assert old[-16:] in who["possibly also"][0] and "no leader" in who["not read completely"][0]
