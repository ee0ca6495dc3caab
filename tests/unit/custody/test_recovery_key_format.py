import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.custody import recovery_key_format
from strongbox.custody.recovery_key_format import RecoveryKeyError
from tests.support.execution.thorough import examples

ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
keys = st.binary(min_size=32, max_size=32)


def test_checksum_is_crc_24_of_openpgp():
    # The check value of the CRC catalogue for CRC-24/OPENPGP.
    assert recovery_key_format._crc24(b"123456789").hex() == "21cf02"


@examples(200)
@given(data=keys)
def test_recovery_key_survives_a_format_and_parse_round_trip(data):
    key = recovery_key_format.encode_recovery_key(data)
    assert re.fullmatch(r"([A-Z2-7]{4}-){13}[A-Z2-7]{4}", key.reveal())
    assert recovery_key_format.parse_recovery_key(key.reveal()) == key
    assert key.passphrase == key.reveal().encode()


@examples(100)
@given(data=keys, gap=st.sampled_from(["", " ", "  ", "\n", "-", " - "]), upper=st.booleans())
def test_parsing_ignores_case_and_whitespace(data, gap, upper):
    key = recovery_key_format.encode_recovery_key(data)
    typed = key.reveal().replace("-", gap)
    assert recovery_key_format.parse_recovery_key(f" {typed if upper else typed.lower()}\n") == key


@examples(200)
@given(data=keys, position=st.integers(0, 55), other=st.sampled_from(ALPHABET + "018é"))
def test_any_single_character_typo_is_detected(data, position, other):
    text = recovery_key_format.encode_recovery_key(data).reveal().replace("-", "")
    typed = text[:position] + other + text[position + 1 :]
    if typed == text:
        return
    with pytest.raises(RecoveryKeyError) as error:
        recovery_key_format.parse_recovery_key(typed)
    assert typed not in str(error.value)
    assert text[:8] not in str(error.value)


@examples(100)
@given(data=keys, position=st.integers(0, 54))
def test_any_swap_of_adjacent_characters_is_detected(data, position):
    text = recovery_key_format.encode_recovery_key(data).reveal().replace("-", "")
    typed = text[:position] + text[position + 1] + text[position] + text[position + 2 :]
    if typed != text:
        with pytest.raises(RecoveryKeyError, match="checksum"):
            recovery_key_format.parse_recovery_key(typed)


@pytest.mark.parametrize("change", [lambda text: text[1:], lambda text: text + "A"])
def test_missing_or_extra_character_is_refused(change):
    text = recovery_key_format.generate_recovery_key().reveal()
    with pytest.raises(RecoveryKeyError, match="has 56 letters and digits"):
        recovery_key_format.parse_recovery_key(change(text))


def test_key_material_of_the_wrong_length_is_refused():
    with pytest.raises(RecoveryKeyError, match="32 bytes"):
        recovery_key_format.encode_recovery_key(b"short")


def test_generated_keys_are_random_and_hidden_in_str_and_repr():
    first, second = (
        recovery_key_format.generate_recovery_key(),
        recovery_key_format.generate_recovery_key(),
    )
    assert first != second
    assert first.reveal() not in f"{first} {first!r} {[first]}"
