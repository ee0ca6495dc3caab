"""Diagnose why a Kafka client cannot connect, and print the fix.

    python3 check.py [--topic TOPIC] [--group GROUP] [PROPERTIES]

Run it on the client's machine. It reads the Java or librdkafka properties next to it, or the file
PROPERTIES, and does what a client does: it connects to a broker, authenticates, asks for the
addresses of all brokers and connects to each. It writes no file and no record, changes nothing in
the cluster and prints no secret. The exit code is 0 if all is well, and 1 otherwise. It needs
Python 3.8 or later, and openssl for PKCS#12 stores.

Example:
    python3 check.py --topic orders --group billing
"""

from __future__ import annotations

import argparse
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from io import TextIOWrapper
from pathlib import Path
from typing import TypeVar, cast

from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import PARTIAL_CHAIN, exchange_frame, in_memory_pem_path
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.protocol.kafka_api import HEARTBEAT, metadata_request, parse_metadata
from strongbox.protocol.scram import REFUSED, sasl_handshake, scram_login
from strongbox.roles.clients.standalone.age_identity import RECIPIENTS_COMMENT, check_age_identity
from strongbox.roles.clients.standalone.check_key_exchange import (
    check_client_hybrid_support,
    python_lacks_hybrid_error,
    requires_hybrid_key_exchange,
)
from strongbox.roles.clients.standalone.client_properties import (
    is_java_config,
    parse_client_properties,
    parse_librdkafka_properties,
    refuse_invisible_characters,
)
from strongbox.roles.clients.standalone.framework_files import (
    find_spring_import,
    list_own_connection_settings,
    suggest_bundle_file,
)
from strongbox.roles.clients.standalone.java_pem_keys import find_java_key_problem
from strongbox.roles.clients.standalone.not_checked import NotChecked
from strongbox.roles.clients.standalone.oauth import (
    MECHANISM,
    ClientSetupError,
    OAuthProviderError,
    authenticate_with_token,
    call_oidc_provider,
    decode_jwt_claims,
    parse_token_requirements,
)
from strongbox.roles.clients.standalone.own_key import CERTIFICATE, suggest_combining
from strongbox.roles.clients.standalone.reader_bundle import is_reader_config
from strongbox.roles.clients.standalone.spring_overrides import (
    find_overridden_settings,
    find_unsafe_settings,
)
from strongbox.roles.clients.standalone.token_claims import (
    check_broker_accepts_token,
    check_client_accepts_token,
    check_scopes_and_required_claims,
    format_current_utc,
)

_REACHED_S, _ANSWERED_S, _AT_ONCE = 5, 15, 20
# Common mistakes in paths, which clients take literally, and the fix for each.
_PATH_MISTAKES = {
    r"[A-Za-z]:[^\\/]": r"write '/' in place of '\', which is an escape in Java's properties",
    r"[~$%]": "write the full path: clients do not expand '~' or variables",
    r"[\"']|file:": "write the path alone, without quotes and 'file:'",
    ".*\ufffd": "save the properties again as UTF-8",
}
# A PEM block as Kafka parses it, which tolerates spaces and empty lines.
_BLOCK = re.compile(r"-+BEGIN ([A-Z0-9 ]+)-+\s+([A-Za-z0-9/+=\s]+)-+END ")
_CERTIFICATE = re.compile("-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----")
# Kafka's error codes and operation bits, and OpenSSL's error codes.
_NO_SUCH_MECHANISM, _NO_LOGIN, _TOPIC_DENIED, _GROUP_DENIED = 33, 34, 29, 30
_READ, _WRITE = 1 << 3, 1 << 4
_OUT_OF_DATE, _OTHER_NAME = (9, 10), (62, 64)
_OTHER_KEY = "KEY_VALUES_MISMATCH", "NO_CERTIFICATE_ASSIGNED"
_TIMEOUT = socket.timeout  # before Python 3.10 it is no TimeoutError
_CLOSED = ssl.SSLEOFError, ssl.SSLZeroReturnError  # the latter before Python 3.11.4

_AS_GIVEN = "set it as in the bundle that `strongbox clients` wrote"
_RENEW = "ask for a new bundle (`strongbox clients renew`)"
_SIGNED = f"{_RENEW}, or your corporate CA for a new certificate if it has signed this one"
_PLACE = "compare bootstrap.servers, security.protocol and ssl.* with the bundle"
_OPERATOR = "ask the cluster's operator"
_NEW_MESSAGES = f"{_OPERATOR} for a new file (`strongbox messages settings NAME`)"
# Java's settings that hold PEM in the properties themselves.
_INLINE = {
    "ca": "ssl.truststore.certificates",
    "certificate": "ssl.keystore.certificate.chain",
    "key": "ssl.keystore.key",
}
_SILENT = (
    f"it accepts connections, but does not answer in {_ANSWERED_S} s",
    f"{_OPERATOR}: the broker may hang",
)
#: Servers that have refused this Python for its key exchange.
_REFUSED_HANDSHAKE: set[str] = set()


Found = TypeVar("Found")


def read_file_or_suggest_fix(path: Path) -> bytes:
    """Return a file's content, or raise `ClientSetupError` with a hint at what is wrong with its
    path.
    """
    try:
        return path.read_bytes()
    except OSError as error:
        raise ClientSetupError(f"{path}: {error.strerror}", suggest_path_fix(str(path))) from None


