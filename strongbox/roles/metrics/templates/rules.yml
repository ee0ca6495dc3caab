# Alerts for strongbox clusters. The thresholds are a starting point: adjust them to your load.
groups:
- name: kafka-strongbox
  rules:
  - alert: HostSilent
    expr: up{job="kafka-strongbox"} == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'Prometheus cannot scrape {{ $labels.instance }} ({{ $labels.service }})'
      description: The host is down, its volumes are closed after a reboot, or its service was stopped. Clients use the other nodes meanwhile. Run `strongbox run unlock` to open the volumes; strongbox run site starts stopped services.
  - alert: ServiceDown
    expr: node_systemd_unit_state{name=~"(kafka|kafka-connect|kafka-controller|zookeeper).service",state="active",job="kafka-strongbox"} == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.name }} is not running on {{ $labels.instance }}'
      description: Clients use the other nodes meanwhile, but one more failure can cause an outage. Find the cause with journalctl on the host, then run `strongbox run site` to start the service.
  - alert: ServiceHangs
    expr: node_time_seconds{job="kafka-strongbox"} - on (instance) group_right node_textfile_mtime_seconds{file=~"(.*[./])?kafka.prom",job="kafka-strongbox"} > 90
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} is running but has not written metrics for 90 seconds'
      description: The process is frozen, or its disk is full. Client requests to it time out. Run strongbox status, which checks the disk and whether a restart is safe.
  - alert: ClockWrong
    expr: abs(node_time_seconds{job="kafka-strongbox"} - timestamp(node_time_seconds{job="kafka-strongbox"})) > 30
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The clock of {{ $labels.instance }} differs from that of Prometheus by {{ $value | humanizeDuration }}'
      description: Messages get wrong timestamps, so retention deletes them too early or too late, and certificates may appear expired. Fix time synchronization (timedatectl). If all hosts alert, check the clock of the Prometheus server.
  - alert: PartitionsOffline
    expr: max by (cluster) (kafka_controller_kafkacontroller_offlinepartitionscount{job="kafka-strongbox"}) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} partitions of {{ $labels.cluster }} have no leader'
      description: Clients can neither produce to nor consume from these partitions. Start the brokers that are down, which hold the data, with strongbox run unlock or strongbox run site.
  - alert: WritesRefused
    expr: sum by (cluster) (kafka_server_replicamanager_underminisrpartitioncount{job="kafka-strongbox"}) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} partitions of {{ $labels.cluster }} are below min.insync.replicas'
      description: Producers with acks=all cannot write to these partitions. Start the brokers that are down with strongbox run site.
  - alert: UnderReplicated
    expr: sum by (cluster) (kafka_server_replicamanager_underreplicatedpartitions{job="kafka-strongbox"}) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value }} partitions of {{ $labels.cluster }} are under-replicated'
      description: Clients are not affected yet, but may be by the next failure. Look for a broker that is down or replicates too slowly.
  - alert: NoActiveController
    expr: sum by (cluster) (kafka_controller_kafkacontroller_activecontrollercount{job="kafka-strongbox"}) < 1
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.cluster }} has no active controller'
      description: No partition leaders can be elected, so a broker failure takes its partitions offline. Start the KRaft controllers or ZooKeeper with strongbox run site.
  - alert: LogDirectoryOffline
    expr: kafka_log_logmanager_offlinelogdirectorycount{job="kafka-strongbox"} > 0
    labels: {severity: critical}
    annotations:
      summary: 'The broker on {{ $labels.instance }} has {{ $value }} offline log directories'
      description: A disk has failed, and its partitions have lost a replica. To replace the disk, see `strongbox help volumes`.
  - alert: DiskFailed
    # The range bridges the scrapes that fail while node_exporter restarts with its service.
    expr: last_over_time(strongbox_disk_failure_timestamp_seconds{job="kafka-strongbox"}[5m])
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} had an I/O error on the disk {{ $labels.device }} of {{ $labels.folder }}: {{ $labels.error }}'
      description: The disk may have lost acknowledged data, even if the service runs again. Replace it; see `strongbox help volumes`. If you have found it sound, `strongbox status` prints the command that acknowledges the error.
  - alert: DiskHung
    expr: strongbox_disk_hung{job="kafka-strongbox"} > 0
    labels: {severity: critical}
    annotations:
      summary: 'A flush of the broker on {{ $labels.instance }} hangs on the disk {{ $labels.device }} of {{ $labels.folder }}'
      description: The broker serves no clients, and returns by itself when the disk answers. Other in-sync replicas lead its partitions meanwhile. Look at dmesg on the host, and at its storage. If the disk does not answer, replace it; see `strongbox help volumes`.
  - alert: BackgroundTaskStalled
    expr: strongbox_task_success_age_seconds{job="kafka-strongbox"} > 600
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: 'The task {{ $labels.task }} of {{ $labels.service }} on {{ $labels.instance }} has not succeeded for {{ $value | humanizeDuration }}'
      description: Without commit, no record is acknowledged. Without flush, a power cut loses more records. Without stores, new certificates and revocations do not take effect. Without uses, ACLs that are in use seem unused. Without lists or keys, logins fail, or a key that the identity provider has withdrawn stays trusted. Run `strongbox run verify`, whose check service.tasks names the cause.
  - alert: TimerFailing
    # A unit is not in the state failed while it tries again.
    expr: avg_over_time(node_systemd_unit_state{name=~"host-(audit-keep|metrics-look).*service",state="failed",job="kafka-strongbox"}[15m]) > 0.5 or node_systemd_unit_state{name="host-metrics-look.timer",state="active",job="kafka-strongbox"} == 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.name }} on {{ $labels.instance }} keeps failing, or is stopped'
      description: Without host-audit-keep, old audit events are not deleted. Without host-metrics-look, CertificateDue uses outdated dates. Find the cause with journalctl on the host.
  - alert: AcknowledgedDataLost
    expr: increase(kafka_controller_controllerstats_uncleanleaderelectionspersec_total{job="kafka-strongbox"}[10m]) > 0
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.cluster }} had an unclean leader election'
      description: An out-of-sync replica became leader, so acknowledged messages may be lost. Turn off unclean.leader.election.enable for the topic, and find out what producers must send again.
  - alert: CopiesFallBehind
    expr: rate(kafka_server_replicamanager_isrshrinkspersec_total{job="kafka-strongbox"}[5m]) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'The ISRs of partitions led by {{ $labels.instance }} keep shrinking'
      description: Replicas repeatedly fall out of sync, which delays acknowledgements to producers. Look for a slow network or disk, or an overloaded broker.
  - alert: BrokerBusy
    expr: rate(kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_total{job="kafka-strongbox"}[5m]) / 1e9 < 0.3 or kafka_network_socketserver_networkprocessoravgidlepercent{job="kafka-strongbox"} < 0.3
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'The request handler or network threads of {{ $labels.service }} on {{ $labels.instance }} are less than 30% idle'
      description: Request latency rises. Reassign partitions to other brokers, or raise num.io.threads or num.network.threads in kafka_config.
  - alert: FileDescriptorsHigh
    expr: strongbox_jvm_open_fds{job="kafka-strongbox"} / strongbox_jvm_max_fds{job="kafka-strongbox"} > 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors'
      description: The service fails when none is left. Each connection and log segment takes one. Look for a client that leaks connections, and for topics with small segments.
  - alert: HeapNearlyFull
    expr: strongbox_jvm_old_gen_live_ratio{job="kafka-strongbox"} > 0.85
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its old generation after garbage collection'
      description: The service exits when its heap is full. Raise kafka_heap, controller_heap or connect_heap, and run `strongbox run site`.
  - alert: GcPausesHigh
    expr: sum without (gc) (rate(strongbox_jvm_gc_pause_seconds_total{job="kafka-strongbox"}[5m])) > 0.1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} spends {{ $value | humanizePercentage }} of its time in garbage collection pauses'
      description: Request latency rises, and sessions may time out. The service's gc.log lists each pause. Raise kafka_heap, controller_heap or connect_heap, and check the host's CPU usage.
  - alert: FailedLogins
    expr: sum by (cluster, listener) (increase(kafka_server_socket_server_metrics_failed_authentication_total{job="kafka-strongbox"}[5m])) > 50
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'Listener {{ $labels.listener }} of {{ $labels.cluster }} has {{ $value | humanize }} failed authentications in 5 minutes'
      description: An application has an expired certificate or a wrong password, or someone is guessing credentials. The brokers' logs show the addresses; check.py in the application's bundle names the cause.
  - alert: AccessDenied
    expr: sum by (cluster) (rate(kafka_network_requestmetrics_errorspersec_total{error=~".+_AUTHORIZATION_FAILED",job="kafka-strongbox"}[5m])) * 60 > 10
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.cluster }} denies {{ $value | humanize }} requests a minute'
      description: An application lacks an ACL, or someone is attempting unauthorized access. authorizer.log on the brokers shows the principal and resource. To grant an ACL, see `strongbox help topics-acls-quotas`.
  - alert: PlaintextRefused
    expr: increase(strongbox_messages_refused{job="kafka-strongbox"}[1h]) > 0
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.instance }} has refused {{ $value | humanize }} batches for encrypted topics'
      description: A producer sends values that are not encrypted for their topic, and its records are not stored. `strongbox audit` names the principal, the topic and the cause. Give the producer the encrypting serializer; see `strongbox help messages`.
  - alert: DiskFull
    expr: node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs",job="kafka-strongbox"} / node_filesystem_size_bytes{job="kafka-strongbox"} < 0.15
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.mountpoint }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free'
      description: A broker stops, and can no longer log, when its disk is full. Shorten the retention of large topics, or enlarge the volume.
  - alert: CertificateDue
    expr: time() > strongbox_certificate_renewal_timestamp_seconds{job="kafka-strongbox"}
    for: 1d
    labels: {severity: warning}
    annotations:
      summary: 'Certificate {{ $labels.name }} of {{ $labels.service }} on {{ $labels.instance }} is past its renewal date'
      description: Connections fail once it expires. Run `strongbox run rotate-certs`, which renews all due certificates without downtime. For a chain, first get a new one from its CA; see `strongbox help company-root`.
  - alert: OutdatedCertificateInUse
    expr: max by (cluster, subject) (strongbox_client_certificate_outdated{job="kafka-strongbox"}) unless on (cluster, subject) strongbox_certificate_reloadable{job="kafka-strongbox"}
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'The client {{ $labels.subject }} still uses an expiring or superseded certificate'
      description: It cannot reconnect once that expires. Run strongbox certs for its address, and restart it with its newest certificate.
  - alert: CrlStale
    expr: time() > min by (cluster, listener, issuer) (strongbox_crl_next_update_timestamp_seconds{job="kafka-strongbox"})
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'The CRL of {{ $labels.issuer }} on the listener {{ $labels.listener }} is past its next update'
      description: Brokers still enforce it, but accept certificates that were revoked since. Download the current CRL, and run `strongbox run rotate-certs`.
  - alert: KeyRotationDue
    expr: time() > min by (cluster, kind) (strongbox_key_rotation_timestamp_seconds{job="kafka-strongbox"})
    for: 1d
    labels: {severity: warning}
    annotations:
      summary: 'A key of kind {{ $labels.kind }} in {{ $labels.cluster }} is due for rotation'
      description: Its cryptoperiod ends within 30 days, and strongbox run verify then fails. The inventory in the latest report shows the key. To rotate it, see `strongbox help key-inventory`; then run `strongbox run verify`.
  - alert: VerificationFindings
    expr: strongbox_verification_findings{job="kafka-strongbox"} + strongbox_verification_unknown{job="kafka-strongbox"} > 0
    labels: {severity: warning}
    annotations:
      summary: '{{ $value }} checks failed or could not be evaluated on {{ $labels.instance }}'
      description: The host may differ from its declaration. The report of strongbox run verify lists each check with its fix.
  - alert: NotVerified
    expr: time() - strongbox_verification_timestamp_seconds{job="kafka-strongbox"} > 2 * 86400 or up{job="kafka-strongbox"} == 1 unless on (instance) strongbox_verification_timestamp_seconds{job="kafka-strongbox"}
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.instance }} has not been verified in the last two days'
      description: It is unknown whether the host still matches its declaration. Run `strongbox run verify` daily.
  - alert: AuditLost
    expr: increase(strongbox_audit_lost{job="kafka-strongbox"}[10m]) > 0
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} could not write {{ $value | humanize }} audit events'
      description: The audit log has a gap. The volume is full, undelivered events have reached the size limit, or a principal has exceeded its budget for changes. `strongbox audit` shows the cause; see `strongbox help audit`.
  - alert: AuditBudgetExceeded
    expr: increase(strongbox_audit_omitted{job="kafka-strongbox"}[1h]) > 0
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} counted {{ $value | humanize }} audit events without their details'
      description: A client has exceeded its share of the audit log, for example with denied requests for made-up names. Other principals are not affected. `strongbox audit` names the principal; fix or revoke it.
  - alert: AuditLate
    expr: strongbox_audit_waiting_seconds{job="kafka-strongbox"} > 900
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Audit events of {{ $labels.instance }} have not reached the SIEM for {{ $value | humanizeDuration }}'
      description: The events wait on the host, and none is lost until the size limit is reached. Find the cause with journalctl -u host-audit on the host.
  - alert: AuditSilent
    expr: strongbox_audit_silent_periods{job="kafka-strongbox"} > 2 or node_time_seconds{job="kafka-strongbox"} - on (instance) group_right node_textfile_mtime_seconds{file=~"(.*[./])?audit.prom",job="kafka-strongbox"} > 1800
    for: 10m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.service }} on {{ $labels.instance }} is not writing audit events'
      description: The service writes at least one event every audit_period_s, even when idle. Check journalctl and the disk on the host; strongbox run site starts stopped services.
  - alert: ConnectorFailed
    expr: max by (cluster, connector) (kafka_connect_worker_connector_failed_task_count{job="kafka-strongbox"} or kafka_connect_connector_status{status="failed",job="kafka-strongbox"}) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: 'Connector {{ $labels.connector }} of {{ $labels.cluster }} has failed'
      description: The connector or some of its tasks have stopped, and do not restart by themselves. Find the cause in server.log on the workers, fix it, and restart the connector.
  - alert: ConnectorWaits
    expr: max by (cluster, connector) (kafka_connect_worker_connector_unassigned_task_count{job="kafka-strongbox"}) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value }} tasks of connector {{ $labels.connector }} of {{ $labels.cluster }} are unassigned'
      description: Their data is delayed. A worker is down, or the tasks are waiting out connect_rebalance_delay_s. strongbox run site starts stopped workers.
  - alert: ConsumersFallBehind
    # The ranges bridge failed queries that end before ConsumerLagUnknown fires.
    # A group that has been inactive for a day counts as abandoned. A restarted broker has forgotten
    # the last activity, so that comes from the history of all brokers.
    expr: last_over_time(kafka_consumergroup_lag{job="kafka-strongbox"}[7m]) > 1000 and deriv(kafka_consumergroup_lag{job="kafka-strongbox"}[7m]) > 0 unless on (cluster, consumergroup) time() - max by (cluster, consumergroup) (max_over_time(strongbox_consumergroup_active_timestamp_seconds{job="kafka-strongbox"}[1d])) > 86400
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'Consumer group {{ $labels.consumergroup }} of {{ $labels.cluster }} has a growing lag of {{ $value }} messages'
      description: The application is down or too slow. Restart or scale it before the topic's retention deletes unread messages.
  - alert: ConsumerLagUnknown
    expr: strongbox_consumer_lag_query_success{job="kafka-strongbox"} == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The broker on {{ $labels.instance }} cannot read the lag of all consumer groups'
      description: ConsumersFallBehind cannot fire for the missing groups. Run `strongbox status` to find offline partitions. The broker's server.log has the cause, after "The lag of consumer groups".
