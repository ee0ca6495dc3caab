"""Settings for all hosts: see `strongbox help settings`.

Never put a secret here. Name the file or command that supplies it instead.
"""

tls_key_type = "ec-p256"
tls_store_type = "pem"

# Refuse unknown SSH host keys. By default pyinfra trusts a key on first use.
ssh_strict_host_key_checking = "yes"

# Stricter than the defaults, which keep older folders working.
common_refuse_tracked_secrets = True
common_refuse_unknown_bastions = True
kafka_config_complete = True

# With metrics_port: keeps one host's node_exporter from passing as another's.
metrics_name_per_host = True

# When hosts unlock at boot with Vault or KMIP: the TPM releases their credential only in the same
# Secure Boot state. Remove this for hosts without a TPM. See `strongbox help boot-unlock`.
volumes_unlock_pcrs = [7]

# Verification reports service logs that cover fewer days, and keys that are older.
redaction_log_days = 365
evidence_cryptoperiod_days = {
    "machine": 365,
    "recovery": 730,
    "volume": 730,
    "certificate": 365,
    "ca": 1825,
    "signing": 730,
}

# `strongbox readiness` lists what production also needs, such as a SIEM and signed reports.
