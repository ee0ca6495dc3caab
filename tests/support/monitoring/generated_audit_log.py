"""Writes a busy broker's audit log, in the format of AuditFiles.java."""

import hashlib
import os
import random
from pathlib import Path

from strongbox.roles.audit.host.log_files import apply_log_retention, log_file_name

HOUR_MS, PERIOD_MS = 3_600_000, 900_000
LOG = "kafka-1.example.com kafka"
_COUNTED = (
    b'{"activity_id":2,"actor":{"user":{"name":"application-%d"}},"api":{"operation":"Fetch"},'
    b'"category_uid":6,"class_uid":6003,"count":%d,"dst_endpoint":{"hostname":'
    b'"kafka-1.example.com","interface_name":"CLIENT","svc_name":"kafka"},"end_time":%d,'
    b'"metadata":{"product":{"name":"kafka-strongbox","vendor_name":"kafka-strongbox"},'
    b'"sequence":%d,"uid":"5f0c4a9d2b7e61c8-%d","version":"1.1.0"},"resources":[{"data":'
    b'{"count":%d},"name":"payments.topic-%d","type":"TOPIC"},{"data":{"count":%d},"name":'
    b'"orders.topic-%d","type":"TOPIC"}],"severity_id":1,"src_endpoint":{"ip":"10.1.%d.%d",'
    b'"name":"consumer-%d"},"start_time":%d,"status_id":1,"time":%d,"type_uid":600302,'
    b'"unmapped":{"previous":"%s"}}'
)


def write_log(folder, times, clients):
    """Log one event for each client at each of *times*, four times to a file. An application has 20
    clients. Return the checkpoints of the last event.
    """
    sequence, previous, bits = 0, "", random.Random(0).getrandbits
    for period, time in enumerate(times):
        path = Path(folder, log_file_name((times[0] + period // 4 * HOUR_MS) / 1000))
        with path.open("ab") as file:
            for client in range(clients):
                sequence, application, count = sequence + 1, client // 20, 1000 + bits(12)
                line = _COUNTED % (
                    application, 2 * count, time - bits(10), sequence, sequence, count, application,
                    count, application, *divmod(client * 7919 % 65_536, 256), client,
                    time - PERIOD_MS + bits(10), time, previous.encode(),
                )  # fmt: skip
                previous = hashlib.sha256(line).hexdigest()
                file.write(line + b"\n")
        os.utime(path, (time / 1000,) * 2)
    return {LOG: (sequence, previous)}


def compress_log(folder):
    """Run the retention job, which compresses the files that are more than a day old."""
    apply_log_retention({"receiver": None, "keep": {"days": 3650}}, str(folder), 1, 1000)