def suggest_path_fix(path: str) -> str:
    """Return the likely fix for a path that does not lead to a readable file."""
    if not os.path.exists(path) and (combine := suggest_combining(path)):  # noqa: PTH110
        return combine
    for pattern, remedy in _PATH_MISTAKES.items():
        if re.match(pattern, path):
            return remedy
    meant = path
    with suppress(UnicodeError):
        meant = path.encode("latin-1").decode()
    escaped = json.dumps(meant)[1:-1]
    if not meant.isprintable():
        return f"type the path again, as it has an invisible character: {escaped}"
    if meant != path:
        return f"write {escaped}, as Java reads properties as Latin-1 and not as UTF-8"
    if not Path(path).is_absolute():
        return (
            "write an absolute path: a relative one starts at the client's working directory, now "
            f"{Path.cwd()}"
        )
    return "put it there, or change the paths in the properties if the bundle has moved"


def find_exposed_secret_files(path: Path, settings: Mapping[str, str]) -> list[str]:
    """Return the client's files that hold a secret and are accessible to every user of this
    machine.
    """
    files = {settings.get("ssl.key.location"), settings.get("ssl.keystore.location")}
    if any(re.search("password|secret|key.pem", name) for name in settings):
        files.add(str(path))
    return [file for file in sorted(filter(None, files)) if is_world_accessible(file)]


def is_world_accessible(file: str) -> bool:
    return os.name == "posix" and bool(Path(file).stat().st_mode & 0o007)


def find_client_principal(path: Path, settings: Mapping[str, str]) -> str:
    """Return the client's name: its SASL user name, or the principal in a bundle file's first
    comment.
    """
    for file in (path, Path(__file__).with_name("librdkafka.properties")):
        header = re.search(
            rb"User:(\S+) of cluster ", read_file_or_suggest_fix(file) if file.exists() else b""
        )
        if header and "sasl.username" not in settings:
            return header[1].decode()
    return settings.get("sasl.username", "NAME")


def check_message_encryption_files(path: Path) -> str:
    """Check that ``messages.properties`` is readable, that the key files it names exist and are
    private, and that a reader's age identity is the right one.
    """
    try:
        data = read_file_or_suggest_fix(path)
        refuse_invisible_characters(data)
        settings = parse_librdkafka_properties(data.decode("utf-8-sig"))
    except UnicodeError:
        raise ClientSetupError("it is not UTF-8", "save it again as UTF-8") from None
    except ValueError as error:
        what, _, remedy = str(error).partition(": ")
        raise ClientSetupError(f"it {what}", remedy) from None
    if not settings.get("strongbox.domain"):
        raise ClientSetupError("strongbox.domain is not set", _NEW_MESSAGES)
    for name, value in settings.items():
        if name.endswith(".file"):
            read_file_or_suggest_fix(Path(value))
            if "ca.file" not in name and is_world_accessible(value):
                what = f"everybody on this machine can read {value}"
                raise ClientSetupError(what, f"chmod o= '{value}'")
    file = settings.get("strongbox.age.identity.file")
    if not file and RECIPIENTS_COMMENT.encode() in data:
        return NotChecked(
            "its files exist; the age identity was NOT compared: set strongbox.age.identity.file"
        )
    if file:
        content = read_file_or_suggest_fix(Path(file))
        result = check_age_identity(file, content, data.decode("utf-8-sig"))
        summary = f"its files exist; {result}"
        return NotChecked(summary) if isinstance(result, NotChecked) else summary
    return "its files exist"


def _note_unencrypted_topic(path: Path, topic: str) -> None:
    """Print a note if the valid ``messages.properties`` at *path* has no keys for a topic."""
    settings = parse_librdkafka_properties(path.read_bytes().decode("utf-8-sig"))
    origin = settings.get(f"strongbox.renamed.{topic}", topic)
    # As in the libraries, the topic's own name wins, and then the longest pattern.
    names = [origin, *(f"{origin[:end]}*" for end in range(len(origin), 0, -1))]
    keys = next(filter(None, (settings.get(f"strongbox.keys.{name}") for name in names)), "none")
    if keys == "none":
        print(
            f"note  topic {topic} is not one that {path.name} encrypts or decrypts\n"
            f"      unless it is a plaintext topic, check its name, or {_OPERATOR}"
        )


