"""The programs that are sent to hosts, for several test files."""

from pathlib import Path

import strongbox
from strongbox.roles.clients.standalone import check_connection, oidc_login
from strongbox.roles.volumes.boot import open_at_boot, unlock_key_server

PACKAGE = Path(strongbox.__file__).parent
STANDALONE = [
    Path(module.__file__)
    for module in (check_connection, oidc_login, open_at_boot, unlock_key_server)
]
CALLED = [path for path in PACKAGE.rglob("host/*.py") if path.name != "__init__.py"]
SENT = [*CALLED, *STANDALONE]
