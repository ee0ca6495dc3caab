"""Write a Java heap dump of one host's service.

pyinfra INVENTORY deploys/heap_dump.py --data hardening_heap_dump=HOST

The dump contains keys and messages in clear text. It is stored on the encrypted volume, readable
only by root, and deleted after hardening_heap_dump_minutes. See `strongbox help hardening`.
"""

from strongbox.deploys import heap_dump

heap_dump()
