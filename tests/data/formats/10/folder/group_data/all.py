"""Settings for all hosts: see `strongbox help settings`.

Never put a secret here. Name the file or command that supplies it instead.
"""

# `strongbox readiness` lists what production also needs, such as a SIEM and signed reports.
