"""Crash brokers to test that no data leaks to disk. For labs and staging only.

strongbox prove INVENTORY --confirm CLUSTER

Sends canary messages, makes each broker in turn run out of memory and crash, and searches every
host for leaked data. Then runs the checks. See `strongbox help verify`.
"""

from strongbox.deploys import prove

prove()
