"""The state of an AppRole login to Vault: its token, and the secret ID that was last refused."""

from __future__ import annotations

import re
from math import inf
from pathlib import Path
from time import monotonic

from strongbox_messages import secret_file
from strongbox_messages.custody.protocol import DeniedError, UnavailableError
from strongbox_messages.errors import SettingsError

_PATH = re.compile(r"/?\w[\w.-]*(/\w[\w.-]*)*/?", re.ASCII)
# Five wrong secret IDs lock a role out for all instances. Vault forgets them after 15 minutes.
_RETRY_REFUSED = 16 * 60.0


class AppRole:
    """Holds the credentials and the token of an AppRole login.

    :param mount: ``NAME``, ``auth/NAME``, or ``NAMESPACE/auth/NAME`` if it is not in the transit
        engine's namespace.
    :raises SettingsError:
    """

    def __init__(self, role_id: str, secret_id_file: Path, mount: str = "approle") -> None:
        if not _PATH.fullmatch(mount):
            raise SettingsError(
                "strongbox.vault.approle: must be the path of a mount, such as approle"
            )
        mount = mount.strip("/")
        self.role_id, self._file, self.token = role_id, secret_id_file, ""
        self.login_path = f"{mount}/login" if "/auth/" in f"/{mount}" else f"auth/{mount}/login"
        self.has_own_namespace = not self.login_path.startswith("auth/")
        self._refused = "", -inf  # a secret ID, and until when it is not sent again

    def read_secret_id(self, what: str) -> str:
        """Return the secret ID in the file, which may have been replaced since the last login.

        :raises KeyProviderError: if it cannot be read, is malformed, or was refused recently.
        """
        try:
            secret_id = secret_file.read(self._file, "Vault secret ID").strip()
        except SettingsError as error:
            raise UnavailableError(str(error)) from None
        if not secret_id or not secret_id.isprintable() or secret_id[0] in '{"':
            raise UnavailableError(
                f"Vault secret ID {self._file}: the file must hold one line with the ID"
            )
        if secret_id == self._refused[0] and monotonic() < self._refused[1]:
            raise self._wrong_secret_id(what)
        return secret_id

    def refusal(self, secret_id: str, status: int, what: str) -> DeniedError:
        """Return the error for a refused login, and remember a secret ID that was at fault."""
        if status == 400:
            self._refused = secret_id, monotonic() + _RETRY_REFUSED
            return self._wrong_secret_id(what)
        return DeniedError(
            f"{what}: Vault refuses the AppRole login: the role is locked out, or "
            "strongbox.vault.approle or strongbox.vault.namespace is wrong"
        )

    def _wrong_secret_id(self, what: str) -> DeniedError:
        return DeniedError(
            f"{what}: Vault refuses the AppRole login: check strongbox.vault.role.id, and put a "
            f"new secret ID into {self._file}"
        )
