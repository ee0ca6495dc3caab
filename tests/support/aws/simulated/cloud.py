"""Receives each request, from boto3 in this process or over HTTP, and passes it to its service."""

import os
import pickle
import re
import threading
import traceback
from collections import defaultdict
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from random import Random
from types import SimpleNamespace

from botocore import xform_name
from botocore.awsrequest import AWSResponse
from botocore.retries.standard import ExponentialBackoff
from moto.core.botocore_stubber import MockRawResponse

from tests.support.aws.simulated import sessions, wire
from tests.support.aws.simulated.disks import Disks
from tests.support.aws.simulated.ec2 import Ec2
from tests.support.aws.simulated.iam import Role, printed_policy
from tests.support.aws.simulated.kms import Kms
from tests.support.aws.simulated.limits import READING, Pages, Throttle
from tests.support.aws.simulated.timeline import Clock, Timeline
from tests.support.aws.simulated.wire import ApiError

ACCOUNT, REGION = "123456789012", "eu-central-1"
# The roles that inventories/aws.py names.
PROVISIONER, KEY_ADMINISTRATOR = "kafka-provisioner", "security"
_REQUEST_S = 0.02
_LISTS = {
    "DescribeInstances": "Reservations", "DescribeSnapshots": "Snapshots",
    "DescribeVolumes": "Volumes", "ListAliases": "Aliases", "ListKeys": "Keys",
    "ListResourceTags": "Tags", "DescribeVolumesModifications": "VolumesModifications",
    "ListSnapshotsInRecycleBin": "Snapshots", "ListVolumesInRecycleBin": "Volumes",
}  # fmt: skip
# The request's token and page size, and the response's token.
_PAGING = {
    "ec2": ("NextToken", "MaxResults", "NextToken"),
    "kms": ("Marker", "Limit", "NextMarker"),
}


@dataclass(frozen=True)
class Call:
    """A request. Its *error* is the error code, or empty."""

    role: str
    operation: str
    parameters: dict
    error: str


