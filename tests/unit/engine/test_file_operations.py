"""The comments of strongbox's templates, which a diff does not mask."""

from strongbox.engine import file_operations


def test_binary_file_among_the_templates_is_harmless(tmp_path, monkeypatch):
    (folder := tmp_path / "role/templates").mkdir(parents=True)
    (folder / ".DS_Store").write_bytes(b"\x00\xff")
    (folder / "a.j2").write_text("# the password is elsewhere\npassword=a\n")
    monkeypatch.setattr(file_operations, "__file__", str(tmp_path / "engine/file_operations.py"))
    assert file_operations._read_template_comments.__wrapped__() == {"# the password is elsewhere"}
