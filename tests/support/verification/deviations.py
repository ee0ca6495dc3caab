"""Ways in which a cluster can differ from its declaration, and the check that must notice each."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

# Installs a package, and offers a newer version in a mirror on the host's own disk.
UPDATE = """\
set -e
build() {
mkdir -p /tmp/sample/DEBIAN /srv/mirror
printf 'Package: sample\\nVersion: %s\\nArchitecture: all\\nMaintainer: nobody\\n' $1 \
>/tmp/sample/DEBIAN/control
echo 'Description: a sample' >>/tmp/sample/DEBIAN/control
dpkg-deb --build /tmp/sample /srv/mirror/sample-$1.deb; }
build 1; dpkg -i /srv/mirror/sample-1.deb; build 2; cd /srv/mirror; rm sample-1.deb
{ dpkg-deb --field sample-2.deb; echo "Filename: ./sample-2.deb"
echo "Size: $(stat -c %s sample-2.deb)"; echo "SHA256: $(sha256sum <sample-2.deb | cut -d' ' -f1)"
} >Packages
rm -rf /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] file:/srv/mirror ./' >/etc/apt/sources.list
"""
_OWN = {"kafka": "server.properties", "zookeeper": "zoo.cfg"}


@dataclass(frozen=True)
class Deviation:
    """
    :param finds: the ID of the check that must report it for that host.
    :param also: the IDs of other checks that report it too.
    :param everywhere: the IDs of checks that report it for every broker.
    :param do: a shell script for root; `undo` reverts it.
    :param directives: lines of the unit, which are there only while the service starts.
    :param options: JVM options, likewise.
    :param config: lines at the end of the service's configuration, likewise.
    """

    what: str
    host: str
    finds: str
    also: tuple[str, ...] = ()
    everywhere: tuple[str, ...] = ()
    do: str = ""
    undo: str = ""
    directives: tuple[str, ...] = ()
    options: tuple[str, ...] = ()
    config: tuple[str, ...] = ()

    @property
    def restarts(self) -> bool:
        return bool(self.directives or self.options or self.config)

    @property
    def needs_zookeeper(self) -> bool:
        return self.host.startswith("zk") or "zookeeper" in self.do

    @property
    def is_slow(self) -> bool:
        """Whether it starts one of Kafka's tools, which takes seconds."""
        return self.undo.startswith("kafka-cli")

    def findings(self, brokers: Iterable[str]) -> Iterator[tuple[str, str]]:
        yield from ((check, self.host) for check in (self.finds, *self.also))
        yield from ((check, broker) for check in self.everywhere for broker in brokers)
        if self.options:
            yield "service.options", self.host
        if self.config:
            yield "service.current", self.host


def _file(path: str, change: str) -> dict[str, str]:
    """Return scripts that change a file, and restore it with all its attributes."""
    kept = f"/root/{path.replace('/', '_')}"
    return {"do": f"cp -a {path} {kept}; {change}", "undo": f"mv -fT {kept} {path}"}


def _below(path: str, make: str) -> dict[str, str]:
    return {"do": make, "undo": f"rm -f {path}"}


_KAFKA, _ZOOKEEPER = "/srv/strongbox/kafka", "/srv/strongbox/zookeeper"
_CONFIG = "/etc/strongbox"
# user::rw- user:nobody:r-- group::r-- mask::r-- other::---, as the kernel stores it.
_ACL = (
    "python3 -c 'import os,struct;e=[(1,6,-1),(2,4,65534),(4,4,-1),(16,4,-1),(32,0,-1)];"
    'os.setxattr("{path}","system.posix_acl_access",struct.pack("<I",2)'
    '+b"".join(struct.pack("<HHi",*x) for x in e))\''
)
_EDITED = (
    "f=$(ls /srv/strongbox/host-audit/audit-*.jsonl | head -1); "
    "at=$(grep -abo -m1 'severity_id.:{}' $f | cut -d: -f1); "
    "printf {} | dd of=$f bs=1 seek=$((at + 13)) conv=notrunc status=none"
)

