"""Builds the probes for the state of a KRaft controller and of the quorum."""

from __future__ import annotations

from strongbox.engine.fact_cache import Question, question
from strongbox.protocol.kafka_api import SeenQuorum
from strongbox.roles.controller.files import ControllerHost
from strongbox.roles.controller.host.controller import SeenController as SeenController
from strongbox.roles.controller.host.controller import active_quorum, controller
from strongbox.services.kafka_node import Quorum


def controller_question(node: ControllerHost) -> Question[SeenController]:
    """Return the probe for a controller's unit state, files on disk and quorum status."""
    return question(
        controller,
        node.layout.service,
        [*node.store_files],
        node.properties,
        node.layout.data,
        node.quorum.question,
        blank=SeenController(askable=False),
    )


def quorum_question(controllers: Quorum) -> Question[SeenQuorum | None]:
    """Return the probe for the active controller's view of the quorum; None if none answers.

    :param controllers: the addresses and credentials with which the probed host reaches them.
    """
    return question(active_quorum, controllers.question, blank=None)
