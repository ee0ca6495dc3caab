"""Builds the probe that reports the state of a host's declared volumes."""

from __future__ import annotations

from strongbox.engine.fact_cache import Question, question
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.disk import Looked
from strongbox.roles.volumes.host.status import volumes


def volumes_question(of: VolumesHost) -> Question[Looked]:
    """Return the probe for each volume's device, its content and use, its open mapping and its
    mount point.
    """
    targets = [(item.name, item.settings.device, item.mapping, item.mount) for item in of.wanted]
    return question(volumes, targets, blank=Looked({}, blind=True))
