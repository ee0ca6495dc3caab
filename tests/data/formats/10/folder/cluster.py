_all = {'common_cluster': 'payments', 'zookeeper_archive': 'dist/kafka_2.13-3.9.2.tgz', 'kafka_archive': 'dist/kafka_2.13-3.9.2.tgz', 'volumes_unencrypted': True, 'access_acls': {'billing': {'consumes': ['orders']}}, 'messages_topics': {'orders': {'keys': ['age:orders'], 'writers': ['payments'], 'readers': ['billing']}}, 'messages_age_recipients': {'orders': ['age1d42y3w9a7m6k9ju3asmenkn8g80ktpxxu400vuafa5sma7n0zaxqtpv5te']}, 'messages_age_identity_file': '/etc/reader.age'}
zookeepers = [("zk1", _all | {"common_hostname": "zk1.test", "zookeeper_id": 1})]
brokers = [
    (f"kafka{n}", _all | {"common_hostname": f"kafka{n}.test", "kafka_broker_id": n})
    for n in (1, 2, 3)
]
