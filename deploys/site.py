"""Install the cluster, or bring it in line with the inventory and group_data.

pyinfra INVENTORY deploys/site.py

Add --dry --diff to preview the changes. Services whose configuration changed get a rolling restart.
A failure on any host stops the run. Repeat the command to finish an interrupted run. See
`strongbox help operations`.
"""

from strongbox.deploys import site

site()
