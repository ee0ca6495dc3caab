"""Run the security checks on the hosts and over the network, and write a report.

pyinfra INVENTORY deploys/verify.py

Does not change the cluster. Exit code 0: all checks passed; 2: findings; 1: something could not be
checked. --json prints the report to standard output. See `strongbox help verify`.
"""

from strongbox.deploys import verify

verify()
