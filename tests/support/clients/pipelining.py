"""A Kafka client that sends requests without waiting for their responses."""

import select
import socket
import ssl
import struct

from strongbox.protocol import kafka_api, scram
from tests.support.clients.produce_requests import make_batch
from tests.support.execution.speed import WAIT_S

BATCH = make_batch(b"order")
PRODUCE = kafka_api.KafkaApi(
    0, 3,
    "transaction:string? acks:int16 timeout:int32 "
    "topics:[name:string partitions:[number:int32 records:bytes]]",
    "topics:[name:string partitions:[number:int32 error:int16 offset:int64 time:int64]] "
    "throttle:int32",
)  # fmt: skip
LIST_OFFSETS = kafka_api.KafkaApi(
    2, 1,
    "replica:int32 topics:[name:string partitions:[number:int32 time:int64]]",
    "topics:[name:string partitions:[number:int32 error:int16 time:int64 offset:int64]]",
)  # fmt: skip


class PipeliningClient:
    """One connection, which fails on a response that is out of order."""

    def __init__(self, config, client_id="pipelining"):
        """:param config: librdkafka's settings."""
        context = ssl.create_default_context(cafile=config["ssl.ca.location"])
        context.load_cert_chain(config["ssl.key.location"])
        host, port = config["bootstrap.servers"].rsplit(":", 1)
        plain = socket.create_connection(("127.0.0.1", int(port)), WAIT_S)
        self._socket = context.wrap_socket(plain, server_hostname=host)
        self._config, self._client_id = config, client_id.encode()
        self._sent, self._unanswered = 0, []
        if config["security.protocol"] == "sasl_ssl":
            self.log_in(self.ask)

    def log_in(self, ask):
        names = ("sasl.username", "sasl.mechanism", "sasl.password")
        scram.scram_login(ask, *(self._config[name] for name in names))

    def produce(self, topic, acks=-1, transaction=None):
        topics = [(topic, [(0, BATCH)])]
        request = PRODUCE.encode_request(transaction, acks, int(WAIT_S * 1000), topics)
        self.send(request, is_answered=acks != 0)

    def ask_for_end(self, topic):
        self.send(LIST_OFFSETS.encode_request(-1, [(topic, [(0, -1)])]))

    def send(self, request, is_answered=True):
        self._sent += 1
        (id_length,) = struct.unpack_from(">h", request, 8)
        header = request[:4] + struct.pack(">ih", self._sent, len(self._client_id))
        frame = header + self._client_id + request[10 + id_length :]
        self._socket.sendall(struct.pack(">i", len(frame)) + frame)
        if is_answered:
            self._unanswered.append(self._sent)

    def receive(self):
        response = self._read(*struct.unpack(">i", self._read(4)))
        assert struct.unpack_from(">i", response) == (self._unanswered.pop(0),)
        return response

    def ask(self, request):
        self.send(request)
        return self.receive()

    def receive_offset(self, api=PRODUCE):
        """Return the offset in the next response, and whether that throttles the client."""
        response = api.parse_response(self.receive())
        (partition,) = response["topics"][0]["partitions"]
        assert not partition["error"]
        return partition["offset"], bool(response.get("throttle"))

    def has_response(self, wait_s):
        return bool(self._socket.pending() or select.select([self._socket], [], [], wait_s)[0])

    def close(self):
        self._socket.close()

    def _read(self, count):
        data = b""
        while len(data) < count:
            if not (more := self._socket.recv(count - len(data))):
                raise ConnectionError("the broker has closed the connection")
            data += more
        return data
