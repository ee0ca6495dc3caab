"""Apply the declared Kafka Connect connectors.

Run it after deploys/site.py, which installs plugins and issues certificates, and deploys/access.py,
which creates the connectors' ACLs. Prints additions (+) and removals (-). Undeclared connectors are
kept unless connectors_complete is set. See `strongbox help connect`.

Example:
    pyinfra INVENTORY deploys/connectors.py
"""

from strongbox.roles.connect.files import USER
from strongbox.roles.connectors.deploy import declare
from strongbox.runtime.session import begin
from strongbox.wiring import site
from strongbox.wiring.connectors import questions, read


def connectors() -> None:
    cluster = begin()
    declare(
        questions(cluster),
        USER,
        lambda: read(cluster, lambda name: site(cluster, name).certificates),
    )
