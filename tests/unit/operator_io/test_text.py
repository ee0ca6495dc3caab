import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.operator_io.text import decode_text, strip_invisible

LINES = st.lists(st.text(st.characters(categories=["L", "N", "P", "Zs"]), max_size=8), max_size=5)


@given(
    LINES,
    st.sampled_from(["utf-8", "utf-8-sig", "utf-16"]),
    st.sampled_from(["\n", "\r\n", "\r"]),
)
def test_text_is_decoded_from_any_supported_encoding_and_line_ending(lines, encoding, end):
    assert decode_text(end.join(lines).encode(encoding)) == "\n".join(lines)


def test_byte_order_marks_of_concatenated_files_are_removed():
    assert decode_text("one\n".encode("utf-8-sig") + "two\n".encode("utf-8-sig")) == "one\ntwo\n"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("zürich".encode("cp1252"), "not UTF-8"),
        ("zurich".encode("utf-16-le"), "UTF-16"),
        ("zurich".encode("utf-32"), "UTF-32"),
        (b"\0", "not text"),
    ],
)
def test_unsupported_encoding_is_refused_with_the_fix(data, message):
    with pytest.raises(ValueError, match=f"{message}.*save it again"):
        decode_text(data)


@given(st.text("\ufeff\u200b\xa0 \t\n"), st.text("\ufeff\u200b\xa0 \t\n"))
def test_invisible_characters_are_stripped_only_at_the_ends(before, after):
    assert strip_invisible(f"{before}six words\xa0here{after}") == "six words\xa0here"
