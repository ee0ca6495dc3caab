"""Limits paramiko to the SSH algorithms that are enabled for a host.

Its own ``disabled_algorithms`` is not enough. With it, paramiko still accepts and sends signatures
with SHA-1 (CVE-2026-44405), and no longer asks for the RSA key that ``known_hosts`` has.
"""

from __future__ import annotations

from typing import Any

from paramiko import AuthenticationException, BadHostKeyException, Message, SSHException, Transport
from paramiko.common import cMSG_USERAUTH_REQUEST

from strongbox.engine.ssh.algorithms import (
    CIPHERS,
    HOST_KEYS,
    KEX,
    LOGIN_KEYS,
    MACS,
    Algorithms,
    advise_on_algorithms,
    apply_option,
    find_missing_algorithms,
    is_weak,
)

_CERTIFICATE = "-cert-v01@openssh.com"
_PARAMIKO_LISTS = {
    KEX: "kex", HOST_KEYS: "keys", CIPHERS: "ciphers", MACS: "macs", LOGIN_KEYS: "pubkeys",
}  # fmt: skip
_SERVER_LISTS = {
    KEX: "kex_algo_list", HOST_KEYS: "server_key_algo_list",
    CIPHERS: "server_encrypt_algo_list", MACS: "server_mac_algo_list",
}  # fmt: skip
_ALIASES = {"curve25519-sha256": "curve25519-sha256@libssh.org"}
_WITHOUT_SHA1 = (
    "needs SSH algorithms with SHA-1, which paramiko 5 has removed: update its SSH server, or "
    "install the paramiko of requirements.lock"
)
_ONLY_POST_QUANTUM = (
    "offers only post-quantum SSH key exchange, which paramiko lacks: add ecdh-sha2-nistp384 to "
    "the KexAlgorithms of its SSH server; on RHEL, use another crypto policy than FUTURE"
)
# paramiko's stubs leave out the members that are overridden here.
_Transport: Any = Transport


def _get_key_type(algorithm: str) -> str:
    return "ssh-rsa" if "rsa" in algorithm else algorithm


