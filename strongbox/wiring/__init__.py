"""Builds each role's input from the declared cluster.

This is the only package in which one role's facts become another role's arguments.
"""

from strongbox.wiring.connectors import plugin_problems as plugin_problems
from strongbox.wiring.hosts import HostSite as HostSite
from strongbox.wiring.hosts import ebs_hosts as ebs_hosts
from strongbox.wiring.hosts import exporters as exporters
from strongbox.wiring.hosts import fleet as fleet
from strongbox.wiring.hosts import hardened as hardened
from strongbox.wiring.hosts import in_turn as in_turn
from strongbox.wiring.hosts import servers as servers
from strongbox.wiring.hosts import site as site
from strongbox.wiring.hosts import spared as spared
from strongbox.wiring.hosts import volume_keys as volume_keys
from strongbox.wiring.role_inputs import archive_problems as archive_problems
from strongbox.wiring.role_inputs import audit_problems as audit_problems
from strongbox.wiring.role_inputs import bearer as bearer
from strongbox.wiring.role_inputs import compression as compression
from strongbox.wiring.role_inputs import name_problem as name_problem
from strongbox.wiring.role_inputs import outside as outside
from strongbox.wiring.role_inputs import rule_problems as rule_problems
from strongbox.wiring.role_inputs import user_problems as user_problems
