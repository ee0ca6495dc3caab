"""Builds each role's input from the declared cluster.

This is the only package in which one role's facts become another role's arguments. Three
subpackages use those inputs: `prechecks` refuses a run before any change, `_phases` reads how far a
migration or takeover is, and `_readiness` finds what a cluster lacks for production.
"""

from strongbox.wiring.connectors import plugin_problems as plugin_problems
from strongbox.wiring.host_context import HostContext as HostContext
from strongbox.wiring.host_context import build_ebs_hosts as build_ebs_hosts
from strongbox.wiring.host_context import build_rotation_hosts as build_rotation_hosts
from strongbox.wiring.host_context import get_host_context as get_host_context
from strongbox.wiring.host_context import hardening_by_host as hardening_by_host
from strongbox.wiring.host_context import hosts_in_restart_order as hosts_in_restart_order
from strongbox.wiring.host_context import listener_addresses as listener_addresses
from strongbox.wiring.host_context import make_safe_to_stop_check as make_safe_to_stop_check
from strongbox.wiring.host_context import metrics_scrape_targets as metrics_scrape_targets
from strongbox.wiring.host_context import volumes_by_host as volumes_by_host
from strongbox.wiring.shared_role_inputs import archive_problems as archive_problems
from strongbox.wiring.shared_role_inputs import authentication_problems as authentication_problems
from strongbox.wiring.shared_role_inputs import (
    build_oauth_client_config as build_oauth_client_config,
)
from strongbox.wiring.shared_role_inputs import (
    choose_bundle_compression as choose_bundle_compression,
)
from strongbox.wiring.shared_role_inputs import (
    external_auth_apps_by_listener as external_auth_apps_by_listener,
)
from strongbox.wiring.shared_role_inputs import principal_clash_problem as principal_clash_problem
from strongbox.wiring.shared_role_inputs import redaction_rule_problems as redaction_rule_problems
from strongbox.wiring.shared_role_inputs import siem_file_problems as siem_file_problems
