"""Builds each role's input from the declared cluster.

This is the only package in which one role's facts become another role's arguments.
"""

from strongbox.site.connectors import plugin_problems as plugin_problems
from strongbox.site.hosts import HostSite as HostSite
from strongbox.site.hosts import ebs_hosts as ebs_hosts
from strongbox.site.hosts import exporters as exporters
from strongbox.site.hosts import fleet as fleet
from strongbox.site.hosts import hardened as hardened
from strongbox.site.hosts import in_turn as in_turn
from strongbox.site.hosts import servers as servers
from strongbox.site.hosts import site as site
from strongbox.site.hosts import spared as spared
from strongbox.site.hosts import volume_keys as volume_keys
from strongbox.site.parts import archive_problems as archive_problems
from strongbox.site.parts import audit_problems as audit_problems
from strongbox.site.parts import bearer as bearer
from strongbox.site.parts import compression as compression
from strongbox.site.parts import name_problem as name_problem
from strongbox.site.parts import outside as outside
from strongbox.site.parts import rule_problems as rule_problems
from strongbox.site.parts import user_problems as user_problems
