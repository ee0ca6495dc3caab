"""boto3 sessions that know only what is simulated, as the tests create hundreds of clients."""

import json
import os
import re
from copy import copy
from functools import cache

import boto3
import botocore.session
from botocore import xform_name
from botocore.config import Config
from botocore.handlers import BUILTIN_HANDLERS, disable_signing
from botocore.hooks import HierarchicalEmitter
from botocore.loaders import Loader
from botocore.utils import parse_timestamp

from tests.support.aws.simulated.ec2 import Ec2
from tests.support.aws.simulated.kms import Kms

_SERVICES = {"ec2": Ec2, "kms": Kms}


class _ModelLoader(Loader):
    """Leaves out the operations that are not simulated, and their data types."""

    def load_service_model(self, service_name, type_name, api_version=None):
        if type_name == "service-2" and service_name in _SERVICES:
            return _load_simulated_part(service_name)
        return super().load_service_model(service_name, type_name, api_version)


@cache
def _load_simulated_part(service):
    model = Loader.load_service_model(_LOADER, service, "service-2")
    operations = {
        name: operation
        for name, operation in model["operations"].items()
        if hasattr(_SERVICES[service], xform_name(name))
    }
    shapes, added = {}, operations
    while names := {*re.findall(r'"shape": "(\w+)"', json.dumps(added))} - shapes.keys():
        added = {name: model["shapes"][name] for name in names}
        shapes |= added
    return model | {"operations": operations, "shapes": shapes}


_LOADER = _ModelLoader()
_parse_timestamp = cache(parse_timestamp)


@cache
def _get_event_handlers():
    """Return botocore's own event handlers, without those for other services or documentation."""
    handlers = HierarchicalEmitter()
    core = botocore.session.Session(event_hooks=handlers)
    for event, handler, *_ in BUILTIN_HANDLERS:
        if not re.fullmatch(r"[\w-]+(\.(ec2|kms|sts|\*)(\..*)?)?", event) or "docs." in event:
            core.unregister(event, handler)
    return handlers


def new_session(access_key, region):
    """Return a session that signs nothing, and reads none of this machine's AWS configuration."""
    handlers = copy(_get_event_handlers())
    core = botocore.session.Session(
        {"profile": (None, None, None, None)}, handlers, include_builtin_handlers=False
    )
    core.set_config_variable("config_file", os.devnull)
    core.set_config_variable("credentials_file", os.devnull)
    core.register_component("data_loader", _LOADER)
    core.register_component("event_emitter", handlers)  # these services have no former names
    core.set_default_client_config(Config(user_agent="tests"))  # or each request composes it twice
    parsers = core.get_component("response_parser_factory")
    parsers.set_parser_defaults(timestamp_parser=_parse_timestamp)
    core.register("choose-signer", disable_signing)
    return boto3.session.Session(access_key, "simulated", region_name=region, botocore_session=core)


@cache
def get_partition(region):
    return new_session("none", region).get_partition_for_region(region)
