"""Parses requests and serializes responses with moto, and calls moto's backends."""

import json
import os
import pickle
import re
from functools import cache, lru_cache
from unittest import mock
from urllib.parse import parse_qsl
from xml.sax.saxutils import escape

import boto3
import botocore.session
from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError
from botocore.handlers import disable_signing
from botocore.loaders import Loader
from botocore.utils import parse_timestamp
from moto.core.botocore_stubber import BotocoreStubber
from moto.core.parse import PROTOCOL_PARSERS
from moto.core.serialize import get_serializer_class
from moto.core.utils import get_service_model
from moto.ec2.models import ec2_backends
from moto.kms import models as kms_models
from moto.kms.models import kms_backends
from moto.kms.utils import generate_private_key
from werkzeug.datastructures import MultiDict

# Each of EC2's simulated operations has one of these words in its name.
_EC2_SUBJECTS = re.compile("Ebs|Instances$|Regions$|Snapshot|Tags$|Volume")
_shared_private_key = cache(generate_private_key)


def _generate_private_key(spec):
    """moto generates an RSA key even for a symmetric KMS key. That is slow, so these share one."""
    return (_shared_private_key if spec == "SYMMETRIC_DEFAULT" else generate_private_key)(spec)


kms_models.generate_private_key = _generate_private_key


class ApiError(Exception):
    """An error response."""

    def __init__(self, code, message="", status=400):
        super().__init__(code)
        self.code, self.message, self.status = code, message, status


class _ModelLoader(Loader):
    """Leaves out most of EC2's operations, as each new client would build 700 methods."""

    def load_service_model(self, service_name, type_name, api_version=None):
        model = super().load_service_model(service_name, type_name, api_version)
        if (service_name, type_name) != ("ec2", "service-2"):
            return model
        names = filter(_EC2_SUBJECTS.search, model["operations"])
        return model | {"operations": {name: model["operations"][name] for name in names}}


# Shared, because EC2's service model takes long to load.
_LOADER = _ModelLoader()
_parse_timestamp = cache(parse_timestamp)


def new_session(access_key, region, *, is_signing=True):
    """Return a boto3 session that reads none of this machine's AWS configuration files."""
    core = botocore.session.Session({"profile": (None, None, None, None)})
    core.set_config_variable("config_file", os.devnull)
    core.set_config_variable("credentials_file", os.devnull)
    core.register_component("data_loader", _LOADER)
    parsers = core.get_component("response_parser_factory")
    parsers.set_parser_defaults(timestamp_parser=_parse_timestamp)
    if not is_signing:
        core.register("choose-signer", disable_signing)
    return boto3.session.Session(access_key, "simulated", region_name=region, botocore_session=core)


@cache
def get_partition(region):
    return new_session("none", region).get_partition_for_region(region)


def parse_request(service, headers, body):
    """Return the operation's name and its parameters, as they were passed to boto3."""
    model = get_service_model(service)
    values = MultiDict(parse_qsl(body.decode(), keep_blank_values=True))
    name = headers.get("x-amz-target", "").rpartition(".")[2] or values["Action"]
    parser = PROTOCOL_PARSERS[model.protocol](model.operation_model(name))
    return name, parser.parse({"values": values, "body": body})


def serialize_result(service, operation, result):
    """Return a response's status, headers and body."""
    return _serialize_result(service, operation, pickle.dumps(result))


@lru_cache(maxsize=256)  # a client that polls gets the same response many times
def _serialize_result(service, operation, pickled_result):
    model = get_service_model(service)
    serializer = get_serializer_class(service, model.protocol)(model.operation_model(operation))
    response = serializer.serialize(pickle.loads(pickled_result))
    return response["status_code"], dict(response["headers"]), response["body"].encode()


def serialize_error(service, error):
    fields = f"<Error><Code>{error.code}</Code><Message>{escape(error.message)}</Message></Error>"
    body = {
        "ec2": f"<Response><Errors>{fields}</Errors></Response>",
        "kms": json.dumps({"__type": error.code, "message": error.message}),
    }.get(service, f"<ErrorResponse>{fields}</ErrorResponse>")
    return error.status, {}, body.encode()


@cache
def _moto_client(service, account, region):
    config = Config(retries={"total_max_attempts": 1}, ignore_configured_endpoint_urls=True)
    client = new_session("moto", region).client(service, config=config)
    stubber = BotocoreStubber()
    stubber.enabled = True

    def send(request, **more):
        request.headers["x-moto-account-id"] = account
        response = stubber(request=request, **more)
        assert response is not None, f"moto does not serve {request.url}"
        return response

    client.meta.events.register("before-send", send)
    return client


def reset_moto(account, region):
    """Give moto an empty account, without its thousands of machine images."""
    with mock.patch.dict(os.environ, MOTO_EC2_LOAD_DEFAULT_AMIS="false"):
        ec2_backends[account][region].reset()
    kms_backends[account][region].reset()


def call_moto(service, account, region, operation, **parameters):
    try:
        result = getattr(_moto_client(service, account, region), xform_name(operation))(
            **parameters
        )
    except ClientError as error:
        raise ApiError(*(error.response["Error"][part] for part in ("Code", "Message"))) from None
    del result["ResponseMetadata"]
    return result