def load_configured_pem(settings: Mapping[str, str], name: str) -> str:
    """Return the PEM text that the properties configure, inline, as a file or as PKCS#12; "" if
    none.

    Raises `ClientSetupError` for a format that the client could not read.

    :param name: `ca`, `certificate` or `key`.
    """
    file = settings.get(f"ssl.{name}.location", "")
    store = f"ssl.{'truststore' if name == 'ca' else 'keystore'}"
    password = settings.get(f"{store}.password", "")
    text = (
        read_file_or_suggest_fix(Path(file)).decode("latin-1")
        if file
        else settings.get(f"ssl.{name}.pem", "")
    )
    store_file = settings.get(f"{store}.location", "")
    if is_java_config(settings):
        if settings.get(f"{store}.type") != "PEM":
            if "-----BEGIN " in text:
                what = f"{file or _INLINE[name]} is PEM, but {store}.type is not"
                raise ClientSetupError(what, f"set {store}.type=PEM")
            return pkcs12_to_pem(file, password) if file else ""
        if f"{store}.password" in settings:
            raise ClientSetupError(
                f"{store}.password is set, which Java refuses for PEM", "remove it"
            )
        if name == "key" and "Proc-Type: 4,ENCRYPTED" in text:
            return text  # not PKCS#8, as `load_client_certificate` explains
        text = "\n".join(
            "\n".join([f"-----BEGIN {kind}-----", *body.split(), f"-----END {kind}-----"])
            for kind, body in _BLOCK.findall(text)
        )
    # A SEQUENCE that does not begin with PKCS#12's version.
    if file and re.match(rb"(?s)\x30\x82..(?!\x02\x01\x03)", read_file_or_suggest_fix(Path(file))):
        tool = "pkey" if name == "key" else "x509"
        remedy = f"convert it with `openssl {tool} -inform DER -in {file}`, or {_RENEW}"
        raise ClientSetupError(f"{file} is DER, and clients need PEM", remedy)
    if file and "-----BEGIN " not in text:
        raise ClientSetupError(f"{file} is not a PEM file in UTF-8", f"save it as one, or {_RENEW}")
    return pkcs12_to_pem(store_file, password) if store_file and not text else text


def pkcs12_to_pem(store: str, password: str) -> str:
    """Return the contents of a PKCS#12 store as PEM, using openssl."""
    found = run_tool_or_empty(
        "openssl", "pkcs12", "-in", store, "-nodes", "-passin", "stdin", told=password
    )
    if not found:
        what = f"{store} is not a PEM file, and openssl cannot open it with its password"
        remedy = (
            "check the password, or check this client's client.properties or "
            "librdkafka.properties instead"
        )
        raise ClientSetupError(what, suggest_combining(store) or remedy)
    return found


def run_tool_or_empty(*program: str, told: str = "") -> str:
    """Run a program with the input *told* on stdin, and return its output; "" if the program is
    missing or fails.
    """
    try:
        result = subprocess.run(
            program, input=f"{told}\n".encode(), capture_output=True, check=True
        )
    except (OSError, subprocess.CalledProcessError):
        return ""
    return result.stdout.decode("latin-1")


def build_verifying_tls_context(settings: Mapping[str, str]) -> ssl.SSLContext:
    """Return a TLS context that verifies brokers as the client would, without a client
    certificate.
    """
    context, java = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), is_java_config(settings)
    if java:
        context.verify_flags |= PARTIAL_CHAIN
    rule, no_rule = "ssl.endpoint.identification.algorithm", "" if java else "none"
    algorithm = settings.get(rule, "https").lower()
    if algorithm not in ("https", no_rule):
        raise ClientSetupError(
            f"{rule} is '{algorithm}', which the client does not know", "set it to https"
        )
    context.check_hostname = algorithm != no_rule
    if settings.get("enable.ssl.certificate.verification") == "false":
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    trusted = load_configured_pem(settings, "ca")
    if java and not trusted:
        trusted = run_tool_or_empty(
            "keytool", "-list", "-rfc", "-cacerts", "-storepass", "changeit"
        )
    if not trusted:
        context.load_default_certs()
        return context
    try:
        context.load_verify_locations(cadata=trusted.encode("ascii", "replace").decode())
    except ssl.SSLError:
        file = settings.get("ssl.ca.location", "ssl.ca.pem")
        raise ClientSetupError(f"{file} has no usable certificate", _RENEW) from None
    return context


def load_client_config(path: Path) -> tuple[dict[str, str], ssl.SSLContext]:
    """Read and validate a client's properties. Return them, and a TLS context with its CAs and
    certificate.
    """
    try:
        data = read_file_or_suggest_fix(path)
        if name := suggest_bundle_file(data):
            raise ClientSetupError(
                "it has no connection settings under names that check.py can read",
                f"give check.py the bundle's {name}, and use that file's settings in the "
                "application (see `strongbox help client-setup`)",
            )
        refuse_invisible_characters(data)
        settings = parse_client_properties(data)
    except ValueError as error:
        what, _, remedy = str(error).partition(": ")
        raise ClientSetupError(f"it {what}", remedy) from None
    protocol = settings.get("security.protocol", "PLAINTEXT").upper()
    if protocol not in ("SSL", "SASL_SSL"):
        raise ClientSetupError(
            f"security.protocol is {protocol}, and brokers speak TLS only", _AS_GIVEN
        )
    if not parse_bootstrap_servers(settings):
        raise ClientSetupError("bootstrap.servers is not set", _AS_GIVEN)
    context = build_verifying_tls_context(settings)
    if load_configured_pem(settings, "certificate") or load_configured_pem(settings, "key"):
        load_client_certificate(context, settings)
    return settings, context


