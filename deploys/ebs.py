"""Create the EBS volumes, encrypted with a customer managed KMS key.

pyinfra INVENTORY deploys/ebs.py

Run it before deploys/site.py, and after declaring a new volume. It refuses volumes that are not
encrypted with that key, and never detaches or deletes anything. See `strongbox help aws`.
"""

from strongbox.deploys import ebs

ebs()