ON_DISK = (
    Deviation("a configuration that others can read", "kafka1", "files.mode",
              do=f"chmod 644 {_CONFIG}/kafka/server.properties",
              undo=f"chmod 640 {_CONFIG}/kafka/server.properties"),
    Deviation("an open folder", "zk1", "files.mode",
              do=f"chmod 755 {_ZOOKEEPER}", undo=f"chmod 750 {_ZOOKEEPER}"),
    Deviation("a controller's configuration that others can read", "controller1", "files.mode",
              do=f"chmod 644 {_CONFIG}/kafka-controller/controller.properties",
              undo=f"chmod 640 {_CONFIG}/kafka-controller/controller.properties"),
    Deviation("a configuration that its service owns", "kafka1", "files.owner",
              do=f"chown kafka {_CONFIG}/kafka/log4j.properties",
              undo=f"chown root {_CONFIG}/kafka/log4j.properties"),
    Deviation("a folder of another group", "zk1", "files.owner",
              do=f"chgrp daemon {_ZOOKEEPER}/tls", undo=f"chgrp zookeeper {_ZOOKEEPER}/tls"),
    Deviation("a changed tool", "kafka1", "files.content",
              **_file("/usr/local/bin/kafka-cli", "echo >>/usr/local/bin/kafka-cli")),
    Deviation("a missing file", "kafka2", "files.content",
              **_file(f"{_CONFIG}/kafka/cli-log4j.properties",
                      f"rm {_CONFIG}/kafka/cli-log4j.properties")),
    Deviation("a more verbose logger in the configuration", "kafka3", "files.content",
              **_file(f"{_CONFIG}/kafka/log4j.properties",
                      f"sed -i '/request-logger.level=/s/WARN/DEBUG/' "
                      f"{_CONFIG}/kafka/log4j.properties")),
    Deviation("an ACL on a managed file", "kafka1", "files.acl",
              **_file(f"{_CONFIG}/kafka/cli.properties",
                      _ACL.format(path=f"{_CONFIG}/kafka/cli.properties"))),
    Deviation("an ACL on a key", "zk1", "files.acl",
              **_file(f"{_ZOOKEEPER}/tls/server.pem",
                      _ACL.format(path=f"{_ZOOKEEPER}/tls/server.pem"))),
    Deviation("a link out of the volume", "kafka1", "files.links",
              **_below(f"{_KAFKA}/tmp/link", f"ln -s /var/tmp {_KAFKA}/tmp/link; "
                                            f"chown -h kafka:kafka {_KAFKA}/tmp/link")),
    Deviation("a link among the configuration", "zk2", "files.links",
              **_below(f"{_CONFIG}/link", f"ln -s /var/tmp {_CONFIG}/link")),
    Deviation("a heap dump", "zk2", "files.dumps",
              do=f"mkdir -m 700 {_ZOOKEEPER}/heap-dump", undo=f"rmdir {_ZOOKEEPER}/heap-dump"),
    Deviation("a pipe among the logs", "kafka1", "files.special",
              **_below(f"{_KAFKA}/logs/pipe", f"mkfifo -m 600 {_KAFKA}/logs/pipe; "
                                             f"chown kafka:kafka {_KAFKA}/logs/pipe")),
    Deviation("a setgid folder", "kafka2", "files.setid",
              do=f"install -d -m 2700 -o kafka -g kafka {_KAFKA}/tmp/shared",
              undo=f"rmdir {_KAFKA}/tmp/shared"),
    Deviation("a log that others can read", "kafka2", "files.private",
              do=f"chmod 644 {_KAFKA}/logs/server.log", undo=f"chmod 600 {_KAFKA}/logs/server.log"),
    Deviation("a log that its group can read", "kafka3", "files.private",
              do=f"chmod 640 {_KAFKA}/logs/server.log", undo=f"chmod 600 {_KAFKA}/logs/server.log"),
    Deviation("an open runtime folder", "zk1", "files.private",
              do="chmod 755 /run/strongbox-zookeeper", undo="chmod 700 /run/strongbox-zookeeper"),
    Deviation("software that anyone can change", "kafka2", "files.software",
              do="chmod 777 /opt/strongbox/dist/*/libs",
              undo="chmod 755 /opt/strongbox/dist/*/libs"),
    Deviation("a jar that was not installed", "zk3", "files.software",
              do="for libs in /opt/strongbox/dist/*/libs; do touch $libs/a.jar; done",
              undo="rm /opt/strongbox/dist/*/libs/a.jar"),
    Deviation("a user in the group of a service", "kafka1", "service.group",
              do="usermod -aG kafka nobody", undo="gpasswd -d nobody kafka"),
    Deviation("a service account with a login shell", "kafka2", "service.login",
              do="usermod --shell /bin/bash kafka", undo="usermod --shell /usr/sbin/nologin kafka"),
    # Recorded by sudo itself, in a folder that only the rule names.
    Deviation("a recording of an earlier release's input", "zk3", "host.recordings",
              do="echo 'Defaults:root log_input,iolog_dir=/var/log/old-io' >/etc/sudoers.d/old; "
                 "echo c2VjcmV0 | sudo sh -c 'base64 -d >/root/key.strongbox-new'",
              undo="rm -r /etc/sudoers.d/old /var/log/old-io /root/key.strongbox-new"),
    Deviation("a file of another user", "zk2", "files.foreign",
              **_below(f"{_ZOOKEEPER}/data/strange",
                       f"install -m 600 -o nobody /dev/null {_ZOOKEEPER}/data/strange")),
    Deviation("a key that its group can write", "kafka3", "stores.files",
              do=f"chmod 660 {_KAFKA}/tls/internal.pem",
              undo=f"chmod 640 {_KAFKA}/tls/internal.pem"),
    Deviation("a truststore with a further CA", "kafka1", "stores.certificates",
              **_file(f"{_KAFKA}/tls/zookeeper-trust.pem",
                      f"cat {_KAFKA}/tls/client-trust.pem >>{_KAFKA}/tls/zookeeper-trust.pem")),
    Deviation("a truststore that is gone", "zk3", "stores.certificates",
              **_file(f"{_ZOOKEEPER}/tls/server-trust.pem",
                      f"rm {_ZOOKEEPER}/tls/server-trust.pem")),
    Deviation("an open port", "kafka1", "host.ports",
              do="systemd-run -q --unit deviation nc -lk 9999", undo="systemctl stop deviation"),
    Deviation("a unit's drop-in", "zk2", "service.unit",
              do="mkdir /etc/systemd/system/zookeeper.service.d; printf '[Service]\\nNice=1\\n' "
                 ">/etc/systemd/system/zookeeper.service.d/x.conf; systemctl daemon-reload",
              undo="rm -r /etc/systemd/system/zookeeper.service.d; systemctl daemon-reload"),
    Deviation("a changed directive of the unit", "zk3", "files.content", also=("service.unit",),
              do="cp -a /etc/systemd/system/zookeeper.service /root/unit; sed -i "
                 "'s/^ProtectHome=yes/ProtectHome=no/' /etc/systemd/system/zookeeper.service",
              undo="mv -fT /root/unit /etc/systemd/system/zookeeper.service; "
                   "systemctl daemon-reload"),
    Deviation("a service that does not start with its host", "kafka3", "service.runs",
              do="systemctl disable -q kafka", undo="systemctl enable -q kafka"),
    Deviation("a process of an earlier configuration", "zk1", "service.current",
              **_file("/run/strongbox-zookeeper/started-with",
                      f"sed -i 's/^config .*/config {64 * '0'}/' "
                      "/run/strongbox-zookeeper/started-with")),
    # In place and of the same length, as the writer appends to the file.
    Deviation("an edited audit event", "zk2", "audit.chain",
              do=_EDITED.format(1, 2), undo=_EDITED.format(2, 1)),
    Deviation("unencrypted swap", "zk1", "host.swap",
              do="printf 'Filename Type\\n/swapfile file 1 0 -2\\n' >/root/swaps; "
                 "mount --bind /root/swaps /proc/swaps",
              undo="umount /proc/swaps; rm /root/swaps"),
    Deviation("a topic open to everyone", "kafka1", "kafka.acls", ("access.declared",),
              everywhere=("kafka.acls",),
              do="kafka-cli acls --add --allow-principal 'User:*' --operation Read --topic open",
              undo="kafka-cli acls --remove --force --allow-principal 'User:*' --operation Read "
                   "--topic open"),
    Deviation("an ACL znode that anyone can change", "kafka1", "zookeeper.acls",
              ("access.declared",),
              do="kafka-cli acls --add --allow-principal User:x --operation Describe --cluster; "
                 "kafka-cli zookeeper-shell setAcl /kafka-acl/Cluster/kafka-cluster "
                 "world:anyone:cdrwa",
              undo="kafka-cli zookeeper-shell setAcl /kafka-acl/Cluster/kafka-cluster "
                   "auth::cdrwa,world:anyone:r; kafka-cli acls --remove --force "
                   "--allow-principal User:x --operation Describe --cluster"),
    Deviation("a logger made more verbose at run time", "kafka2", "kafka.loggers",
              do="kafka-cli configs --alter --entity-type broker-loggers --entity-name 2 "
                 "--add-config kafka.request.logger=DEBUG",
              undo="kafka-cli configs --alter --entity-type broker-loggers --entity-name 2 "
                   "--add-config kafka.request.logger=WARN"),
    # The other CA's certificates are still refused, as no mapping rule matches them.
    Deviation("a listener with another truststore set at run time", "kafka3", "kafka.settings",
              also=("service.stores",),
              do="kafka-cli configs --alter --entity-type brokers --entity-name 3 --add-config "
                 f"listener.name.client.ssl.truststore.location={_KAFKA}/tls/internal-trust.pem",
              undo="kafka-cli configs --alter --entity-type brokers --entity-name 3 "
                   "--delete-config listener.name.client.ssl.truststore.location"),
    # The maximum number of rotated files, all of them recent.
    Deviation("logs that were removed", "kafka2", "logs.kept",
              do=f"cd {_KAFKA}/logs; for n in $(seq 10); do "
                 "grep -m 1 '^\\[' server.log >server.log.$n; "
                 "chmod 600 server.log.$n; chown kafka:kafka server.log.$n; done",
              undo=f"rm {_KAFKA}/logs/server.log.*"),
    Deviation("an overdue package update", "kafka1", "host.updates",
              do=UPDATE, undo="dpkg --purge sample; rm -r /srv/mirror /tmp/sample"),
)  # fmt: skip
# Brokers refuse plaintext in a topic that they know to be encrypted, so only the verification may
# declare this one.
PLAINTEXT_IN_CARDS = Deviation(
    "an unencrypted message", "kafka1", "messages.encrypted",
    also=("messages.refused", "messages.stored", "access.declared"),
    do="kafka-cli topics --create --topic cards --partitions 1; "
       "echo clear | kafka-cli console-producer --topic cards",
    undo="kafka-cli topics --delete --topic cards",
)  # fmt: skip