def load_client_certificate(made: ssl.SSLContext, settings: Mapping[str, str]) -> None:
    """Load the client's certificate and key into a TLS context; raise `ClientSetupError` if they
    are unusable.
    """
    chain, key = load_configured_pem(settings, "certificate"), load_configured_pem(settings, "key")
    name = settings.get("ssl.certificate.location", "the properties")
    key_name, password = (
        settings.get("ssl.key.location", name),
        settings.get("ssl.key.password", ""),
    )
    _check_bundle_certificate_is_used(name, chain)
    check_certificate_not_expired(name, chain)
    is_java_pem = is_java_config(settings) and settings.get("ssl.keystore.type") == "PEM"
    if is_java_pem:
        if re.search(r"BEGIN (RSA|EC|DSA) \w+ KEY", key):
            remedy = f"put what `openssl pkcs8 -topk8 -nodes -in {key_name}` prints in its place"
            raise ClientSetupError(
                f"the key in {key_name} is not PKCS#8, and Java reads no other", remedy
            )
        if password and "BEGIN PRIVATE" in key:
            what = f"the key in {key_name} is not encrypted, but ssl.key.password is set"
            raise ClientSetupError(what, "remove ssl.key.password")
    try:
        # Python 3.8 has no parenthesized `with`.
        chain_pem = in_memory_pem_path(chain.encode(), name)
        key_pem = in_memory_pem_path(key.encode(), key_name)
        with chain_pem as chain_file, key_pem as key_file:
            # Without a password Python would prompt for one.
            made.load_cert_chain(chain_file, key_file, password)
    except ssl.SSLError as error:
        if error.reason in _OTHER_KEY:
            what = f"the key in {key_name} is not the key of the first certificate in {name}"
            remedy = suggest_combining(name) or f"put the key's certificate first, or {_SIGNED}"
            raise ClientSetupError(what, remedy) from None
        remedy = suggest_combining(key_name) or f"set ssl.key.password if it has one, or {_SIGNED}"
        raise ClientSetupError(f"the key in {key_name} cannot be read", remedy) from None
    if is_java_pem and (problem := find_java_key_problem(key, _read_java_version)):
        raise ClientSetupError(
            f"the key in {key_name} {problem}",
            "convert it with `openssl pkcs12 -export -in "
            f"{settings.get('ssl.key.location', 'FILE')} -out own.p12`, and set "
            "ssl.keystore.type=PKCS12, ssl.keystore.location, and that store's password as "
            "ssl.keystore.password and ssl.key.password",
        )


def _check_bundle_certificate_is_used(keystore: str, chain: str) -> None:
    """Raise `ClientSetupError` if a client's own keystore was not built again after a renewal."""
    remedy = suggest_combining(keystore)
    if remedy and (issued := Path(keystore).with_name(CERTIFICATE)).exists():
        serial = _read_serial_number(read_file_or_suggest_fix(issued).decode("latin-1"))
        if serial != _read_serial_number(chain):
            raise ClientSetupError(f"{keystore} does not have the certificate in {issued}", remedy)


def _read_java_version() -> str:
    home = os.environ.get("JAVA_HOME")
    return run_tool_or_empty(str(Path(home, "bin", "java")) if home else "java", "--version")


def _read_serial_number(chain: str) -> str:
    """Return the serial number of the first certificate, as OpenSSL prints it; empty if none."""
    first = _CERTIFICATE.search(chain)
    der = ssl.PEM_cert_to_DER_cert(first[0]) if first else b""
    # Two SEQUENCEs, the version unless it is 1, and the length of an INTEGER.
    head = re.match(rb"(?s)(?:\x30(?:\x81.|\x82..)){2}(?:\xa0\x03...)?\x02(.)", der)
    return der[head.end() :][: ord(head[1])].lstrip(b"\0").hex().upper() if head else ""


def check_certificate_not_expired(name: str, chain: str) -> None:
    """Raise `ClientSetupError` if *chain* has no certificate, or if its first is not valid now."""
    first = _CERTIFICATE.search(chain)
    if not first:
        remedy = (
            f"put the key's certificate and any intermediate CA certificates there, or {_SIGNED}"
        )
        raise ClientSetupError(f"there is no certificate in {name}", remedy)
    # The two UTCTime values are notBefore and notAfter. Dates from 2050 on are encoded differently.
    dates = re.findall(rb"\x17\x0d(\d{12})Z", ssl.PEM_cert_to_DER_cert(first[0]))
    now = time.strftime("%y%m%d%H%M%S", time.gmtime()).encode()
    clock = f"this machine's time is {format_current_utc()}"
    if len(dates) > 1 and dates[1] < now:
        raise ClientSetupError(f"the certificate in {name} has expired ({clock})", _SIGNED)
    if dates and now < dates[0] < b"50":  # years from 50 on are in the last century
        start = time.strftime("%Y-%m-%d %H:%M", time.strptime(dates[0].decode(), "%y%m%d%H%M%S"))
        raise ClientSetupError(
            f"the certificate in {name} is not yet valid: it starts at {start} UTC ({clock})",
            f"set the clock if it is wrong; otherwise the issuer's was, so {_SIGNED}",
        )


def parse_bootstrap_servers(settings: Mapping[str, str]) -> list[str]:
    """Return bootstrap.servers as a list of ``host:port``, parsed as the client does."""
    java, protocol = is_java_config(settings), settings["security.protocol"]
    found = []
    for item in re.split(r"[\s,;]+" if java else r"[\s,]+", settings.get("bootstrap.servers", "")):
        kind, _, name = item.rpartition("://")
        if kind and not java and kind.upper() != protocol.upper():
            what = f"{item} in bootstrap.servers does not match security.protocol {protocol}"
            raise ClientSetupError(what, f"write {name}")
        if name:
            found.append(name if java or re.search(r":\d+$", name) else f"{name}:9092")
    return found


