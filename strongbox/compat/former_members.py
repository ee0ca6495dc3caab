"""What `former_name_importer` adds to classes and functions as their module is loaded.

Unlike a module's names, these cannot be looked up on first use, so every run loads this table.
Paths are relative to the package ``strongbox``.
"""

from collections.abc import Callable, Mapping

#: Marks a member that the class ``RetiredCLASS`` in the module's file in `retired` implements.
RETIRED = "(retired)"


def _is_foreign(function: object) -> bool:
    module = getattr(getattr(function, "func", function), "__module__", None) or ""
    return not module.startswith("strongbox.")


#: Functions that kept their names, but take other arguments. Each lambda has the released
#: parameters. If a call fits them and the lambda is true, the call goes to ``retired_NAME`` or
#: ``RetiredCLASS`` in the module's file in `retired`. Add nothing: the function's source does not
#: show the diversion. Give a function with other arguments a new name.
CALLS: dict[str, dict[str, Callable[..., object]]] = {
    "engine.fact_cache": {
        "get_cached_or_query": lambda key, *_: isinstance(key, str),
    },
    "engine.tls_port_spec": {
        "Listener.__init__": lambda self, *given, **named:
            {"store", "client_certificate"} & {*named}
            or (given and isinstance(given[0], str))
            or (given[3:] and not isinstance(given[3], str)),
    },
    "roles.audit.evidence": {
        "check_hash_chains": lambda seen, checkpoints, host: not isinstance(seen, Mapping),
    },
    "roles.audit.host.log_status": {
        "AuditLogStatus.__init__": lambda self, silent, waits_s, reason, kept_s, is_stopped=0,
            unlogged=0, losses=0, chains=0, files=0: isinstance(chains, Mapping),
        "probe_audit_logs": lambda config_file, checkpoints, checked_ms: True,
    },
    "roles.ebs.reencryption_plan": {
        "ReencryptionState.__init__": lambda self, place, key, instance, host, old, new, plain,
            sealed, size_gib=0: not isinstance(sealed, int),
    },
    "roles.evidence.model": {
        "ExpectedHost.__init__": lambda self, *given, **named: "sysctls" in named
            or any(isinstance(it, Mapping) for it in (*given[13:14], named.get("texts"))),
    },
    "roles.evidence.tls_port_checks": {
        "ScannedPort.__init__": lambda self, listener, answers, now=None:
            now is None or any(isinstance(answer, Mapping) for answer in answers.values()),
    },
    "roles.evidence.tls_port_crypto_assets": {
        "list_tls_inventory_entries": lambda declared, said: isinstance(said, Mapping),
    },
    "roles.kafka.host.broker_probe": {
        "ObservedBroker.__init__": lambda self, **named: "kept" in named,
    },
    "roles.kafka.layout": {
        "BrokerHost.__init__": lambda self, settings, common, zookeepers, *_, **__: True,
        "ListenerStores.__init__": lambda self, internal, client, zookeeper:
            not isinstance(zookeeper, Mapping),
    },
    "roles.tls.rotation.participants": {
        "RotationHosts.__init__": lambda self, hosts, absent, settings, service, outdated: True,
    },
    "roles.tls.store_specs": {
        "StoreSpec.__init__": lambda self, base, spec, shown_as="", issuers="":
            isinstance(base, str),
    },
    "roles.volumes.host.luks_keyslots": {
        "can_key_open_keyslot": lambda disk, key, slot=...: slot is ...,
    },
    "roles.volumes.scripts": {"run_key_call": lambda runner, call: _is_foreign(runner)},
    "roles.zookeeper.host.server_probe": {
        "ObservedZookeeper.__init__": lambda self, **named: "configured" in named,
    },
    "wiring.host_context": {
        "HostContext.__init__": lambda self, *given, **named: len(given) + len(named) > 2,
        "HostContext.get_role": lambda self, kind: not hasattr(kind, "__dataclass_fields__"),
    },
    "wiring.prechecks.host_self_test": {
        "execute_self_tests": lambda trials, **options: "unit" not in options,
    },
}  # fmt: skip

