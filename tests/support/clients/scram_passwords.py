"""Sets a SCRAM password on a lab as `kafka-cli` advises: from a file, not in its arguments."""

_FILE = "/srv/strongbox/kafka/tmp/secret"


def set_password_by_hand(cluster, user, password, host="kafka1"):
    script = f"""set -e
        trap 'rm {_FILE}' EXIT
        umask 077; cat >{_FILE}; chown kafka:kafka {_FILE}
        kafka-cli configs --alter --entity-type users --entity-name {user} \\
            --add-config-file {_FILE} </dev/null"""
    cluster.ssh(host, script, stdin=f"SCRAM-SHA-512=iterations=4096,password={password}\n")