class _ClosedAfterHelloError(ConnectionError):
    """A server agreed on a cipher, and then closed the connection during the handshake."""


def _shake_hands(secure: ssl.SSLSocket) -> None:
    try:
        secure.do_handshake()
    except (*_CLOSED, ConnectionError):
        if secure.cipher():  # with TLS 1.2, a broker sees the client's certificate this early
            raise _ClosedAfterHelloError from None
        raise


def open_tls_connection(server: str, using: ssl.SSLContext) -> ssl.SSLSocket:
    """Open a TLS connection to a broker. Failures raise `ClientSetupError`, unless a certificate
    may be their cause.
    """
    name, _, port = server.rpartition(":")
    name = name.strip("[]")
    try:
        raw = socket.create_connection((name, int(port)), _REACHED_S)
    except (socket.gaierror, UnicodeError):  # the latter for a malformed host name
        raise ClientSetupError(
            f"this machine finds no address for {name}",
            "correct the host name, or add it to the DNS",
        ) from None
    except ValueError:
        raise ClientSetupError("it has no port number", _AS_GIVEN) from None
    except ConnectionRefusedError:
        raise ClientSetupError(
            "nothing listens there (connection refused)",
            f"{_PLACE}, or {_OPERATOR} whether the broker is running",
        ) from None
    except OSError as error:
        why = error.strerror or f"no answer in {_REACHED_S} s"
        raise ClientSetupError(
            f"it cannot be reached: {why}",
            f"{_OPERATOR} whether that broker's machine is running (`strongbox status`); if it "
            "is, check the address, the route and the firewalls",
        ) from None
    raw.settimeout(_ANSWERED_S)
    try:
        secure = using.wrap_socket(raw, server_hostname=name, do_handshake_on_connect=False)
        with ExitStack() as on_failure:
            on_failure.callback(secure.close)
            _shake_hands(secure)
            on_failure.pop_all()
        return secure
    except (ssl.SSLCertVerificationError, _ClosedAfterHelloError):
        raise
    except _TIMEOUT:
        raise ClientSetupError(*_SILENT) from None
    except OSError as error:
        what = "it closes the connection, as a port without TLS does, or a load balancer without a "
        what += "broker behind it"
        if isinstance(error, ssl.SSLError) and not isinstance(error, _CLOSED):
            if "ALERT" in str(error.reason) and requires_hybrid_key_exchange(server):
                _REFUSED_HANDSHAKE.add(server)
                raise python_lacks_hybrid_error() from None
            what = "it does not speak TLS"
        raise ClientSetupError(what, f"{_PLACE}, or {_OPERATOR}") from None


def fetch_broker_sans(server: str, settings: Mapping[str, str]) -> str:
    """Return the subject alternative names in a broker's certificate, separated by commas."""
    using = build_verifying_tls_context(settings)
    using.check_hostname = False
    with suppress(_ClosedAfterHelloError), open_tls_connection(server, using) as secure:
        names = (secure.getpeercert() or {}).get("subjectAltName", ())
        return ", ".join(str(name[-1]) for name in names)
    return "they could not be read"


def check_token_settings(settings: Mapping[str, str]) -> None:
    """Raise `ClientSetupError` if the client's OAuth properties would keep it from requesting a
    token from the identity provider.
    """
    needed = ["sasl.oauthbearer.token.endpoint.url"]
    if is_java_config(settings):
        needed.append("sasl.login.callback.handler.class")
    elif settings.get("sasl.oauthbearer.method", "").lower() != "oidc":
        raise ClientSetupError("sasl.oauthbearer.method is not oidc", _AS_GIVEN)
    for name in needed:
        if not settings.get(name):
            raise ClientSetupError(f"{name} is not set", _AS_GIVEN)


def fetch_and_check_token(
    settings: dict[str, str], wanted: tuple[str, str, str, list[str]] | None, properties: str = ""
) -> str:
    """Fetch a token as the client does, check its claims, and return a line that says whose it is.

    Stores the token in *settings*.

    :param wanted: what brokers expect of a token, see `parse_token_requirements`.
    :param properties: the text of the client's file, whose comments say what brokers require.
    """
    client, secret = (settings.get(f"sasl.oauthbearer.client.{of}", "") for of in ("id", "secret"))
    if not client or not secret or "YOUR-" in client + secret:
        if wanted and wanted[3][0].startswith("@"):
            remedy = (
                "run login.py, then in the shell that it starts: "
                "python3 check.py $KAFKA_LOGIN/client.properties"
            )
            raise ClientSetupError("nobody is logged in", remedy)
        remedy = "put the client ID and secret from the identity provider into the properties"
        raise ClientSetupError("the properties have no client ID and secret yet", remedy)
    check_token_settings(settings)
    ca_location = settings.get("https.ca.location", "")
    if ca_location and ca_location != "probe":
        read_file_or_suggest_fix(Path(ca_location))
    form = {"grant_type": "client_credentials", "scope": settings.get("sasl.oauthbearer.scope", "")}
    try:
        response = call_oidc_provider(
            settings["sasl.oauthbearer.token.endpoint.url"],
            "" if ca_location == "probe" else ca_location,
            {name: value for name, value in form.items() if value},
            f"{client}:{secret}",
        )
    except OAuthProviderError as refused:
        remedy = "ask the identity provider's administrator"
        if refused.code in ("invalid_client", "unauthorized_client"):
            remedy = (
                f"compare the client ID {client} and its secret with those at the identity provider"
            )
        raise ClientSetupError(f"it gives {client} no token: {refused.args[0]}", remedy) from None
    settings["token"] = str(response.get("access_token", ""))
    claims = decode_jwt_claims(settings["token"])
    check_client_accepts_token(claims, settings, wanted[2] if wanted else "CLAIM")
    if not wanted:
        return "a token"
    summary = check_broker_accepts_token(claims, *wanted)
    check_scopes_and_required_claims(claims, properties)
    if wanted[3][0].startswith("@"):  # all users share one bundle
        settings["sasl.username"] = str(claims[wanted[2]]).lower()
    return summary


