"""Deploys that use the CA directory, for several test files."""

# What deploys/site.py does for a host's stores.
DEPLOY = """
from strongbox.engine.run_state import RunOptions, get_run_state
from strongbox.pki import certificate_profiles
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from strongbox.roles.tls.deploy import deploy_key_and_trust_stores
from strongbox.pki.settings import TlsSettings

get_run_state().options = RunOptions(dry={dry})
settings = TlsSettings.load({{"tls_ca_dir": {ca!r}}})
stores = {{{base!r}: StoreSpec(certificate_profiles.broker_internal("payments", "kafka1.test"))}}
host = HostCertificates("@local", "payments", "kafka1.test", "java", settings, "root", stores)
{steps}
"""
SITE = "deploy_key_and_trust_stores(host)"
# The first step of deploys/rotate_certs.py with rotate=ca.
ANNOUNCE = """
from strongbox.roles.tls.rotation import deploy
from strongbox.roles.tls.rotation.participants import RotationHosts
from strongbox.roles.tls.rotation.settings import RotateSettings

settings = RotateSettings.load({"rotate": "ca", "rotate_ca": "cluster,clients"})
rotation = RotationHosts({"@local": host}, {}, settings, None, lambda _: False)
deploy.run_create_cas_step(rotation, deploy.plan_cert_rotation(rotation))
"""
