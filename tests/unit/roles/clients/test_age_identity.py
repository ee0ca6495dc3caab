"""A reader's check.py compares its age identity with the recipients of its topics."""

import ast
import os
import re
import sys
from functools import partial

import pytest
from strongbox_messages.custody import age

from strongbox.roles.clients.standalone.check_connection import run_and_print_check
from strongbox.roles.clients.standalone.check_key_exchange import check_client_hybrid_support
from tests.support.roles.clients.check_connection import check
from tests.support.roles.messages.bundles import site

__all__ = ["site"]


def test_check_py_reports_whether_the_age_identity_opens_the_topics(site, monkeypatch):
    site.client("payments")
    site.client("billing")
    bundle, identity = site.folder / "clients/billing", site.folder / "reader.age"
    ast.parse((bundle / "check.py").read_text(), feature_version=(3, 8))
    # The brokers' names do not matter here, and must not be looked up.
    client = bundle / "client.properties"
    client.write_text(
        re.sub(r"(?m)^(bootstrap.servers=).*", r"\g<1>127.0.0.1:1", client.read_text())
    )
    assert "bootstrap.servers=127.0.0.1:1" in client.read_text()

    def result():
        _, output = check(bundle)
        assert not re.search(r"AGE-SECRET-KEY-1\w", output)
        return re.search(r"(?m)^.*messages.properties.*$", output)[0]

    right, opens = identity.read_text(), "is among this bundle's recipients of age:orders"
    assert result().startswith("ok") and result().endswith(opens)
    age.create_identity(site.folder / "other.age")
    other = (site.folder / "other.age").read_text()
    identity.write_text(other)
    assert re.match("FAIL.*cannot decrypt records of the key age:orders", result())
    identity.write_text((other + right).replace("\n", "\r\n"), "utf-8-sig")
    assert result().endswith(opens)
    identity.write_text(right, "utf-16")  # which the libraries refuse
    assert re.match("FAIL.*is not a valid age identity", result())
    mixed_case = right.replace("AGE-SECRET-KEY", "Age-Secret-Key")
    for damaged in ("", right[:-2] + "QP"[right[-2] == "Q"], "age1" + "q" * 58, mixed_case):
        identity.write_text(damaged)
        assert re.match("FAIL.*is not a valid age identity", result())

    identity.write_text(right)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", os.devnull)  # no openssl
        assert result().endswith(opens)
        patch.setitem(sys.modules, "cryptography.hazmat.primitives.asymmetric.x25519", None)
        assert re.match("note  .*NOT compared: install openssl", result())
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives.asymmetric.x25519", None)
    assert result().endswith(opens)
    settings = bundle / "messages.properties"
    issued = settings.read_text()
    settings.write_text(re.sub("(?m)^strongbox.age.identity.file.*", "", issued))
    assert re.match("note  .*NOT compared: set strongbox.age.identity.file", result())
    settings.write_text(re.sub("(?m)^#.*", "", issued))
    assert re.match("note  .*NOT compared, as the file names no recipients", result())


def test_check_py_notes_a_topic_that_is_not_encrypted(site):
    site.client("payments")
    bundle = site.folder / "clients/payments"
    client, settings = bundle / "client.properties", bundle / "messages.properties"
    client.write_text(
        re.sub(r"(?m)^(bootstrap.servers=).*", r"\g<1>127.0.0.1:1", client.read_text())
    )
    settings.write_text(
        f"{settings.read_text()}strongbox.keys.shop-* = age:orders\n"
        "strongbox.keys.shop-open* = none\nstrongbox.renamed.dc1.orders = orders\n"
    )
    for topic in ("orders", "shop-carts", "dc1.orders", "order", "shop-open-1"):
        _, output = check(bundle, "--topic", topic)
        is_noted = f"note  topic {topic} is not one that messages.properties encrypts" in output
        assert is_noted == (topic in ("order", "shop-open-1"))
        assert re.findall(r"(?m)^FAIL  (\S+):", output) == ["127.0.0.1:1"]


def test_key_exchange_that_was_not_tested_is_not_printed_as_ok(monkeypatch, capsys):
    monkeypatch.setenv("PATH", os.devnull)  # no keytool
    for is_java in (True, False):
        assert run_and_print_check("key exchange", partial(check_client_hybrid_support, is_java))
        assert re.match("note  key exchange: .*not tested", capsys.readouterr().out)