def authenticate_client(talk: Callable[[bytes], bytes], settings: dict[str, str]) -> None:
    """Authenticate with the client's token or SCRAM password, or verify that the broker requires no
    SASL.
    """
    if "token" in settings:
        try:
            authenticate_with_token(talk, settings["token"])
        except ProtocolError as error:
            what, remedy = "it does not accept OAUTHBEARER tokens", _PLACE
            if error.code == REFUSED:
                what = "it refuses the token, as it does until it has the provider's newest keys"
                remedy = f"try again in a minute, then {_OPERATOR}: the broker's log has the reason"
            raise ClientSetupError(what, remedy) from None
        return
    name, password = settings.get("sasl.username", ""), settings.get("sasl.password", "")
    mechanism = settings.get("sasl.mechanism", "GSSAPI")
    uses_sasl = settings["security.protocol"].upper() == "SASL_SSL"
    if uses_sasl and not (name and password):
        raise ClientSetupError("the properties have no user name and password", _AS_GIVEN)
    try:
        if uses_sasl:
            scram_login(talk, name, mechanism, password)
        else:
            sasl_handshake(talk, "")
    except ProtocolError as error:
        if not uses_sasl and error.code == _NO_LOGIN:
            return
        what, remedy = f"it does not authenticate {name}: {error}", _OPERATOR
        if not uses_sasl:
            what, remedy = "it requires a password", _PLACE
        elif error.code == _NO_LOGIN:
            what, remedy = "it does not accept passwords", _PLACE
        elif error.code == _NO_SUCH_MECHANISM:
            what, remedy = f"it does not accept sasl.mechanism {mechanism}", f"set one of {error}"
        elif error.code == REFUSED:
            what = f"it has no user {name} with this password for {mechanism}"
            remedy = f"compare all three with kafka_users, or {_RENEW}"
        raise ClientSetupError(what, remedy) from None


def _exchange_or_raise_alert(secure: ssl.SSLSocket, frame: bytes) -> bytes:
    try:
        return exchange_frame(secure, frame)
    except (*_CLOSED, ConnectionError):
        secure.recv(1)  # if sending failed, the broker's alert is still unread
        raise


def send_authenticated_request(
    settings: dict[str, str], using: ssl.SSLContext, server: str, frame: bytes
) -> bytes:
    """Connect and authenticate as the client, send one request, and return the response.

    Raises `ClientSetupError` with the likely cause of any TLS or connection failure.
    """
    try:
        with open_tls_connection(server, using) as secure:
            send = partial(_exchange_or_raise_alert, secure)
            authenticate_client(send, settings)
            return send(frame)
    except ssl.SSLCertVerificationError as error:
        what = (
            "its certificate is not signed by a CA in "
            f"{settings.get('ssl.ca.location', 'use here')}"
        )
        remedy = f"{_PLACE}, or {_RENEW}"
        if error.verify_code in _OTHER_NAME:
            what = f"its certificate is for other names: {fetch_broker_sans(server, settings)}"
            remedy = f"use one of them, or {_OPERATOR} to add this one"
        elif error.verify_code in _OUT_OF_DATE:
            what = (
                f"its certificate is not valid now (this machine's time is {format_current_utc()})"
            )
            remedy = f"set the clock if it is wrong, or {_OPERATOR}"
    except _TIMEOUT:
        what, remedy = _SILENT
    except _CLOSED:
        what, remedy = _explain_closed_connection(settings)
    except ssl.SSLError as error:
        what, remedy = "it refuses this client's certificate", f"{_PLACE}, or {_SIGNED}"
        # Without a client certificate, Java sends the first alert and OpenSSL the second.
        if error.reason in ("SSLV3_ALERT_BAD_CERTIFICATE", "TLSV13_ALERT_CERTIFICATE_REQUIRED"):
            what, remedy = "it requires a client certificate", _PLACE
    except OSError:
        what, remedy = _explain_closed_connection(settings)
    raise ClientSetupError(what, remedy)


