"""The forms of a certificate's serial number."""

import re

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.revoke.serial_numbers import parse_serial

SERIAL = "c4a1770e9b3d42f08a65d1e20b7f93ac"
DECIMAL, BYTES = int(SERIAL, 16), bytes.fromhex(SERIAL)


@pytest.mark.parametrize(
    "text",
    [
        f"serial={SERIAL.upper()}",
        f"Serial Number:\n    00:{BYTES.hex(':')}",
        f"Serial number: {SERIAL}",
        f"SerialNumber: [    {BYTES.hex(' ', 4)}]",
        f"Serial Number: {DECIMAL} (0x{SERIAL})",
        f"Serial Number (hex): 00{SERIAL}",
        f'Serial Number: "{SERIAL}"',
        f"serial_number    {BYTES.hex(':')}",
        f'"serial_number": "{BYTES.hex(":")}",',
        BYTES.hex("-"),
        f"\u200e00 {BYTES.hex(' ')}",
        f"?{BYTES.hex(' ')}\r\n",
        f"0X{SERIAL}",
    ],
)
def test_form_that_shows_its_base_needs_no_known_certificate(text):
    assert parse_serial(text).choose((), unrecorded=True) == SERIAL


@pytest.mark.parametrize("text", ["serial=1000", "10:00", "10 00", "001000", "4096 (0x1000)"])
def test_digits_in_a_hexadecimal_form_are_not_read_as_decimal(text):
    assert parse_serial(text).choose({"3e8"}, unrecorded=False) == "1000"


@pytest.mark.parametrize(
    ("text", "known", "unrecorded"),
    [
        (str(DECIMAL), SERIAL, False),
        (f'"serial_number": "{DECIMAL}"', SERIAL, True),
        ("4096", "1000", False),
        ("Serial number: 1000", "1000", False),
    ],
)
def test_digits_alone_select_the_known_certificate(text, known, unrecorded):
    assert parse_serial(text).choose({known, "ab"}, unrecorded) == known


@pytest.mark.parametrize(
    ("known", "unrecorded"), [((), False), ((), True), (("10", "16"), False), (("10",), True)]
)
def test_undecided_digits_are_refused_with_both_forms(known, unrecorded):
    with pytest.raises(OperatorError, match="may be decimal or hexadecimal") as refused:
        parse_serial("16").choose(known, unrecorded)
    forms = re.findall(r"`--serial (\w+)", str(refused.value))
    assert [parse_serial(it).choose(known, unrecorded) for it in forms] == ["10", "16"]


@pytest.mark.parametrize("text", ["", "xyz", "-12", "2613...8412", "4096 (0x1001)", "serial="])
def test_other_text_is_refused(text):
    with pytest.raises(OperatorError, match="is not a hexadecimal serial number"):
        parse_serial(text)
