"""CA directories whose keys are in a real SoftHSM, a real OpenBao or moto's KMS."""

import pkcs11
import pyrage
import pytest

from strongbox.migrations.ca_directory import prove_unconverted_directory
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import ca_lifecycle, certificate_profiles
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaKeyring, RotationStage
from strongbox.pki.key_services.settings import get_key_service_client
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls.ca_key_storage_check import check_ca_keys_not_exportable
from tests.support.key_services import softhsm, vault
from tests.support.pki.ca_directory import NOW, PASSPHRASE, as_format_5, directory_of, load
from tests.support.pki.tls import CLUSTER, YEAR, FastAge

NAME = CaName.CLUSTER
SPEC = certificate_profiles.broker_internal(CLUSTER, "kafka1")
EVERYWHERE = pytest.mark.parametrize("service", ["hsm", "transit", "aws"], indirect=True)


@pytest.fixture(autouse=True)
def new_process(monkeypatch):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    get_key_service_client.cache_clear()
    yield
    get_key_service_client.cache_clear()
    pkcs11.unload(softhsm.LIBRARY)


@pytest.fixture(scope="module")
def bao(tmp_path_factory):
    with vault.running(tmp_path_factory.mktemp("bao")) as server:
        yield server


@pytest.fixture
def hsm(tmp_path, monkeypatch):
    return softhsm.new_token(tmp_path, monkeypatch)


@pytest.fixture
def transit(bao, tmp_path, monkeypatch):
    monkeypatch.setattr("strongbox.custody.vault.client.WAIT_S", 0)
    bao.call("sys/mounts/transit", "DELETE")
    bao.call("sys/mounts/transit", type="transit")
    token = softhsm.secret_file(tmp_path / "token", vault.ROOT)
    return {"vault": "transit", "address": bao.address, "ca_file": str(bao.ca), "token_file": token}


@pytest.fixture
def aws(kms):
    from moto.kms.models import kms_backends

    kms_backends.reset()
    return {"aws_kms": "eu-central-1"}


@pytest.fixture
def service(request):
    return request.getfixturevalue(request.param)


class Ca:
    """A CA directory with the given settings.

    The test fails if the passphrase is read although no key is in a file.
    """

    def __init__(self, parent, service, **more):
        self.folder = parent / "ca" / CLUSTER
        data = {"tls_ca_dir": str(parent / "ca"), "tls_ca_key_service": service}
        self.settings = TlsSettings.load(data | more)
        self.service = get_key_service_client(self.settings.ca_key_service) if service else None

    def keyring(self):
        uses_files = self.settings.ca_old_key_files or not self.service
        return CaKeyring(lambda: PASSPHRASE if uses_files else pytest.fail("read"), self.settings)

    def init(self, names=(NAME, CaName.CLIENTS), **options):
        ca_lifecycle.create_initial_cas(
            self.folder.parent, CLUSTER, self.keyring(), NOW, names=names, **options
        )
        return self

    @property
    def current(self):
        return load(self.folder).get_host_cert_issuer(NAME, NOW)

    def issue(self):
        made = self.keyring().issue_certificate(SPEC, self.current, YEAR, NOW)
        made.certificate.verify_directly_issued_by(self.current.certificate)

    def announce(self, name=NAME, **options):
        return ca_lifecycle.create_next_ca_generation(
            load(self.folder), name, self.keyring(), NOW, **options
        )

    def rotate(self):
        for name in load(self.folder).generations:
            ca_lifecycle.set_rotation_stage(self.announce(name), RotationStage.ISSUING)
            ca_lifecycle.set_rotation_stage(
                load(self.folder).list_superseded_generations(name)[0], RotationStage.RETIRED
            )

    def authenticate(self):
        return directory_of(self.folder, self.keyring()).authenticate([NAME])

    def prove(self):
        """What the conversion of an older directory checks."""
        return prove_unconverted_directory(directory_of(self.folder, self.keyring())).anchor

    def as_format_5(self):
        as_format_5(self.folder, self.keyring())
        return self

    def check(self):
        return check_ca_keys_not_exportable(self.settings, CLUSTER)


def refused(reason):
    return pytest.raises(OperatorError, match=reason)


def killed(monkeypatch, where, name, work):
    def kill(*_, **__):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(where, name, kill)
        work()
