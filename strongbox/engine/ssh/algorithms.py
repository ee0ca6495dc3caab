"""Decides which SSH algorithms are weak, and words the configuration that enables them. Pure.

A weak algorithm is offered only to a host for which a line of the SSH configuration names it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase

KEX, HOST_KEYS, CIPHERS, MACS, LOGIN_KEYS = OPTIONS = (
    "KexAlgorithms", "HostKeyAlgorithms", "Ciphers", "MACs", "PubkeyAcceptedAlgorithms",
)  # fmt: skip
#: Names of algorithms, by one of `OPTIONS`.
Algorithms = Mapping[str, Sequence[str]]
#: What an error may suggest, best first. A server's own names are never printed, as anyone on the
#: route can forge them.
LEGACY: Algorithms = {
    KEX: (
        "diffie-hellman-group14-sha1", "diffie-hellman-group-exchange-sha1",
        "diffie-hellman-group1-sha1",
    ),
    HOST_KEYS: ("ssh-rsa",),
    CIPHERS: ("aes256-cbc", "aes192-cbc", "aes128-cbc", "3des-cbc"),
    MACS: (
        "hmac-sha1-etm@openssh.com", "hmac-sha1", "hmac-sha1-96-etm@openssh.com", "hmac-sha1-96",
        "hmac-md5-etm@openssh.com", "hmac-md5", "hmac-md5-96-etm@openssh.com", "hmac-md5-96",
    ),
}  # fmt: skip
# The signatures ssh-rsa and ssh-dss use SHA-1, as do those of their certificates.
_WEAK = re.compile(r"sha1|md5|cbc|^ssh-(rsa|dss)")
#: Matches an option that lists algorithms, also under its name before OpenSSH 8.5.
OPTION_PATTERN = (
    "ciphers|macs|(?:gssapi)?kexalgorithms|hostkeyalgorithms|casignaturealgorithms"
    "|(?:pubkey|hostbased)(?:acceptedalgorithms|acceptedkeytypes|keytypes)"
)


def is_weak(name: str) -> bool:
    """Return whether an algorithm uses SHA-1, MD5 or CBC."""
    return bool(_WEAK.search(name))


def normalize_option(option: str) -> str:
    """Return an option's current name, in lower case."""
    return re.sub("(accepted)?keytypes$", "acceptedalgorithms", option.lower())


def apply_option(value: str, defaults: Sequence[str]) -> list[str]:
    """Return the algorithms that an option's value selects, with the strong ones of `defaults`."""
    strong = [name for name in defaults if not is_weak(name)]
    named = value.lstrip("+-^").split(",")
    if value.startswith("-"):
        return [name for name in strong if not any(fnmatchcase(name, it) for it in named)]
    if not value or value.startswith("+"):
        named = strong + named
    elif value.startswith("^"):
        named += strong
    return [name for name in dict.fromkeys(named) if name]


def read_algorithms(options: Mapping[str, str]) -> Algorithms:
    """Return the algorithms in the output of ``ssh -G``, which is given by option."""
    values = {normalize_option(option): value for option, value in options.items()}
    return {option: values.get(option.lower(), "").split(",") for option in OPTIONS}


def describe_weak_algorithms(whom: str, enabled: Algorithms) -> list[str]:
    """Return a line for the report's weaker settings if any of `enabled` is weak."""
    weak = dict.fromkeys(name for names in enabled.values() for name in names if is_weak(name))
    if not weak:
        return []
    return [
        f"ssh_config for {whom} = {','.join(weak)}: The operator's SSH configuration allows "
        "SHA-1, MD5 or CBC."
    ]


def find_missing_algorithms(
    ours: Algorithms, theirs: Algorithms, candidates: Algorithms
) -> dict[str, str]:
    """Return the first of `candidates` that the server has, for each option without a match."""
    missing = {}
    for option, offered in theirs.items():
        usable = [name for name in candidates[option] if name in offered]
        if usable and set(offered).isdisjoint(ours[option]):
            missing[option] = usable[0]
    if missing.get(HOST_KEYS) == "ssh-rsa" and "ssh-rsa" not in ours.get(LOGIN_KEYS, ()):
        missing[LOGIN_KEYS] = "ssh-rsa"  # a server that cannot sign with SHA-2 cannot verify it
    return missing


def advise_on_algorithms(host: str, missing: Mapping[str, str]) -> str:
    """Return one line with the SSH configuration that enables `missing` for `host` alone."""
    lines = [f"`{option} +{name}`" for option, name in missing.items()]
    if any(map(is_weak, missing.values())):
        cause = "with SHA-1, MD5 or CBC: update its SSH server, or add"
    else:
        cause = "that are not enabled: add"
    return (
        f"{host} needs SSH algorithms {cause} these lines to the SSH configuration, before other "
        f"values of these options: `Host {host}`, {', '.join(lines)}"
    )