def _explain_closed_connection(settings: Mapping[str, str]) -> tuple[str, str]:
    """Return the causes for which a broker closes a connection without an alert, and the fix."""
    closes, rejects = "it closes the connection, as it does when", "it rejects a client's principal"
    if serial := _read_serial_number(load_configured_pem(settings, "certificate")):
        return (
            f"{closes} this certificate (serial {serial}) is revoked, or when {rejects}",
            f"install the newest bundle, or {_OPERATOR}: `strongbox audit` shows a revocation. "
            f"Otherwise, {_PLACE}",
        )
    return f"{closes} {rejects}", f"{_PLACE}, or {_OPERATOR}, as the broker's log has the reason"


def suggest_acl_fix(talk: Callable[[bytes], bytes], name: str, rights: object) -> str:
    """Return advice for a client that was denied access: the ACLs to declare, or that it may be
    revoked.
    """
    declare = f"access_acls = { {name: rights} }"
    with suppress(ProtocolError):
        if not parse_metadata(talk(metadata_request())).partitions:
            return (
                f"{_OPERATOR}: {name} may use no topic at all. Either it was revoked, as when its "
                "key has leaked, and you need a bundle with another name; or it has no ACLs: "
                f"{declare}"
            )
    return f"{_OPERATOR} to declare the ACLs: {declare}"


def check_topic_access(
    talk: Callable[[bytes], bytes], topic: str, in_group: bool, allow: Callable[[], str]
) -> str:
    """Return whether the client may read or write a topic, as text; raise `ClientSetupError` if it
    cannot use it.

    :param allow: returns the advice for a missing ACL.
    """
    try:
        response = parse_metadata(talk(metadata_request([topic])))
    except ProtocolError as error:
        if error.code != _TOPIC_DENIED:
            raise ClientSetupError(str(error), _OPERATOR) from None
        raise ClientSetupError("this client is not authorized for it", allow()) from None
    if topic not in response.operations:
        raise ClientSetupError("there is no such topic", f"{_OPERATOR} to create it")
    if any(part.leader < 0 for part in response.partitions):
        raise ClientSetupError(
            "one of its partitions has no leader", f"{_OPERATOR}: a broker may be down"
        )
    reads, writes = (response.operations[topic] & bit for bit in (_READ, _WRITE))
    if not (reads if in_group else reads or writes):
        raise ClientSetupError("this client may not read it (no Read ACL)", allow())
    return "may read and write" if reads and writes else f"may only {'read' if reads else 'write'}"


def check_group_access(talk: Callable[[bytes], bytes], group: str, allow: Callable[[], str]) -> str:
    # A heartbeat from a member that does not exist tests the ACL without any effect.
    if HEARTBEAT(talk, group, -1, "")["result"] == _GROUP_DENIED:
        raise ClientSetupError("this client may not join it (no Read ACL on the group)", allow())
    return "may join it"


def run_and_print_check(what: str, look: Callable[[], Found], remedy: str = "") -> Found | None:
    """Run the check *look*, print ``ok``, ``note`` or ``FAIL``, and return its result, or None.

    :param remedy: printed in place of the problem's own remedy.
    """
    try:
        result = look()
    except ClientSetupError as problem:
        print(f"FAIL  {what}: {problem.args[0]}\n      {remedy or problem.args[1]}")
        return None
    label = "note" if isinstance(result, NotChecked) else "ok"
    print(f"{label:6}{what}" + (f": {result}" if isinstance(result, str) else ""))
    return result


def _follow_spring_import(path: Path) -> tuple[Path, bool]:
    """Return the file to check: *path*, or the one with Kafka's settings that it imports. Also
    return whether all settings in *path* take effect and are safe.
    """
    try:
        data = path.read_bytes()
    except OSError:
        return path, True  # the first check reports that
    imported = find_spring_import(path, data)
    if not imported:
        return path, True
    overridden, unsafe = {}, {}
    with suppress(OSError, ValueError):  # likewise
        bundle = parse_java_properties(imported.read_bytes().decode("latin-1"))
        overridden = find_overridden_settings(path, data, bundle)
        unsafe = find_unsafe_settings(path, data, bundle)
    print(f"note  {path} imports {imported}: only that file is checked")
    names = [name for name in list_own_connection_settings(path, data) if name not in overridden]
    if names:
        print(f"      these settings may change how the client connects: {', '.join(names)}")
    for name, (kafka_name, remedy) in overridden.items():
        print(f"FAIL  {name}: it is overridden by the bundle's {kafka_name}\n      {remedy}")
    for name in sorted(unsafe.keys() - overridden.keys()):
        print(f"FAIL  {name}: {unsafe[name]}\n      remove it, so that the bundle's applies")
    return imported, not (overridden or unsafe)


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--topic", help="a topic that the client reads or writes")
    parser.add_argument("--group", help="the client's consumer group")
    parser.add_argument("properties", nargs="?", type=Path, help="the client's properties")
    return parser.parse_args()


def _find_properties_beside_script() -> Path:
    beside = [Path(__file__).with_name(f"{name}.properties") for name in ("client", "librdkafka")]
    return next(filter(Path.exists, beside), beside[0])


def _check_token(path: Path, settings: dict[str, str]) -> bool:
    """Fetch a token from the OIDC provider, and return whether brokers would accept it."""
    text = read_file_or_suggest_fix(path).decode("latin-1")
    provider = settings.get("sasl.oauthbearer.token.endpoint.url", "the provider")
    check = partial(fetch_and_check_token, settings, parse_token_requirements(text), text)
    return run_and_print_check(provider, check) is not None


