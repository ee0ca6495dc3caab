_all = {'common_cluster': 'payments', 'zookeeper_archive': 'dist/kafka_2.13-3.9.2.tgz', 'kafka_archive': 'dist/kafka_2.13-3.9.2.tgz', 'volumes_unencrypted': True}
zookeepers = [("zk1", _all | {"common_hostname": "zk1.test", "zookeeper_id": 1})]
brokers = [
    (f"kafka{n}", _all | {"common_hostname": f"kafka{n}.test", "kafka_broker_id": n})
    for n in (1, 2, 3)
]
