"""Refuses, before any change, an archive whose change a replaced Kafka class would hide.

An archive that hosts download is compared only once they have it, when the classes are compiled.
"""

from __future__ import annotations

import tarfile
import zipfile
import zlib
from functools import cache

from strongbox.engine.current_host import host_error
from strongbox.engine.file_plan import PathKind
from strongbox.engine.path_queries import get_path_states
from strongbox.roles.redaction.host.class_digests import digest_classes
from strongbox.roles.redaction.operations import refuse_hidden_changes
from strongbox.system.jar_contents import open_jars, read_jars_in_tar
from strongbox.wiring.host_inputs import HostInputs


def refuse_changed_classes(here: HostInputs) -> None:
    """Raise OperationError if a class of the host's services would hide a change in Kafka."""
    for item in {it.redactor.directory: it for it in here.services}.values():
        archive, redactor = item.archive, item.redactor
        states = get_path_states([archive.libs_directory, redactor.directory])
        kinds = {path: state.kind for path, state in states.items()}
        if not redactor.originals or kinds.get(redactor.directory) is PathKind.DIRECTORY:
            continue
        if kinds.get(archive.libs_directory, PathKind.ABSENT) is not PathKind.ABSENT:
            refuse_hidden_changes(redactor, archive.libs_directory)
        elif not (archive.is_url or archive.is_absent):
            digests = _digest_local_classes(archive.source, *redactor.originals)
            if problem := redactor.describe_hidden_changes(digests):
                raise host_error(problem)


@cache
def _digest_local_classes(archive: str, *names: str) -> dict[str, str]:
    try:
        return digest_classes(open_jars(read_jars_in_tar(archive, "*/libs/*.jar")), names)
    except OSError, EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error:
        return {}  # the check of the archive's digest reports that, and the host compares again
