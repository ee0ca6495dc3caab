# The manual as a site: `make docs` builds it into site/ with Zensical.
site_name: kafka-strongbox
site_description: Install and operate Apache Kafka, encrypted in transit and at rest
strict: true
# Pages are files, so they can be read from a disk too. The search needs a web server.
use_directory_urls: false

theme:
  # The default fonts would be loaded from Google.
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

extra_css:
  - site.css

extra:
  generator: false

# Only syntax that also works on GitHub and in a terminal.
markdown_extensions:
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true

plugins:
  - search

nav:
  - Core:
      - Overview: index.md
      - tutorial.md
      - lab.md
      - install.md
      - operations.md
      - certificates.md
      - volumes.md
      - aws.md
      - hardening.md
      - log-redaction.md
  - Optional features:
      - Hosts and operations:
          - production.md
          - requirements.md
          - ssh-and-offline-hosts.md
          - adopt.md
          - roles.md
          - restarts.md
          - scaling.md
          - upgrade-kafka.md
          - upgrade-strongbox.md
          - kraft-migration.md
          - team.md
          - ci.md
          - metrics.md
          - backup.md
      - Applications:
          - client-setup.md
          - topics-acls-quotas.md
          - authentication.md
          - oidc.md
          - connect.md
          - disaster-recovery.md
          - messages.md
          - messages-java.md
          - messages-python.md
          - schema-registry.md
      - Keys:
          - company-root.md
          - external-ca.md
          - ca-keys.md
          - custody.md
          - boot-unlock.md
          - volume-keys.md
      - For auditors:
          - verify.md
          - key-inventory.md
          - encryption.md
          - audit.md
  - Incidents:
      - outages.md
      - troubleshooting.md
      - revocation.md
  - Reference:
      - settings.md
      - commands.md
      - checks.md
      - ports.md
      - python-api.md
      - glossary.md
      - limitations.md
      - support-matrix.md
      - threat-model.md
      - known-gaps.md
      - cves.md
      - host-identity.md
      - kafka-plugins.md
