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

# The former names of pages. `strongbox help` accepts them too.
plugins:
  - search
  - redirects:
      redirect_maps:
        access.md: authentication.md
        migration.md: kraft-migration.md
        other-site.md: disaster-recovery.md
        reach-hosts.md: ssh-and-offline-hosts.md
        refusals.md: refused-disks.md
        rights.md: topics-acls-quotas.md
        rotation.md: certificates.md
        systems.md: support-matrix.md
        upgrades.md: upgrade-strongbox.md

nav:
  - Start:
      - Overview: index.md
      - tutorial.md
      - lab.md
      - limitations.md
  - Install:
      - requirements.md
      - ssh-and-offline-hosts.md
      - install.md
      - aws.md
      - production.md
      - roles.md
  - Incidents:
      - outages.md
      - troubleshooting.md
      - revocation.md
  - Security:
      - encryption.md
      - threat-model.md
      - hardening.md
      - log-redaction.md
      - cves.md
      - kafka-plugins.md
  - Certificates:
      - certificates.md
      - company-root.md
      - external-ca.md
      - ca-keys.md
  - Clients:
      - authentication.md
      - oidc.md
      - topics-acls-quotas.md
      - client-setup.md
  - Disks:
      - volumes.md
      - custody.md
      - boot-unlock.md
      - host-identity.md
      - volume-keys.md
  - Operate:
      - operations.md
      - backup.md
      - team.md
      - ci.md
      - restarts.md
      - scaling.md
      - metrics.md
      - connect.md
      - disaster-recovery.md
  - Upgrade and migrate:
      - upgrade-kafka.md
      - upgrade-strongbox.md
      - adopt.md
      - kraft-migration.md
  - Message encryption:
      - messages.md
      - messages-python.md
      - messages-java.md
      - schema-registry.md
  - For auditors:
      - verify.md
      - key-inventory.md
      - audit.md
  - Reference:
      - settings.md
      - commands.md
      - checks.md
      - glossary.md
      - ports.md
      - support-matrix.md
      - known-gaps.md
      - refused-disks.md
      - python-api.md