_NODE = Deviation(
    "a configuration znode that anyone can change", "kafka1", "zookeeper.acls",
    do="kafka-cli zookeeper-shell setAcl /config/topics world:anyone:cdrwa",
    undo="kafka-cli zookeeper-shell setAcl /config/topics auth::cdrwa,world:anyone:r",
)  # fmt: skip
# The service is started with the deviation, and its files are then restored. All are made at
# once, so no two may have the same check and host.
IN_PROCESSES = (
    _NODE,
    Deviation("heap dumps", "zk1", "service.dumps", options=("-XX:+HeapDumpOnOutOfMemoryError",)),
    Deviation("core dumps", "zk2", "service.dumps", directives=("LimitCORE=infinity",)),
    Deviation("crash reports elsewhere", "zk3", "service.dumps",
              options=("-XX:ErrorFile=/tmp/hs_err.log",)),
    Deviation("the attach mechanism", "zk1", "service.attach",
              options=("-XX:-DisableAttachMechanism",)),
    Deviation("JMX", "zk2", "service.attach", also=("host.ports",),
              options=("-Dcom.sun.management.jmxremote",)),
    Deviation("performance data", "zk3", "service.attach", options=("-XX:+UsePerfData",)),
    Deviation("options from the environment", "zk1", "service.environment",
              directives=("UnsetEnvironment=", "Environment=JDK_JAVA_OPTIONS=-Dx=y")),
    Deviation("a password in the environment", "zk2", "service.environment",
              directives=("Environment=KEYSTORE_PASSWORD=x",)),
    # Each directive that filters system calls implies NoNewPrivileges.
    Deviation("no NoNewPrivileges", "zk1", "service.account",
              directives=("NoNewPrivileges=no", "SystemCallFilter=", "SystemCallArchitectures=",
                          "RestrictAddressFamilies=", "RestrictNamespaces=no", *(
                  f"{name}=no" for name in (
                      "LockPersonality", "RestrictSUIDSGID", "RestrictRealtime", "PrivateDevices",
                      "ProtectClock", "ProtectHostname", "ProtectKernelLogs",
                      "ProtectKernelModules", "ProtectKernelTunables")))),
    Deviation("capabilities", "zk2", "service.account",
              directives=("CapabilityBoundingSet=CAP_NET_RAW",)),
    Deviation("a writable system", "zk1", "service.sandbox", directives=("ProtectSystem=no",)),
    Deviation("a shared /tmp", "zk2", "service.sandbox", directives=("PrivateTmp=no",)),
    # This umask still creates private files; others would be findings of their own.
    Deviation("an open umask", "zk3", "service.sandbox", directives=("UMask=0067",)),
    # With "none", brokers could not authenticate.
    Deviation("2182 that does not demand certificates", "zk1", "wire.certificate",
              config=("ssl.clientAuth=want",)),
    Deviation("2182 with TLS 1.2", "zk2", "wire.version",
              config=("ssl.enabledProtocols=TLSv1.3,TLSv1.2",
                      "ssl.ciphersuites=TLS_AES_256_GCM_SHA384,"
                      "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384")),
    Deviation("3888 and 2888 without TLS", "zk3", "wire.plaintext",
              config=("portUnification=true",)),
    Deviation("another option", "kafka1", "service.options", options=("-Dx=y",)),
    Deviation("9094 without certificates", "kafka1", "wire.certificate", also=("wire.authority",),
              config=("listener.name.client.ssl.client.auth=none",)),
    Deviation("9093 with TLS 1.2", "kafka1", "wire.version",
              config=("listener.name.internal.ssl.enabled.protocols=TLSv1.3,TLSv1.2",
                      "listener.name.internal.ssl.cipher.suites=TLS_AES_256_GCM_SHA384,"
                      "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384")),
    Deviation("9094 with weak ciphers", "kafka1", "wire.cipher",
              config=("listener.name.client.ssl.cipher.suites=TLS_AES_256_GCM_SHA384,"
                      "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",)),
    Deviation("a listener without TLS", "kafka1", "host.ports",
              config=("listeners=INTERNAL://:9093,CLIENT://:9094,OPEN://:9095",
                      "listener.security.protocol.map=INTERNAL:SSL,CLIENT:SSL,CONTROLLER:SSL,"
                      "OPEN:PLAINTEXT")),
)  # fmt: skip

