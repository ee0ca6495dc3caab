"""Settings for all hosts: see `strongbox help settings`.

Never put a secret here. Name the file or command that supplies it instead.
"""

tls_key_type = "ec-p256"
tls_store_type = "pem"

# Refuse unknown SSH host keys. By default pyinfra trusts a key on first use.
ssh_strict_host_key_checking = "yes"
