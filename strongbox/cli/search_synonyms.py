"""Words and phrases that readers use for the same thing, for the search of the manual."""

#: One group in each line. Endings such as -s and -ing need no entry of their own.
SYNONYMS = """
add, new, another, extra, additional, join, scale out, expand
remove, delete, drop, decommission, retire, take away, get rid, scale down, shrink, uninstall
replace, swap, dead, died, rebuild
change, modify, edit, alter, switch, instead
grow, enlarge, resize, bigger, larger, increase, extend, raise, expand
install, set up, setup, deploy, provision, scratch, bootstrap, configure
upgrade, newer, new version, bump, update
roll back, rollback, downgrade, undo, revert, go back
take over, takeover, adopt, existing cluster, already running, import, brownfield
migrate, migration, move, convert
turn off, disable, switch off
require, enforce, force, mandatory, only allow
restart, bounce, rolling
reboot, boot, power cycle
flush, fsync, durability, durable, power cut, power loss
unlock, open, mount, decrypt
patch, OS updates, kernel, security updates, apt upgrade
rotate, renew, rollover, reissue, rekey, refresh
schedule, cron, timer, automatic, automate, unattended, regularly, periodically
expire, expiry, expiration, lifetime, validity, valid
revoke, revocation, block, blacklist, ban, cut off, lock out, invalidate
leak, compromised, exposed, stolen, pushed, hacked, breach
lost, forgot, forgotten, gone, missing, destroyed
recover, restore, bring back, get back
backup, back up, snapshot
erase, wipe, shred, sanitize, sanitise, dispose, disposal, destroy, purge
down, unreachable, unavailable, outage, offline, sealed, crash
full, no space, out of space, disk space
fail, error, refuse, reject, denied, exception
diagnose, troubleshoot, debug, investigate
check, verify, validate, prove, test, confirm
see, show, list, view, inspect, find out, look up
drift, by hand, manually, out of band
integrity, tamper, altered
health, status, healthy
monitor, metrics, Prometheus, Grafana, JMX, dashboard
alert, alarm, notify, warn
audit log, audit trail, audit events, who
SIEM, Splunk, QRadar, Elastic, syslog, Sentinel
forward, send, ship, export
redact, mask, scrub, hide, sensitive
auditor, evidence, compliance, report
compliance frameworks, PCI, DSS, HIPAA, SOC, ISO, NIST, DORA
person's data, GDPR, personal data, forgotten, PII
CVE, vulnerability, vulnerable, advisory, exploit
attacker, thief, adversary, threat, steal
cryptoperiod, key age, how old, last rotated
inventory, CBOM
cost, overhead, performance, throughput, latency, slow, benchmark, impact
sizing, RAM, memory, CPU, cores, hardware, capacity
port, firewall, network, security group, inbound, outbound
load balancer, NLB, NAT, advertised, advertised listeners, public, external, DNS name, SAN
bastion, jump host, ProxyJump
internet access, air gapped, airgapped, offline, no internet
operating system, OS, distribution, distro, Linux
RHEL, Red Hat, Rocky, AlmaLinux
host, node, server, machine, VM, instance
disk, volume, drive, device
LUKS, dm crypt, cryptsetup, at rest, disk encryption
key service, custody, KMS, key manager, key management
KMIP, Thales, CipherTrust
HSM, PKCS 11, PKCS11
TPM, attestation, host identity
certificate, cert, keystore, X 509
CA, certificate authority, issuer, PKI
company, corporate, enterprise, internal, organisation, organization, own
chain, intermediate, subordinate
key type, RSA, ECDSA, key size, key algorithm
TLS, SSL, in transit
mTLS, mutual TLS, client certificate
post quantum, quantum, ML KEM, PQC, hybrid
passphrase, password
secret, password, credential
SCRAM, SASL, username
OIDC, OAuth, OAUTHBEARER, SSO, identity provider, Keycloak, Okta, Entra, JWT
permission, ACL, rights, access, privilege, authorize, authorization
give, grant, allow, let, permit
quota, throttle, rate limit, bandwidth
application, app, client, microservice
operator, admin, administrator, colleague, employee, engineer, teammate, developer, contractor
offboard, leave, left, quit, depart, resign, fired, left the company, leaves the company
onboard, join, new colleague, new hire
folder, directory, repository, repo
CI, pipeline, GitHub Actions, GitLab, Jenkins, GitOps
dry run, dry, preview, plan, diff
message encryption, end to end, E2E, payload, client side, field level
message, record
reader, decrypt
unreadable, poison, undecryptable, cannot decrypt
large, big, huge, too large
reassign, rebalance, move partitions, redistribute, spread
rack, availability zone, AZ, zone
standby, DR, disaster recovery, secondary, second site
site, data centre, data center, datacenter, region
fail over, failover
fail back, failback
mirror, MirrorMaker, MM2, replicate
connector, Debezium, JDBC, sink
controller, KRaft, quorum, voter
ZooKeeper, ZK
offset, lag, consumer group, rewind, replay
hanging, stuck, hang, hung
open files, ulimit, nofile, file descriptor
retention, keep, how long
shut down, shutdown, stop, power off
setting, config, configuration, property, option, override
laptop, notebook, workstation, operator's machine
lab, locally, on my laptop, on a laptop, try out, demo, sandbox, test cluster, throwaway
several, multiple, staging, environments
one host, single node, same host, colocate, combined
Kubernetes, k8s
production, go live, checklist, readiness
tools, kafka cli, scripts, console
user, account, login
plugin, classes, stock, vanilla, unmodified
support, compatible, work with
"""
