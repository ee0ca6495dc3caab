"""What to write in place of a variable of Ansible or cp-ansible. Pure.

By its spelling alone, such a name is closest to an unrelated setting.
"""

from __future__ import annotations

import re

_BROKER = "(?:kafka_broker|kafka)"
_CONTROLLER = "kafka_controller"
_CONNECT = "kafka_connect"
_JAVA_ARGS = "(?:custom_java_args|java_args|opts)"
_TLS = (
    "TLS is always on, with certificates from the cluster's CAs: see `strongbox help certificates`"
)
#: Patterns of names, each with the setting that has its job.
_SETTINGS = (
    ("ansible_(?:ssh_)?host", "ssh_hostname"),
    ("ansible_(?:ssh_)?port", "ssh_port"),
    ("ansible_(?:ssh_)?user|remote_user", "ssh_user"),
    ("ansible_(?:ssh_)?private_key_file", "ssh_key"),
    ("ansible_(?:ssh_)?host_key_checking", "ssh_strict_host_key_checking"),
    ("ansible_(?:become|sudo)_pass(?:word)?", "common_sudo_password_file"),
    ("ansible_(?:fqdn|hostname)|inventory_hostname|hostname", "common_hostname"),
    (f"{_BROKER}_(?:custom_|final_)?properties", "kafka_config"),
    (f"{_CONNECT}_(?:custom_|final_)?properties", "connect_config"),
    (f"{_BROKER}_custom_listeners|kafka_broker_listeners", "kafka_listeners"),
    (f"{_BROKER}_{_JAVA_ARGS}", "kafka_jvm_options"),
    (f"{_CONTROLLER}_{_JAVA_ARGS}", "controller_jvm_options"),
    (f"{_CONNECT}_{_JAVA_ARGS}", "connect_jvm_options"),
    (f"zookeeper_{_JAVA_ARGS}", "zookeeper_jvm_options"),
    ("kafka_broker_service_environment_overrides|kafka_heap_opts", "kafka_heap"),
    (f"{_CONTROLLER}_service_environment_overrides", "controller_heap"),
    (f"{_CONNECT}_service_environment_overrides", "connect_heap"),
    ("zookeeper_service_environment_overrides", "zookeeper_heap"),
    (f"{_BROKER}_topics|topics", "access_topics"),
    (f"{_BROKER}_acls|acls", "access_acls"),
    (f"{_BROKER}_quotas|quotas", "access_quotas"),
    ("broker_id", "kafka_broker_id"),
    (f"{_CONTROLLER}_port", "controller_port"),
    (f"{_CONNECT}_rest_port", "connect_port"),
    (f"{_CONNECT}_connectors", "connectors"),
    (f"{_CONNECT}_(?:confluent_hub_)?plugins(?:_remote|_path)?", "connect_plugins"),
    ("kafka_broker_default_internal_replication_factor", "kafka_default_replication_factor"),
    ("sasl_(?:scram(?:256)?|plain)_users", "kafka_users"),
    ("ssl_mutual_auth_enabled|ssl_client_authentication", "kafka_client_auth"),
    (r"(?:\w+_)?jmxexporter_\w+|jolokia_enabled", "metrics_port"),
    ("confluent_(?:package_version|archive_file_source)|kafka_version", "kafka_archive"),
    ("custom_java_path", "common_java"),
)
#: Patterns of names that no single setting replaces, each with what to do.
_ADVICE = (
    (
        "ansible_ssh_(?:common_|extra_)?args",
        "put SSH options into ~/.ssh/config, or into the file that ssh_config_file names",
    ),
    ("ansible_(?:ssh_)?pass(?:word)?", "log in with a key: set ssh_key, or use an SSH agent"),
    (r"ansible_become\w*", "every run uses sudo: remove it"),
    (r"ansible_\w+", "only Ansible reads it: remove it"),
    ("node_id", "set kafka_broker_id or controller_id"),
    ("sasl_protocol", "set `auth` in kafka_listeners"),
    (r"(?:\w+_)?ssl_(?:enabled|custom_certs|provided_\w+|\w+_filepath)", _TLS),
    (
        f"{_CONTROLLER}_custom_properties",
        "controllers take the properties that apply to them from kafka_config",
    ),
    (
        "zookeeper_custom_properties",
        "ZooKeeper has a setting for each property: see `strongbox settings zookeeper`",
    ),
    (
        r"(?:confluent|ksql|control_center|kafka_rest|schema_registry|mds|rbac)_\w+",
        "it is for Confluent Platform, which strongbox does not install: remove it",
    ),
)


def advise_on_ansible_name(name: str) -> str:
    """Return what to write instead of a name that Ansible or cp-ansible has; else nothing."""
    for pattern, setting in _SETTINGS:
        if re.fullmatch(pattern, name):
            return f"did you mean {setting!r}?"
    return next((advice for pattern, advice in _ADVICE if re.fullmatch(pattern, name)), "")