class LimitedTransport(_Transport):  # type: ignore[misc]
    """A client's transport that uses SHA-1, MD5 and CBC only if `configured` names them.

    :param alias: the server's name in the SSH configuration.
    :param configured: the values of the algorithm options that are set for the server.
    :param known_key_type: the type of host key to ask for, unless paramiko has a key itself.
    :ivar enabled: the algorithms in use, by option.
    """

    def __init__(
        self,
        sock: Any,
        *,
        alias: str,
        configured: dict[str, str],
        known_key_type: str = "",
        **more: Any,
    ) -> None:
        super().__init__(sock, **more)
        self.alias, self._known_key_type = alias, known_key_type
        self._supported: dict[str, list[str]] = {}
        self.enabled: dict[str, list[str]] = {}
        for option, kind in _PARAMIKO_LISTS.items():
            supported = sorted(self._filter_algorithm(kind), key=is_weak)
            if option == LOGIN_KEYS and "ssh-rsa" in supported:
                supported.append(f"ssh-rsa{_CERTIFICATE}")
            named = [
                _ALIASES.get(it, it) for it in apply_option(configured.get(option, ""), supported)
            ]
            usable = [name for name in dict.fromkeys(named) if name in supported]
            self._supported[option] = supported
            # A list that suits only OpenSSH, such as ChaCha20 alone, must not prevent the login.
            self.enabled[option] = usable or apply_option("", supported)
        self._server_offer: Algorithms = {}
        self._needed_for_login = ""
        self._is_rsa_rejected = False

    @property
    def preferred_kex(self) -> tuple[str, ...]:
        return tuple(self.enabled[KEX])

    @property
    def preferred_ciphers(self) -> tuple[str, ...]:
        return tuple(self.enabled[CIPHERS])

    @property
    def preferred_macs(self) -> tuple[str, ...]:
        return tuple(self.enabled[MACS])

    def _get_known_key_type(self) -> str:
        """Return the type of the host's key in known_hosts, which the client moves to the front.

        For RSA, paramiko 5 puts a signature algorithm there.
        """
        return _get_key_type(self._known_key_type or self._preferred_keys[0])

    @property
    def preferred_keys(self) -> tuple[str, ...]:
        known = self._get_known_key_type()
        names = sorted(self.enabled[HOST_KEYS], key=lambda name: _get_key_type(name) != known)
        return (*names, *(name + _CERTIFICATE for name in names if not is_weak(name)))

    @property
    def preferred_pubkeys(self) -> tuple[str, ...]:
        names = [name.removesuffix(_CERTIFICATE) for name in self.enabled[LOGIN_KEYS]]
        if "server-sig-algs" not in self.server_extensions:
            # paramiko takes the first. As ssh does, assume that such a server has no SHA-2.
            names.sort(key=is_weak, reverse=True)
        return tuple(names)

    def _really_parse_kex_init(self, m: Message, ignore_first_byte: bool = False) -> Any:
        parsed = super()._really_parse_kex_init(m, ignore_first_byte)
        if not ignore_first_byte:  # otherwise it is our own
            self._server_offer = {key: [*parsed[it]] for key, it in _SERVER_LISTS.items()}
        return parsed

    def _verify_key(self, host_key: bytes, sig: bytes) -> None:
        if is_weak(Message(sig).get_text()) and "ssh-rsa" not in self.enabled[HOST_KEYS]:
            self._server_offer = {HOST_KEYS: ["ssh-rsa"]}  # whatever it has claimed
            raise SSHException("the host signed with SHA-1")
        super()._verify_key(host_key, sig)

    def _parse_ext_info(self, msg: Message) -> None:
        super()._parse_ext_info(msg)
        accepted = self.server_extensions.get("server-sig-algs", b"").split(b",")
        if not any(name.encode() in accepted for name in self.preferred_pubkeys if "rsa" in name):
            # paramiko would disconnect at an RSA key, and never try the next one.
            self._is_rsa_rejected = bool(self.server_extensions.pop("server-sig-algs", None))

    def _send_message(self, data: Message) -> None:
        if not self.authenticated and data.asbytes().startswith(cMSG_USERAUTH_REQUEST):
            data = self._withhold_weak_signature(data)
        super()._send_message(data)

    def _withhold_weak_signature(self, data: Message) -> Message:
        """Return a login request, or one without a key if its signature must not be sent.

        paramiko signs with SHA-1 for a certificate and OpenSSH before 7.8, as do old agents.
        """
        request = Message(data.asbytes()[1:])
        user, service, method = request.get_text(), request.get_text(), request.get_text()
        if method != "publickey" or not request.get_boolean():
            return data
        algorithm, _key = request.get_text(), request.get_binary()
        signature = Message(request.get_binary()).get_text()
        needed = signature + (_CERTIFICATE if algorithm.endswith(_CERTIFICATE) else "")
        if not is_weak(signature):
            if "rsa" in signature and "server-sig-algs" not in self.server_extensions:
                self._needed_for_login = needed.replace(signature, "ssh-rsa")
            if not ("rsa" in signature and self._is_rsa_rejected):
                return data
        elif needed in self.enabled[LOGIN_KEYS]:
            return data
        elif "rsa" in signature:
            self._needed_for_login = needed
        empty = Message()
        empty.add_byte(cMSG_USERAUTH_REQUEST)
        for text in (user, service, "none"):
            empty.add_string(text)
        return empty

    def explain_failure(self, error: Exception) -> SSHException | None:
        """Return an error that names the lines to add, if `error` is due to an algorithm."""
        offer = self._server_offer
        if isinstance(error, BadHostKeyException):
            # The host may have the known key too, but not with an algorithm that is enabled.
            known = self._get_known_key_type()
            offer = {HOST_KEYS: [it for it in offer[HOST_KEYS] if _get_key_type(it) == known]}
        exchanges = set(offer.get(KEX, ()))
        is_post_quantum = any(name.startswith(("mlkem", "sntrup")) for name in exchanges)
        if is_post_quantum and exchanges.isdisjoint(self._supported[KEX]):
            return SSHException(f"{self.alias} {_ONLY_POST_QUANTUM}")
        if "ssh-rsa" not in self._supported[HOST_KEYS]:
            for option in (KEX, HOST_KEYS):
                names = set(offer.get(option, ()))
                if names.isdisjoint(self._supported[option]) and any(map(is_weak, names)):
                    return SSHException(f"{self.alias} {_WITHOUT_SHA1}")
        if missing := find_missing_algorithms(self.enabled, offer, self._supported):
            return SSHException(advise_on_algorithms(self.alias, missing))
        if self._needed_for_login and not self.authenticated:
            if self._needed_for_login in self._supported[LOGIN_KEYS]:
                advice = advise_on_algorithms(self.alias, {LOGIN_KEYS: self._needed_for_login})
            else:
                advice = f"{self.alias} {_WITHOUT_SHA1}"
            return AuthenticationException(f"if the host authorizes your RSA key, {advice}")
        return None