# Settings for the verification of ON_DISK. Each is a finding, or enables a check.
LIMITS = {
    "evidence_accepted": {"volumes_unencrypted": {"reason": "a lab", "until": "2020-01-01"}},
    "patch_within_days": 30,
    "redaction_log_days": 30,
}
# Hosts of the lab reach no mirror.
WITHOUT_MIRRORS = (
    "mkdir /root/apt; mv /etc/apt/sources.list* /root/apt; mkdir /etc/apt/sources.list.d",
    "rm -r /etc/apt/sources.list*; mv /root/apt/* /etc/apt; rmdir /root/apt",
)

_SYSCTL = "sysctl -q -p /etc/sysctl.d/zz-strongbox.conf"


def on_own_kernels(other: str) -> tuple[Deviation, ...]:
    """Return deviations for hosts with their own kernel and volumes.

    :param other: a host that is not a broker.
    """
    return (
        Deviation("a core file for each crash", "kafka1", "host.core-pattern",
                  do="sysctl -qw kernel.core_pattern=core", undo=_SYSCTL),
        Deviation("cores of programs that changed their user", "kafka1", "host.suid-dumpable",
                  do="sysctl -qw fs.suid_dumpable=1", undo=_SYSCTL),
        Deviation("processes that their user can trace", "kafka1", "host.ptrace",
                  do="sysctl -qw kernel.yama.ptrace_scope=1", undo=_SYSCTL),
        Deviation("another kernel setting", other, "host.sysctls",
                  do="sysctl -qw vm.max_map_count=65530", undo=_SYSCTL),
        Deviation("a clock that is ahead", other, "host.clock",
                  do="date -s '100 seconds'", undo="date -s '100 seconds ago'"),
        Deviation("swap on a disk", other, "host.swap",
                  do="umask 077; dd if=/dev/zero of=/swapfile bs=1M count=16 status=none; "
                     "mkswap /swapfile >/dev/null; swapon /swapfile",
                  undo="swapoff /swapfile; rm /swapfile"),
        Deviation("hibernation", "kafka1", "host.system",
                  do="systemctl -q unmask hibernate.target",
                  undo="systemctl -q mask hibernate.target"),
        Deviation("a volume from which programs can run", "kafka1", "volumes.declared",
                  do="mount -o remount,exec /srv/strongbox",
                  undo="mount -o remount,noexec /srv/strongbox"),
        Deviation("a folder on another device", "kafka1", "volumes.encrypted",
                  do=f"mkdir -m 700 {_KAFKA}/tmp/plain; "
                     f"mount -t tmpfs -o mode=700,uid=kafka,gid=kafka plain {_KAFKA}/tmp/plain",
                  undo=f"umount {_KAFKA}/tmp/plain; rmdir {_KAFKA}/tmp/plain"),
        # The next run of site.py takes a new backup.
        Deviation("a header that differs from its backup", "kafka1", "volumes.keys",
                  do="echo '{\"type\":\"other\",\"keyslots\":[]}' | "
                     "cryptsetup token import --token-id 31 /dev/disk/by-id/lab-main",
                  undo="cryptsetup token remove --token-id 31 /dev/disk/by-id/lab-main"),
    )  # fmt: skip