class SimulatedAws:
    """One empty account in one region.

    The account's other region, `ec2.other_region`, has only copies of snapshots.

    :param lag_s: how old a response can be; `timeline.lag_s` has it for each kind of resource.
    :param busy: the share of calls that are throttled because of other users of the account.
    :ivar calls: all requests but those of `admin`.
    :ivar denied: the actions that a policy refused, including EC2's own calls to KMS.
    :ivar provisioner: the role of the operator, which has the policy that docs/aws.md prints.
    """

    def __init__(self, seed=0, *, lag_s=5, busy=0.05, page_size=3, region=REGION):
        self.account, self.region = ACCOUNT, region
        self.partition = sessions.get_partition(region)
        self.random, self.clock = Random(seed), Clock()
        self._ids = Random(f"{seed}/ids")
        self.timeline = Timeline(self.clock, self.random, lag_s)
        self.throttle, self.pages = Throttle(self.clock, seed, busy), Pages(self.random, page_size)
        self.disks = Disks(self.random)
        self.kms = Kms(self)
        self.ec2 = Ec2(self)
        self.calls, self.denied, self.roles, self.url = [], [], {}, ""
        self._lock, self._failures, self._admins = threading.RLock(), defaultdict(list), {}
        self.provisioner = self.add_role(PROVISIONER, printed_policy())
        self.add_role(KEY_ADMINISTRATOR)

    # Setting up

    def arn(self, service, resource, account=None):
        region = "" if service in ("iam", "sts") else self.region
        return f"arn:{self.partition}:{service}:{region}:{account or self.account}:{resource}"

    def new_id(self, digits=17):
        """Return hexadecimal digits for a resource's ID."""
        return f"{self._ids.getrandbits(4 * digits):0{digits}x}"

    def add_role(self, name, policy=(), account=None):
        """Create an IAM role. Its name is its access key."""
        self.roles[name] = Role(self.arn("iam", f"role/{name}", account), list(policy))
        return self.roles[name]

    def admin(self, service, account=ACCOUNT):
        """Return a client without limits: it sees the truth, and its changes are done at once.

        :param account: another one is for KMS keys only.
        """
        if (service, account) not in self._admins:
            role = self.add_role(f"admin-{account}", account=account)
            role.is_unlimited = True
            self._admins[service, account] = self.session(role).client(service)
        return self._admins[service, account]

    def launch(self, tags=None, zone="a", address=None):
        """Launch an instance and return its description."""
        tags = [{"Key": key, "Value": str(value)} for key, value in (tags or {}).items()]
        (instance,) = self.admin("ec2").run_instances(
            ImageId="ami-00000001",
            MinCount=1,
            MaxCount=1,
            Placement={"AvailabilityZone": self.region + zone},
            TagSpecifications=[{"ResourceType": "instance", "Tags": tags}] if tags else [],
        )["Instances"]
        name = instance["InstanceId"]
        if address:
            dns = f"ip-{address.replace('.', '-')}.{self.region}.compute.internal"
            instance |= {"PrivateIpAddress": address, "PrivateDnsName": dns}
            with self._lock, self._immediately(True):
                self.timeline.publish("instance", name, dict(instance))
        roots = [item["Ebs"]["VolumeId"] for item in instance["BlockDeviceMappings"]]
        self.disks.add_instance(name, roots)
        return instance

    def copy_from(self, other):
        """Continue exactly where another simulation has settled. Call `patch` again afterwards."""
        assert other.timeline.is_idle
        own = ("_lock", "_admins", "calls")
        state = {name: value for name, value in vars(other).items() if name not in own}
        vars(self).update(deepcopy(state, {id(other): self}))

    def fail_next(self, operation, code="InternalError", status=500, *, after_effect=False):
        """Fail the next call of an action. Repeat this to fail more of them.

        :param after_effect: carry the call out first, as if only its response was lost.
        """
        self._failures[operation].append((ApiError(code, "Simulated.", status), after_effect))

    def settle(self):
        """Let time pass until every change has finished and shows everywhere."""
        with self._lock:
            self.timeline.settle()

    @property
    def changes(self):
        """The names of the successful calls that are not reads."""
        return [
            call.operation
            for call in self.calls
            if not (call.error or call.operation.startswith(READING))
        ]

    # In this process

    def session(self, role=None):
        """Return a boto3 session that talks to the simulation, by default as the operator."""
        name = (role or self.provisioner).name

        def send(request, event_name, **_more):
            body = request.body.encode() if isinstance(request.body, str) else request.body
            headers = {
                name.lower(): value.decode() if isinstance(value, bytes) else value
                for name, value in request.headers.items()
            }
            region, service = request.context["client_region"], event_name.split(".")[1]
            status, headers, body = self.respond(
                name, region, service, headers, body, wire.pickle_result
            )
            return AWSResponse(request.url, status, headers, MockRawResponse(body))

        session = sessions.new_session(name, self.region)
        session.events.register("before-send", send)
        session.events.register("before-parse.ec2", wire.unpickle_result)
        return session

    def patch(self, monkeypatch, role=None):
        """Make the EBS role use the simulation, and make its waits and botocore's take no time."""
        session, client = self.session(role), "strongbox.roles.ebs.aws_client"
        monkeypatch.setattr(f"{client}._get_boto_session", lambda _region: session)
        monkeypatch.setattr(f"{client}.time", self.clock)
        monkeypatch.setattr("botocore.endpoint.time", SimpleNamespace(sleep=self.clock.sleep))
        backoff = partial(ExponentialBackoff, random=self.random.random)
        monkeypatch.setattr("botocore.retries.standard.ExponentialBackoff", backoff)

    # For other processes

    @contextmanager
    def serve(self, speed=20):
        """Serve on a loopback port of this thread's network namespace.

        :param speed: simulated seconds in each real one.
        """
        server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        server.aws, self.url = self, f"http://127.0.0.1:{server.server_port}"
        self.clock.speed = speed
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield self
        finally:
            server.shutdown()
            thread.join()
            server.server_close()

    def environment(self, role=None):
        """Return the variables that make boto3 use the served simulation, and nothing else."""
        assert self.url, "call serve() first"
        return {
            "AWS_ENDPOINT_URL": self.url,
            "AWS_REGION": self.region,
            "AWS_ACCESS_KEY_ID": (role or self.provisioner).name,
            "AWS_SECRET_ACCESS_KEY": "simulated",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }

    def save(self, file):
        """Finish all changes, and write the account's resources to a file."""
        self.settle()
        file.write_bytes(pickle.dumps((self._ids, self.timeline.current, self.disks.state)))

    def restore(self, file):
        """Give this empty account the resources that `save` wrote."""
        self._ids, resources, disks = pickle.loads(file.read_bytes())
        with self._lock, self._immediately(True):
            for kind, by_name in resources.items():
                for name, resource in by_name.items():
                    self.timeline.publish(kind, name, resource)
        for own, saved in zip(self.disks.state, disks, strict=True):
            own.update(saved)

    # Requests

    def respond(self, name, region, service, headers, body, serialize=wire.serialize_result):
        """Return the status, headers and body of the response to a request of the role *name*."""
        operation, parameters = wire.parse_request(service, headers, body)
        role, code = self.roles.get(name), ""
        with self._lock:
            try:
                is_remote = (service, region) == ("ec2", self.ec2.other_region)
                if role is None or not (is_remote or region == self.region):
                    unknown = {"ec2": "AuthFailure", "kms": "UnrecognizedClientException"}
                    raise ApiError(unknown.get(service, "InvalidClientTokenId"), status=403)
                self.clock.sleep(0 if role.is_unlimited else _REQUEST_S)
                self.timeline.catch_up()
                self.ec2.requested_region = region
                with self._immediately(role.is_unlimited):
                    handle = self._execute if role.is_unlimited else self._execute_within_limits
                    result = handle(role, service, operation, dict(parameters))
                return serialize(service, operation, result)
            except ApiError as error:
                code = error.code
                if code in ("UnauthorizedOperation", "AccessDeniedException"):
                    self.denied += re.findall(r"perform: (\S+)", error.message)
                return wire.serialize_error(service, error)
            finally:
                if not (role and role.is_unlimited):
                    self.calls.append(Call(name, operation, parameters, code))

    @contextmanager
    def _immediately(self, is_immediate):
        self.timeline.immediate = is_immediate
        try:
            yield
        finally:
            self.timeline.immediate = False

    def _execute_within_limits(self, role, service, operation, parameters):
        if service != "sts":
            self.throttle.take_token(service, operation, parameters)
        if self._failures[operation]:
            failure, after_effect = self._failures[operation].pop(0)
            if after_effect:
                self._execute(role, service, operation, parameters)
            raise failure
        if operation not in _LISTS:
            return self._execute(role, service, operation, parameters)
        token, most, following = _PAGING[service]
        token, most = parameters.pop(token, None), parameters.pop(most, None)
        items = self._execute(role, service, operation, parameters)[_LISTS[operation]]
        page, token = self.pages.take(items, token, most)
        return {_LISTS[operation]: page, following: token, "Truncated": bool(token)}

    def _execute(self, role, service, operation, parameters):
        if operation == "GetCallerIdentity":
            arn = self.arn("sts", f"assumed-role/{role.name}/session", role.account)
            return {"Account": role.account, "Arn": arn, "UserId": f"{role.name}:session"}
        if service == "ec2":
            self.ec2.authorize(role, operation, parameters)
        action = getattr({"ec2": self.ec2, "kms": self.kms}[service], xform_name(operation))
        return action(role, **parameters) or {}


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        headers = {name.lower(): value for name, value in self.headers.items()}
        body = self.rfile.read(int(headers["content-length"]))
        try:
            scope = re.search(r"Credential=([^/]+)/\d+/([^/]+)/([^/]+)/", headers["authorization"])
            status, headers, body = self.server.aws.respond(*scope.groups(), headers, body)
        except Exception as error:
            traceback.print_exc()
            service = "kms" if "x-amz-target" in headers else "ec2"
            failure = ApiError("NotSimulated", repr(error))
            status, headers, body = wire.serialize_error(service, failure)
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments):
        pass
