"""Apply the declared topics, ACLs and quotas.

pyinfra INVENTORY deploys/access.py

Shows additions (+) and removals (-); --dry only previews them. Undeclared ACLs are removed, which
needs approval. A topic is deleted only with --data access_delete_topics=NAME.
Repeat the command to finish an interrupted run. See
`strongbox help topics-acls-quotas`.
"""

from strongbox.deploys import access

access()