def started_so(unit: str, deviations: Iterable[Deviation]) -> str:
    """Return a script that restarts a service with these deviations. Run `restored` after it."""
    chosen = list(deviations)
    config = f"{_CONFIG}/{unit}/{_OWN[unit]}"
    options = " ".join(option for item in chosen for option in item.options)
    drop_in = f"/etc/systemd/system/{unit}.service.d"
    lines = ["[Service]", *(line for item in chosen for line in item.directives)]
    more = "".join(f"{line}\n" for item in chosen for line in item.config)
    return f"""set -eu
mkdir -p {drop_in}
printf '%s\\n' {shlex.join(lines)} >{drop_in}/x.conf
if [ -n {shlex.quote(options)} ]; then
    start=$(sed -n '/^ExecStart=/,/[^\\\\]$/p' /etc/systemd/system/{unit}.service)
    printf 'ExecStart=\\n%s\\n' "$start" | sed 's|^  -cp |  {options} -cp |' >>{drop_in}/x.conf
fi
cp -a {config} /root/config
printf %s {shlex.quote(more)} >>{config}
systemctl daemon-reload
systemctl restart {unit}
"""


def restored(unit: str) -> str:
    """Return a script that restores the files, so that only the process deviates."""
    return (
        f"mv -fT /root/config {_CONFIG}/{unit}/{_OWN[unit]}; "
        f"rm -r /etc/systemd/system/{unit}.service.d; systemctl daemon-reload"
    )