def _check_file_permissions(path: Path, settings: dict[str, str]) -> bool:
    readable = find_exposed_secret_files(path, settings)
    for file in readable:
        print(f"FAIL  everybody on this machine can read {file}\n      chmod o= '{file}'")
    return not readable


def _check_message_encryption(path: Path, topic: str | None) -> bool:
    messages = path.with_name("messages.properties")
    if not messages.exists():
        return True
    check = partial(check_message_encryption_files, messages)
    if run_and_print_check(str(messages), check) is None:
        return False
    if topic:
        _note_unencrypted_topic(messages, topic)
    return True


def _check_brokers(settings: dict[str, str], context: ssl.SSLContext) -> tuple[bool, list[str]]:
    """Connect to the bootstrap servers, then to the other brokers that they advertise.

    Returns whether all answered, and the bootstrap servers that named any broker.
    """

    def fetch_addresses(server: str) -> list[str]:
        answer = send_authenticated_request(settings, context, server, metadata_request([]))
        return list(parse_metadata(answer).brokers.values())

    def visit(servers: list[str], why: str = "", remedy: str = "") -> dict[str, list[str] | None]:
        with ThreadPoolExecutor(_AT_ONCE) as pool:
            futures = {server: pool.submit(fetch_addresses, server) for server in servers}
            return {
                server: run_and_print_check(server + why, future.result, remedy)
                for server, future in futures.items()
            }

    of_bootstrap = visit(parse_bootstrap_servers(settings))
    advertised = {address for addresses in of_bootstrap.values() for address in addresses or ()}
    of_others = visit(
        sorted(advertised - of_bootstrap.keys()),
        why=", advertised by the brokers",
        remedy=f"{_OPERATOR} whether it is running, and to check `advertised` of the listener",
    )
    have_all_answered = None not in [*of_bootstrap.values(), *of_others.values()]
    return have_all_answered, [server for server, addresses in of_bootstrap.items() if addresses]


def _check_key_exchange(settings: dict[str, str], reached: list[str]) -> bool:
    # This Python's TLS library is not the client's: either may have what the other lacks.
    servers = reached or list(_REFUSED_HANDSHAKE)
    if not servers or not requires_hybrid_key_exchange(servers[0]):
        return True
    check = partial(check_client_hybrid_support, is_java_config(settings))
    return run_and_print_check("key exchange", check) is not None


def _check_acls(
    send: Callable[[bytes], bytes], principal: str, topic: str | None, group: str | None
) -> bool:
    if group:
        acls = {"consumes": topic or "TOPIC", "groups": group}
    else:
        acls = {"produces": topic or "TOPIC"}
    allow = partial(suggest_acl_fix, send, principal, acls)
    results = []
    if topic:
        topic_check = partial(check_topic_access, send, topic, bool(group), allow)
        results.append(run_and_print_check(f"topic {topic}", topic_check))
    if group:
        group_check = partial(check_group_access, send, group, allow)
        results.append(run_and_print_check(f"group {group}", group_check))
    return None not in results


def _check_bundle_lets_writer_write(
    send: Callable[[bytes], bytes], path: Path, settings: dict[str, str], topic: str
) -> bool:
    """Report a reader's librdkafka properties, at *path* or beside it, if the client may write."""
    is_in_use = is_reader_config(settings)
    file = path if is_in_use else path.with_name("librdkafka.properties")
    # Other checks report errors of the brokers and the topic, and the file beside may be unused.
    with suppress(OSError, ValueError, ClientSetupError, ProtocolError):
        if is_reader_config(parse_client_properties(file.read_bytes())):
            operations = parse_metadata(send(metadata_request([topic]))).operations
            if operations.get(topic, 0) & _WRITE:
                print(
                    f"{'FAIL' if is_in_use else 'note'}  {file}: it is from a reader's bundle, so "
                    f"librdkafka cannot write to {topic}\n"
                    f"      remove its line transactional.id, or {_RENEW}"
                )
                return not is_in_use
    return True


def main() -> int:
    args = _parse_arguments()
    # Names from files may have characters that the terminal cannot encode.
    cast(TextIOWrapper, sys.stdout).reconfigure(errors="backslashreplace")
    given = args.properties or _find_properties_beside_script()
    path, is_application_sound = _follow_spring_import(given)

    # Without settings and credentials, nothing else can be checked.
    client = run_and_print_check(str(path), partial(load_client_config, path))
    if client is None:
        return 1
    settings, context = client
    if settings.get("sasl.mechanism") == MECHANISM and not _check_token(path, settings):
        return 1

    # These checks continue after a failure. Each prints its result, and returns whether it passed.
    passed = [_check_file_permissions(path, settings), _check_message_encryption(path, args.topic)]
    have_all_answered, reached = _check_brokers(settings, context)
    passed.append(have_all_answered)
    passed.append(_check_key_exchange(settings, reached))
    if reached:
        send = partial(send_authenticated_request, settings, context, reached[0])
        principal = find_client_principal(path, settings)
        passed.append(_check_acls(send, principal, args.topic, args.group))
        if args.topic:
            passed.append(_check_bundle_lets_writer_write(send, path, settings, args.topic))
    return 0 if is_application_sound and all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
