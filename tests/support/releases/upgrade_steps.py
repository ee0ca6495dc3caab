"""The edits by hand that the folder of an earlier release needs: see docs/upgrade-strongbox.md."""

import re
import shutil

from strongbox.engine.removed_settings import REMOVED_SWITCHES, RENAMED_SETTINGS


def edit_folder(folder):
    """Take the steps that come before `strongbox new .`."""
    (folder / "config.py").unlink()
    shutil.rmtree(folder / "deploys", ignore_errors=True)
    for file in (*folder.glob("*.py"), *folder.glob("[gi]*/*.py")):
        text = file.read_text()
        for former, successor in RENAMED_SETTINGS.items():
            text = re.sub(rf"\b{former}\b", successor, text)
        text = re.sub(rf"""(?m)^ *"?({"|".join(REMOVED_SWITCHES)})("?:| =) .*\n""", "", text)
        text = re.sub(r'(?m)^(access_complete = .*)"acls",? ?', r"\1", text)
        file.write_text(text)
