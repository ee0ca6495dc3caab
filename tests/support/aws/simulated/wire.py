"""Parses requests and serializes responses with moto."""

import json
import pickle
from functools import lru_cache
from urllib.parse import parse_qsl
from xml.sax.saxutils import escape

from moto.core.parse import PROTOCOL_PARSERS
from moto.core.serialize import get_serializer_class
from moto.core.utils import get_service_model
from werkzeug.datastructures import MultiDict

_SCALAR_TYPES = {"string": str, "integer": int, "long": int, "boolean": bool}


class ApiError(Exception):
    """An error response."""

    def __init__(self, code, message="", status=400):
        super().__init__(code)
        self.code, self.message, self.status = code, message, status


def parse_request(service, headers, body):
    """Return the operation's name and its parameters, as they were passed to boto3."""
    return pickle.loads(_parse_request(service, headers.get("x-amz-target", ""), body))


@lru_cache(maxsize=256)  # a client that polls sends the same request many times
def _parse_request(service, target, body):
    model = get_service_model(service)
    values = MultiDict(parse_qsl(body.decode(), keep_blank_values=True))
    name = target.rpartition(".")[2] or values["Action"]
    parser = PROTOCOL_PARSERS[model.protocol](model.operation_model(name))
    return pickle.dumps((name, parser.parse({"values": values, "body": body})))


def serialize_result(service, operation, result):
    """Return a response's status, headers and body."""
    return _serialize_result(service, operation, pickle.dumps(result))


@lru_cache(maxsize=1024)  # and it gets the same response
def _serialize_result(service, operation, pickled_result):
    model = get_service_model(service)
    serializer = get_serializer_class(service, model.protocol)(model.operation_model(operation))
    response = serializer.serialize(pickle.loads(pickled_result))
    return response["status_code"], dict(response["headers"]), response["body"].encode()


def pickle_result(service, operation, result):
    """Like `serialize_result`, for a client in this process that has `unpickle_result`.

    EC2's XML is slow to write and to read. Errors and the other services keep their protocol.
    """
    if service != "ec2":
        return serialize_result(service, operation, result)
    shape = get_service_model(service).operation_model(operation).output_shape
    return 200, {}, pickle.dumps(_select_modelled(shape, result) if shape else {})


def _select_modelled(shape, value):
    """Return the part of a value that a response of this shape carries."""
    if shape.type_name == "list":
        return [_select_modelled(shape.member, item) for item in value]
    if shape.type_name == "timestamp":
        return value.replace(microsecond=0)
    if shape.type_name != "structure":
        assert isinstance(value, _SCALAR_TYPES[shape.type_name]), f"{shape.name}: {value!r}"
        return value
    return {
        name: _select_modelled(shape.members[name], item)
        for name, item in value.items()
        if name in shape.members and item is not None
    }


def unpickle_result(response_dict, customized_response_dict, **_more):
    """Handle botocore's event ``before-parse.ec2``."""
    if response_dict["status_code"] == 200:
        customized_response_dict.update(pickle.loads(response_dict["body"]))
        response_dict["body"] = b"<Response/>"


def serialize_error(service, error):
    fields = f"<Error><Code>{error.code}</Code><Message>{escape(error.message)}</Message></Error>"
    body = {
        "ec2": f"<Response><Errors>{fields}</Errors></Response>",
        "kms": json.dumps({"__type": error.code, "message": error.message}),
    }.get(service, f"<ErrorResponse>{fields}</ErrorResponse>")
    return error.status, {}, body.encode()
