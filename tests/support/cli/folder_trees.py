"""Reads a folder into memory, and writes it back."""

import os
import stat


def read_tree(folder, prefix=""):
    """Return the mode and the content of all that is below a folder, by name, parents first."""
    tree = {}
    for entry in [*os.scandir(folder)]:
        name, mode = prefix + entry.name, entry.stat(follow_symlinks=False).st_mode
        if stat.S_ISREG(mode):
            with open(entry, "rb", buffering=0) as file:  # noqa: PTH123
                tree[name] = mode, file.read()
        else:
            tree[name] = mode, None
        if stat.S_ISDIR(mode):
            tree |= read_tree(entry, f"{name}/")
    return tree


def write_tree(folder, tree):
    """Create the files and folders that `read_tree` has returned."""
    for name, (mode, content) in tree.items():
        path = folder / name
        if stat.S_ISDIR(mode):
            path.mkdir()
        else:
            path.write_bytes(content)
        path.chmod(stat.S_IMODE(mode))


def restore_tree(folder, tree):
    """Make a folder equal to what `read_tree` has returned, by replacing only what differs."""
    present = read_tree(folder)
    for name, (mode, content) in reversed(present.items()):
        if (mode, content) != tree.get(name):
            (os.rmdir if stat.S_ISDIR(mode) else os.unlink)(folder / name)
    write_tree(folder, {name: it for name, it in tree.items() if it != present.get(name)})
