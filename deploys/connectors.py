"""Apply the declared Kafka Connect connectors.

pyinfra INVENTORY deploys/connectors.py

First run deploys/site.py, which installs plugins and issues certificates, and deploys/access.py,
which creates the connectors' ACLs. Shows additions (+) and removals (-); --dry only previews them.
Undeclared connectors are deleted, which needs approval. Repeat the command to finish an
interrupted run. See `strongbox help connect`.
"""

from strongbox.deploys import connectors

connectors()