#: For each current module, the current name of each former ``CLASS.MEMBER``.
MEMBERS: dict[str, dict[str, str]] = {
    "cli.adopt_compatibility": {
        "ExistingBroker.controllers": "controller_listeners",
        "ExistingBroker.protocol": "get_security_protocol", "ExistingBroker.value": "get_setting",
    },
    "cli.adopt_query": {
        "ExistingCluster.declaration": "render_access_topics_setting",
        "ExistingCluster.down": "down_broker_warnings",
        "ExistingCluster.hidden": "unreadable_topics_message",
        "ExistingCluster.size": "single_replica_total_bytes",
    },
    "cli.mirror_progress": {
        "ClusterClient.hidden": "count_open_transaction_offsets",
        "ClusterClient.numbers": "list_partitions", "ClusterClient.parts": "fetch_offset_ranges",
        "ClusterClient.read": "read_messages_in_ranges",
        "ClusterClient.setting": "fetch_topic_config",
        "ClusterClient.silent": "find_connection_error",
        "ClusterClient.since": "narrow_ranges_by_time", "ClusterClient.write": "produce_records",
    },
    "compliance.check_types": {"RoleCheck.judged": "evaluate"},
    "engine.fact_cache": {"HostQuery.of": "run_on"},
    "engine.file_plan": {
        "NodeRefusal.may_pass": RETIRED,
    },
    "engine.host_role": {
        "HostRole.claims": "role_checks", "HostRole.folders": "folders_on_volumes",
        "HostRole.looked_at": "inspected_paths", "HostRole.obstacles": "prechecks",
        "HostRole.questions": "host_queries", "HostRole.software": "software_folders",
        "HostRole.__init__": RETIRED, "HostRole.checks": RETIRED,
        "HostRole.crypto_assets": RETIRED, "HostRole.role_checks": RETIRED,
    },
    "engine.probes": {"Probe.read": "parse_result"},
    "engine.settings": {
        "RoleSettings.key": "full_key", "RoleSettings.setting_keys": "field_names_by_key",
        "Settings.weaker_fields": "security_weakening_fields",
    },
    "engine.tls_port_spec": {
        "Listener.open": RETIRED,
        "Listener.store": RETIRED,
        "Listener.client_certificate": "certificate",
    },
    "inventory.cluster": {
        "Cluster.absent": "excluded_down_hosts", "Cluster.access": "access_settings",
        "Cluster.authority_folder": "ca_folder", "Cluster.broker_names": "broker_hosts_by_id",
        "Cluster.connectors": "connector_settings",
        "Cluster.controllers_wait": "are_controllers_idle",
        "Cluster.known_volumes": "volume_descriptions_by_uuid",
        "Cluster.leaves_zookeeper": "is_migrating_to_kraft",
        "Cluster.messages": "message_encryption_settings",
        "Cluster.named": "hosts_named_by_run_settings",
        "Cluster.names_on_workers": "connect_principals", "Cluster.phase": "migration_phase",
        "Cluster.run_by_workers": "all_connectors", "Cluster.shared": "any_host",
        "Cluster.topics_of_workers": "connect_topic_prefixes",
        "Cluster.without": "excluded_hosts_by_setting", "Cluster.workers": "connect_workers",
    },
    "protocol.codec": {
        "ResponseReader.data": RETIRED,
        "ResponseReader.exactly": RETIRED,
        "ResponseReader.length": RETIRED,
        "ResponseReader.number": RETIRED,
        "ResponseReader.refuse_error": RETIRED,
        "ResponseReader.several": RETIRED,
        "ResponseReader.short_several": RETIRED,
        "ResponseReader.short_text": RETIRED,
        "ResponseReader.text": RETIRED,
        "ResponseReader.end": "expect_end", "ResponseReader.value": "read_value",
    },
    "protocol.kafka_api": {
        "KafkaApi.frame": "encode_request", "KafkaApi.read": "parse_response",
        "ObservedQuorum.follows": "is_node_caught_up", "ObservedQuorum.in_step": "is_caught_up",
    },
    "roles.access.admin_requests": {"ChangeRequest.take": "send"},
    "roles.access.client_usage_log": {
        "UsageRecord.application": "application_name",
        "UsageRecord.place": "principal_address_client_id",
    },
    "roles.access.plan": {"DesiredAccess.sent": "to_json"},
    "roles.access.settings": {
        "PrincipalAcls.also": "with_more_acls", "PrincipalAcls.rights": "to_kafka_acls",
    },
    "roles.audit.files": {
        "AuditHost.own": "host_log_folder", "AuditHost.shown": "client_certificate_folder",
    },
    "roles.audit.host.hash_chain_writer": {"HashChainWriter.add": "append"},
    "roles.audit.host.log_status": {"AuditLogStatus.chains": RETIRED},
    "roles.audit.host.search": {"EventFilter.has": "matches"},
    "roles.audit.host.siem_forwarder": {
        "AuditForwarder.forever": "run_with_reconnects", "AuditForwarder.once": "connect_and_send",
        "RelpSession.records": "send_events", "SyslogSession.records": "send_events",
    },
    "roles.audit.settings": {"AuditSettings.signed_here": "uses_cluster_certificate"},
    "roles.clients.client_bundle": {
        "BundleClient.spec": "certificate_spec", "ClientCertIssuer.authority": "issuing_ca",
        "ClientCertIssuer.hand_over": "record_issuance_and_write_files",
        "ClientCertIssuer.load_verified_ca_manifest": "authenticate",
        "ClientCertIssuer.of": "from_settings", "ScramLogin.java": "java_sasl_properties",
        "ScramLogin.librdkafka": "librdkafka_sasl_properties",
    },
    "roles.clients.oauth_config": {
        "OAuthClientConfig.files": "provider_ca_and_login_files",
        "OAuthClientConfig.filled_in": "with_credentials_from",
        "OAuthClientConfig.java": "java_sasl_properties",
        "OAuthClientConfig.librdkafka": "librdkafka_sasl_properties",
        "OAuthClientConfig.to_do": "next_step_hint",
    },
    "roles.clients.standalone.oidc_login": {
        "UserLoginSession.ask": "request_tokens",
        "UserLoginSession.by_browser": "log_in_with_browser",
        "UserLoginSession.by_code": "log_in_with_device_code",
        "UserLoginSession.token": "current_token_response",
    },
    "roles.connect.files": {
        "ConnectHost.identity": "rest_credential_paths",
        "ConnectHost.store_files": "keystore_and_truststore_files",
        "ConnectWorker.store": "keystore_base_path",
    },
    "roles.connect.settings": {"ConnectSettings.key": "full_key"},
    "roles.connectors.connector_config": {
        "WorkerContext.config": "render_connector_config", "WorkerContext.folder": "secrets_folder",
    },
    "roles.connectors.host.retrying_rest_client": {
        "RetryingRestClient.living": "reachable_workers", "RetryingRestClient.once": "request_once",
    },
    "roles.connectors.operations": {"DeclaredConnectors.sent": "to_json"},
    "roles.connectors.plan": {
        "ObservedConnector.failed": "failed_statuses", "ObservedConnector.runs": "is_healthy",
    },
    "roles.connectors.plugins": {"PluginArchive.base": "install_base_dir"},
    "roles.connectors.settings": {"ConnectorsSettings.key": "full_key"},
    "roles.controller.files": {"ControllerHost.store_files": "keystore_and_truststore_files"},
    "roles.controller.settings": {
        "ControllerSettings.after": "with_old_controller_ids", "ControllerSettings.key": "full_key",
        "ControllerSettings.old": "old_controller_ids",
    },
    "roles.custody.age": {
        "AgeCustody.key_id": "recipients_digest", "AgeSettings.custody": "create_key_wrapper",
    },
    "roles.custody.aws_kms": {
        "AwsKmsSettings.at_boot": "boot_unwrap_config",
        "AwsKmsSettings.custody": "create_key_wrapper",
    },
    "roles.custody.backend_base": {
        "BootUnwrapConfig.check": "check_credential_file",
        "CustodyBackendSettings.at_boot": "boot_unwrap_config",
        "CustodyBackendSettings.certificates": "read_certificate_setting",
        "CustodyBackendSettings.custody": "create_key_wrapper",
        "CustodyBackendSettings.demand": "check_setting_matches_pattern",
        "CustodyBackendSettings.permissions": "render_key_service_setup",
    },
    "roles.custody.key_backup_file": {
        "KeyBackupMetadata.authenticated": "associated_data",
        "KeyBackupMetadata.line": "to_json_line",
    },
    "roles.custody.key_backups": {
        "KeyBackupStore.contexts": "list_backed_up_volumes",
        "KeyBackupStore.forget": "delete_volume_backups",
        "KeyBackupStore.forget_before": "delete_before_epoch",
        "KeyBackupStore.headers": "list_header_backups",
        "KeyBackupStore.open_header": "decrypt_header",
        "KeyBackupStore.put_header": "save_header_backup",
        "KeyBackupStore.put_recovery": "save_recovery_key",
        "KeyBackupStore.recoveries": "list_recovery_keys",
    },
    "roles.custody.kmip.settings": {
        "KmipSettings.at_boot": "boot_unwrap_config", "KmipSettings.custody": "create_key_wrapper",
        "KmipSettings.permissions": "render_key_service_setup",
    },
    "roles.custody.kmip.wire": {
        "KmipClient.ask": "send_request", "KmipClient.attributes": "get_attributes",
        "KmipClient.crypt": "encrypt_or_decrypt", "KmipClient.locate": "locate_by_name",
    },
    "roles.custody.settings": {
        "CustodySettings.at_boot": "boot_unwrap_config",
        "CustodySettings.custody": "create_key_wrapper",
        "CustodySettings.missing": "describe_missing_setting",
        "CustodySettings.permissions": "render_key_service_setup",
    },
    "roles.custody.vault.client": {"VaultClient.ask": "send_request"},
    "roles.custody.vault.settings": {
        "VaultSettings.at_boot": "boot_unwrap_config",
        "VaultSettings.custody": "create_key_wrapper",
        "VaultSettings.permissions": "render_key_service_setup",
    },
    "roles.ebs.aws_client": {
        "EbsAwsClient.account_default": "get_default_encryption",
        "EbsAwsClient.attach": "attach_volume", "EbsAwsClient.call": "send_request",
        "EbsAwsClient.detach": "detach_volume", "EbsAwsClient.identity": "get_caller_account",
        "EbsAwsClient.instances": "describe_instances", "EbsAwsClient.key": "describe_key",
        "EbsAwsClient.keys_of": "list_cluster_keys",
        "EbsAwsClient.mark": "set_reencryption_stage_tag",
        "EbsAwsClient.snapshots": "list_snapshots",
        "EbsAwsClient.tagged_instances": "list_cluster_instances",
        "EbsAwsClient.until": "poll_until", "EbsAwsClient.volumes": "list_volumes",
        "EbsAwsClient.wait_snapshot": "wait_for_snapshot",
        "EbsAwsClient.wait_volume": "wait_for_volume",
    },
    "roles.ebs.aws_resource_types": {
        "EbsDisk.is_elsewhere": "is_attached_elsewhere", "EbsDisk.is_under": "is_encrypted_with",
    },
    "roles.ebs.host_config": {"EbsHost.place": "volume_ref"},
    "roles.ebs.plan": {"KmsKeyStep.DEFAULT_KEY": RETIRED},
    "roles.ebs.reencryption_plan": {
        "ReencryptionStep.SEAL": RETIRED, "ReencryptionState.sealed": RETIRED,
        "ReencryptionState.plain": RETIRED,
    },
    "roles.ebs.settings": {"EbsSettings.alias": "resolve_kms_alias"},
    "roles.evidence.compliance_controls": {
        "ComplianceRequirement.is_shown_by": "is_evidenced_by",
        "RequirementCoverage.number": "code_without_prefix",
    },
    "roles.evidence.model": {
        "ExpectedHost.sysctls": RETIRED, "HostInspection._convert_mappings": RETIRED,
    },
    "roles.evidence.report": {
        "CheckSummary.holding": "passed_hosts_text", "VerificationReport.claims": "check_summaries",
        "VerificationReport.codes": "requirement_codes_for_check",
        "VerificationReport.colour": "headline_colour",
        "VerificationReport.holding": "passed_check_count",
        "VerificationReport.lines": "group_evidence", "VerificationReport.of": "from_results",
        "VerificationReport.outcomes": "worst_outcome_per_requirement",
        "VerificationReport.requirements": "requirements_by_framework",
        "VerificationReport.verdict": "exit_code", "VerificationReport.why": "get_risk_acceptance",
    },
    "roles.evidence.report_history": {
        "CheckHistory.checked": "last_checked_at", "CheckHistory.outcome": "latest_outcome",
        "CheckHistory.untold": "unknown_outcome_count", "DaySummary.of": "from_reports",
        "FailurePeriod.lasted": "duration", "ReportHistory.bar": "outcome_timeline_segments",
        "ReportHistory.choices": "weaker_setting_periods", "ReportHistory.cluster": "cluster_name",
        "ReportHistory.courses": "check_histories", "ReportHistory.days": "day_summaries",
        "ReportHistory.declared": "commits_changing_setting",
        "ReportHistory.months": "day_summaries_by_month",
        "ReportHistory.newest": "latest_report_time", "ReportHistory.open": "unresolved_failures",
        "ReportHistory.shown": "reports_in_date_range",
        "ReportHistory.untold": "days_without_report",
    },
    "roles.evidence.settings": {"AcceptedRisk.has_ended": "has_expired"},
    "roles.evidence.tls_port_checks": {"ScannedPort.reached": "connected_scans_by_host"},
    "roles.kafka.cluster_to_join_settings": {
        "AdoptedCluster.in_phase": "copy_with_phase", "AdoptedCluster.phase": "takeover_phase",
        "AdoptedCluster.taken": "used_node_ids",
    },
    "roles.kafka.layout": {
        "BrokerHost.zookeepers": RETIRED,
        "ListenerStores.zookeeper": RETIRED,
        "BrokerHost.applications": "principal_mapping_path",
        "BrokerHost.bootstrap": "bootstrap_servers", "BrokerHost.kraft": "is_kraft_mode",
        "BrokerHost.store_files": "keystore_and_truststore_files", "BrokerHost.tools": "cli_tools",
        "BrokerHost.written": "writable_folders",
        "ListenerStores.listening": "stores_by_listener_name",
    },
    "roles.kafka.oidc_settings": {"OidcProvider.of_broker": "broker_properties"},
    "roles.kafka.principal_mapping": {"ExternalApplication.shown": "subjects_or_token_claims"},
    "roles.kafka.restart_safety": {"BlockingPartition.may_pass": "is_temporary"},
    "roles.kafka.scram_user_settings": {"ScramUser.source": "password_source"},
    "roles.kafka.settings": {
        "ClientListener.reached": "advertised_address", "ClientListener.store": "keystore_name",
        "KafkaSettings.asked_port": "inter_broker_port",
        "KafkaSettings.between": "inter_broker_listener_name",
        "KafkaSettings.domains": "all_oidc_email_domains",
        "KafkaSettings.entrances": "client_listeners", "KafkaSettings.in_sync": "effective_min_isr",
        "KafkaSettings.outside": "external_apps_by_listener",
        "KafkaSettings.people": "oidc_email_domains_by_listener",
        "KafkaSettings.plain": "plaintext_listener_ports",
        "KafkaSettings.ways_in": "shared_listener_settings",
        "KafkaSettings.with_others": "has_adopted_cluster_brokers",
        "KafkaSettings.with_passwords": "scram_listeners",
    },
    "roles.messages.key_disabling": {
        "KmsKeyDisabler.ends": "disables_version", "VaultKeyDisabler.ends": "disables_version",
    },
    "roles.messages.settings": {"MessagesSettings.of": "find_topic_settings"},
    "roles.metrics.files": {
        "MetricsHost.archive": "exporter_archive", "MetricsHost.program": "exporter_binary_path",
        "MetricsHost.told": "textfile_directory",
    },
    "roles.moves.admin_client": {
        "BrokerRelay.answers": "send_requests_or_raise", "BrokerRelay.ask": "send_requests",
        "BrokerRelay._send_as_json": RETIRED,
        "BrokerRelay.disks": "fetch_log_dirs", "BrokerRelay.to": "transport_to",
        "ObservedAssignment.brokers": "broker_capacities",
    },
    "roles.moves.reassignment_assessment": {
        "DesiredPlacement.called": "format_broker_names",
        "DesiredPlacement.counts": "target_replication_factors",
        "DesiredPlacement.goal": "compute_target_replicas",
        "MoveAssessment.comes": "incoming_bytes_by_broker",
        "MoveAssessment.copies": "added_replicas", "MoveAssessment.is_due": "has_pending_moves",
        "MoveAssessment.lasts_s": "min_copy_duration_s", "MoveAssessment.places": "target_log_dirs",
    },
    "roles.patches.evidence": {
        "OverdueUpdatesCheck.seen": "describe_pending_updates",
        "OverdueUpdatesCheck.since": "group_updates_by_first_seen",
        "OverdueUpdatesCheck.updates": "get_pending_updates",
        "OverdueUpdatesCheck.wrong": "find_overdue_updates",
    },
    "roles.patches.facts": {"PendingUpdates.for_security": "security_packages"},
    "roles.patches.operations": {"PatchTarget.updates": "fetch_pending_updates"},
    "roles.redaction.redactor_sources": {
        "Redactor.archive": "build_source_archive", "Redactor.digest": "sources_and_rules_digest",
        "Redactor.install_command": "build_install_command", "Redactor.log_of": "make_log4j_config",
    },
    "roles.redaction.rules": {
        "RedactionRule.mask": "mask_matches", "RedactionRule.problem": "validate_against_examples",
    },
    "roles.tls.expiry_report": {"CertificateReport.problems": "entries_with_problems"},
    "roles.tls.keystore_diff": {
        "DesiredStore.trusts_outside": "trusts_external_cas",
        "ObservedStore.asked": "key_awaiting_cert_sha256", "ObservedStore.leaf": "leaf_certificate",
    },
    "roles.tls.pki.certificate_profiles": {"LeafSpec.general_names": "subject_alt_names"},
    "roles.tls.pki.cluster_cas": {
        "CaKeyring.issue": "issue_certificate", "CaKeyring.key": "get_private_key",
        "CaKeyring.passphrase": "get_passphrase",
        "CertificateAuthority.valid": "require_within_validity",
        "ClusterCas.all": "all_generations", "ClusterCas.current": "get_host_cert_issuer",
        "ClusterCas.expired": "is_issuer_expired",
        "ClusterCas.for_clients": "get_client_cert_issuer",
        "ClusterCas.generation": "get_generation", "ClusterCas.known": "all_certificates",
        "ClusterCas.newest": "get_newest_at_rotation_stage",
        "ClusterCas.replaced": "list_superseded_generations",
        "ClusterCas.replaced_since": "was_rotated_since", "ClusterCas.replacing": "is_rotating",
        "ClusterCas.retired": "retired_certificates",
        "ClusterCas.successor": "get_pending_successor",
        "ClusterCas.successors": "get_successor_certificates",
        "ClusterCas.trusted": "trusted_certificates",
    },
    "roles.tls.pki.external_ca": {
        "ExternalCaExchange.answer_path": "signed_chain_path",
        "ExternalCaExchange.answered": "find_signed_chain",
        "ExternalCaExchange.asked_for": "make_csr_spec",
        "ExternalCaExchange.needed": "required_sans",
        "ExternalCaExchange.of": "load_csr_and_response",
        "ExternalCaExchange.request_path": "csr_path",
        "ExternalCaExchange.requests": "has_matching_csr",
        "ExternalCaExchange.verified": "verify_chain",
    },
    "roles.tls.pki.issued_client_certs": {
        "ClientIdentity.authority": "ca_name", "ClientIdentity.ended": "is_expired",
        "ClientIdentity.is_application": "is_mtls_application",
    },
    "roles.tls.pki.ca_signed_statement": {
        "SignedStatement.encode": RETIRED, "SignedStatement.with_signatures_replaced": RETIRED,
    },
    "roles.tls.pki.signed_directory_manifest": {
        "CaManifest.external_root_certificates": RETIRED, "CaManifest.sign_and_write": RETIRED,
        "CaManifest.load_bundle_folder_entries": RETIRED,
        "CaManifest.require_entries_signed": "require_listed",
        "CaManifest.still_trusts_retired_ca": RETIRED,
    },
    "roles.tls.pki.keystores": {"StorePaths.all": "all_paths"},
    "roles.tls.plan": {
        "StoreDecision.nothing_to_do": "is_up_to_date", "StoreDecision.old": "current_certificate",
        "StoreDecision.reasons": "change_reasons",
        "StoreDecision.remove_left_over": "has_wrong_format_files",
        "StoreDecision.shut_out": "needs_immediate_reissue",
        "StoreDecision.to_sign": "needs_external_signer",
        "StoreDecision.trust_differs": "is_truststore_outdated",
        "StoreDecision.usable": "is_current_store_usable",
        "StoreDecision.seen": "observed", "StoreDecision.wanted": "desired",
        "StoreDecision.writes": "writes_truststore",
    },
    "roles.tls.rotation.deploy": {"RotationPlan.changed_by": "make_changed_stores_host_filter"},
    "roles.tls.rotation.participants": {
        "RotationHosts.lead": RETIRED,
        "RotationHosts.former": "needs_restart_to_load_keystores",
        "RotationHosts.outdated": "needs_restart_to_load_keystores",
        "RotationHosts.order": "hosts_in_reissue_order",
        "RotationHosts.recovers": "is_expiry_recovery",
        "RotationHosts.renew_before": "renew_if_issued_before_by_ca",
    },
    "roles.tls.rotation.plan": {
        "CaRotationState.advance": "next_stage_change",
        "CaRotationState.behind": "find_holders_of_old_ca_certs",
        "CaRotationState.changes": "list_possible_stage_changes",
        "CaRotationState.issuer": "issuing_generation",
        "CaRotationState.trusted": "trusted_generations",
        "CaRotationState.unaware": "clients_not_trusting_new_ca",
        "CaRotationState.waits_for": "clients_blocking_rotation",
    },
    "roles.tls.rotation.settings": {
        "RotateSettings.fresh": "min_rotation_age",
        "RotateSettings.left_alone": "recent_certs_skipped_note",
    },
    "roles.tls.settings": {"TlsSettings.signed_outside": "uses_external_ca"},
    "roles.tls.store_specs": {
        "StoreSpec.base": RETIRED,
        "HostCertificates.paths": "get_store_paths", "HostCertificates.type_of": "get_store_type",
    },
    "roles.volumes.boot.files": {"BootUnlockConfig.sealed": "sealed_credential_path"},
    "roles.volumes.files": {
        "LuksVolume.context": "make_encryption_context",
        "VolumesHost.context": "make_machine_key_wrap_context",
        "VolumesHost.records": "key_backup_store", "VolumesHost.volumes": "luks_volumes",
        "VolumesHost.wanted": "desired_volumes",
    },
    "roles.volumes.host.block_device": {
        "Disk.change": "run_or_exit", "Disk.digest": "compute_header_digest",
        "Disk.fail": "exit_with_failure", "Disk.file": "read_only_fd",
        "Disk.header": "read_luks_header", "Disk.image": "stream_header_backup",
        "Disk.inside": "list_sysfs_directory", "Disk.is_free": "can_open_exclusively",
        "Disk.is_there": "exists", "Disk.look": "inspect", "Disk.mounts": "list_mount_points",
        "Disk.probe": "run_blkid", "Disk.refuse": "exit_with_refusal", "Disk.run": "run_command",
        "Disk.says": "read_sysfs_value", "Disk.serial": "serial_number",
        "Disk.signatures": "list_wipefs_signatures",
        "Disk.tables": "find_fstab_crypttab_md_references", "Disk.whole": "read_exactly",
        "Disk.write": "write_or_exit", "ObservedDisk.is_new": "is_unfinished_volume",
        "ObservedVolumes.of": "get_disk", "OpenMapping.is_of": "has_luks_uuid",
        "Disk.run_or_exit": RETIRED, "Disk.write_or_exit": RETIRED,
        "Disk.exit_with_failure": RETIRED, "Disk.exit_with_refusal": RETIRED,
    },
    "roles.volumes.keys.reencrypt": {"Reencryption.reach": "run_to_completion"},
    "roles.volumes.keys.step_executor": {
        "KeyExecutor.backup": "fetch_header_backup", "KeyExecutor.key_of": "unwrap_token_key",
        "KeyExecutor.look": "fetch_header_and_keys", "KeyExecutor.opens": "can_key_open_keyslot",
        "KeyExecutor.prove": "check_key_opens_keyslot",
        "KeyExecutor.reach": "run_key_steps_until_done", "KeyExecutor.run": "run_host_script",
        "KeyExecutor.run_host_script": RETIRED,
    },
    "roles.volumes.luks2_header": {
        "LuksHeader.keys": "keyslots_and_tokens", "LuksHeader.newest": "newest_intact_copy",
        "LuksHeader.repaired": "repaired_header",
        "LuksHeader.requirements": "mandatory_requirements", "LuksHeader.whole": "is_intact",
    },
    "roles.volumes.plan": {
        "DesiredVolume.confirmation": "format_wipe_confirmation",
        "DesiredVolume.label": "luks_label",
    },
    "roles.volumes.scripts": {"HostScript.input": "stdin_text"},
    "roles.volumes.settings": {
        "VolumesSettings.data_volumes": "log_dir_volume_names",
        "VolumesSettings.mount_problems": "find_nested_mount_points",
    },
    "roles.volumes.token": {
        "ObservedVolumeKeys.old_records": RETIRED,
        "ObservedVolumeKeys.current": "get_current_token",
        "ObservedVolumeKeys.machine": "machine_key_token",
        "ObservedVolumeKeys.new": "never_had_recovery_key", "ObservedVolumeKeys.of": "list_tokens",
        "ObservedVolumeKeys.staged": "list_staged_tokens",
        "ObservedVolumeKeys.top": "get_highest_epoch",
        "ObservedVolumeKeys.unknown": "unknown_keyslots", "Purpose.label": "display_name",
    },
    "roles.zookeeper.files": {"ZookeeperHost.store_files": "keystore_and_truststore_files"},
    "roles.zookeeper.host.server_probe": {
        "ObservedZookeeper.configured": RETIRED,
    },
    "runtime.cli_host_queries": {
        "HostConnections.ask": "query", "HostConnections.ask_all": "query_all",
        "HostConnections.ask_first": "query_first_available",
    },
    "runtime.run_reporter": {
        "RunReporter.before": "wrap_failure_prompt", "RunReporter.begin": "start_reporting",
        "RunReporter.count": "show_progress_until_stopped",
        "RunReporter.end": "print_final_summary", "RunReporter.failures": "print_failures",
        "RunReporter.plan": "show_plan_and_confirm", "RunReporter.stopped": "print_abort_message",
    },
    "runtime.ssh.config": {
        "ResolvedSshConfig.command": "build_proxy_command",
        "ResolvedSshConfig.paths": "get_option_as_paths",
    },
    "runtime.ssh.known_hosts": {"KnownHostsEntry.names_host": "matches_host"},
    "services.broker_controller_common": {
        "QuorumAccess.ask_command": "admin_command",
        "QuorumAccess.format_command": "format_storage_command",
        "QuorumAccess.question": "admin_arguments", "ZookeeperAccess.ask_command": "admin_command",
        "ZookeeperAccess.admin_command": RETIRED, "QuorumAccess.admin_arguments": RETIRED,
        "QuorumAccess.admin_command": RETIRED, "QuorumAccess.format_storage_command": RETIRED,
    },
    "services.cve_advisories": {"Advisory.is_in": "affects_version"},
    "services.host.service_state": {"ServiceState.uses_stores": "has_current_keystores"},
    "services.host.zookeeper_migration_state": {
        "ClusterZnodes.below": "list_children", "ClusterZnodes.copied": "is_metadata_migrated",
        "ClusterZnodes.decides": "has_kraft_controller", "ClusterZnodes.read": "read_json",
    },
    "services.java_service": {
        "JavaServiceHost.store_files": "keystore_and_truststore_files",
        "JavaServiceHost.written": "writable_folders",
        "ServiceFileRenderer.of_config": "render_config_files",
        "ServiceFileRenderer.service": "render_unit_and_startup_digests",
        "ServiceFileRenderer.text": "render_template", "ServiceFolders.records": "audit_directory",
    },
    "services.kafka_config_validation": {"ConfigDefinition.problem": "value_problem"},
    "services.lifecycle": {
        "ServiceLifecycle.come_up": "start_and_wait",
        "ServiceLifecycle.fills": "describe_disk_use", "ServiceLifecycle.question": "make_probe",
        "ServiceLifecycle.overfills": "explain_lack_of_space",
        "ServiceLifecycle.wanted": "render_files",
        "ServiceLifecycle.gate": "require_safe_to_stop",
        "ServiceLifecycle.have_data": "has_any_data",
        "ServiceLifecycle.is_former": "needs_restart_to_load_keystores",
        "ServiceLifecycle.look": "observe_all",
        "ServiceLifecycle.nearly_full": "list_nearly_full_volumes",
        "ServiceLifecycle.next": "host_at_restart_position",
        "ServiceLifecycle.observe": "observe_host_state", "ServiceLifecycle.order": "restart_order",
        "ServiceLifecycle.outdated": "needs_restart", "ServiceLifecycle.roll": "rolling_restart",
        "ServiceLifecycle.settled": "observe_fresh_if_change_due",
        "ServiceLifecycle.start_down": "start_stopped",
        "ServiceLifecycle.start_here": "start_on_current_host",
        "ServiceLifecycle.take_over": "reload_certificates",
        "ServiceLifecycle.use_stores": "reload_certs_on_current_host",
    },
    "services.log4j_redaction": {
        "RedactedLog4j2Config.levels": "parse_logger_levels",
        "RedactedLogConfig.levels": "parse_logger_levels",
        "RedactedLogConfig.started_with": "startup_digests",
    },
    "services.restart_batch_executor": {"BatchSchedule.gate": "require_safe_to_stop"},
    "system.archive_spec": {
        "Archive.base": "install_base_dir", "Archive.held": "installed_marker_path",
        "Archive.jars": "packed_zookeeper_jars", "Archive.libs": "libs_directory",
        "Archive.old_jar": "old_zookeeper_jar",
        "Archive.renew_command": "replace_zookeeper_jars_command",
    },
    "system.distros": {"Distro.named": "resolve_package_names"},
    "system.package_managers": {
        "Apt.fetch_updates": "download_updates_command", "Apt.missing": "list_missing_command",
        "Apt.unknown": "list_unavailable_command", "Apt.update": "install_updates_command",
        "Apt.updates": "list_pending_updates", "Dnf.fetch_updates": "download_updates_command",
        "Dnf.missing": "list_missing_command", "Dnf.unknown": "list_unavailable_command",
        "Dnf.update": "install_updates_command", "Dnf.updates": "list_pending_updates",
    },
    "wiring.host_context": {
        "HostContext.all_volumes": "volumes_of_all_hosts",
        "HostContext.asks_brokers": "broker_admin_connection",
        "HostContext.asks_zookeeper": "migration_zookeeper_access",
        "HostContext.base": "host_prerequisites", "HostContext.claims": "role_checks",
        "HostContext.differs": "find_served_cert_mismatch",
        "HostContext.guard": "build_start_guard", "HostContext.idle": "idle_controllers",
        "HostContext.key_service": "boot_unlock_config", "HostContext.keys": "volumes",
        "HostContext.managed": "managed_files_and_dirs", "HostContext.obstacles": "prechecks",
        "HostContext.of": "cluster_context", "HostContext.parts": "roles",
        "ServiceWiring.host": "build_role_input",
        "HostContext.part": "get_role", "HostContext.peers": "hosts_of_same_service",
        "HostContext.questions": "host_queries", "HostContext.running": "service_role_input",
        "HostContext.said_before": "find_previous_check_evidence",
        "HostContext.software": "software_folders", "HostContext.stores_due": "needs_new_keystores",
        "HostContext.stores_usable": "has_usable_keystores",
        "HostContext.was_closed": "had_locked_volume",
    },
    "wiring.message_encryption_config": {
        "ApplicationEncryption.bundled": RETIRED,
        "ApplicationEncryption.properties": "render_properties",
        "ApplicationEncryption.readers": "readers_with_bundles",
        "ApplicationEncryption.settings": "library_settings",
        "ApplicationEncryption.signing_keys": "list_public_signing_keys",
        "ApplicationEncryption.unknown_writers": "writers_without_signing_keys",
    },
}  # fmt: skip
