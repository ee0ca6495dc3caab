"""Volumes, CA keys, the external signer and messages take the same settings for Vault."""

# ruff: noqa: F811 - imported fixtures
import pytest

from strongbox.custody.protocol import CustodyError, KeyContext
from strongbox.custody.settings import CustodySettings
from strongbox.custody.vault import custody as vault_custody
from strongbox.custody.vault.connection import VaultConnection, read_vault_token
from strongbox.pki import external_csr_signer
from strongbox.pki.settings import TlsSettings
from strongbox.roles.messages.files import build_encryption_properties
from strongbox.roles.messages.settings import MessagesSettings
from tests.support.key_services import vault
from tests.support.key_services.ca_key_services import Ca, bao, new_process, refused  # noqa: F401
from tests.support.key_services.softhsm import secret_file
from tests.support.pki.tls import CLUSTER
from tests.support.roles.tls.external_signer import SPEC, request

CONTEXT = KeyContext(CLUSTER, "kafka1", "main", "volume")
ADDRESS = "https://vault.test"
TOPICS = {"orders": {"keys": ["vault:transit/orders"], "writers": ["shop"], "readers": ["billing"]}}


def custody(connection):
    given = {f"custody_vault_{name}": value for name, value in connection.items()}
    return CustodySettings.load({"custody_kind": "vault", "custody_vault_key": "transit/k"} | given)


def signer(connection):
    given = {"tls_external_signer": {"vault": "pki/sign/kafka"} | connection}
    return TlsSettings.load(given).external_signer


def ca_service(connection):
    return TlsSettings.load({"tls_ca_key_service": {"vault": "transit"} | connection})


def messages(connection):
    given = {f"messages_vault_{name}": value for name, value in connection.items()}
    return MessagesSettings.load({"messages_topics": TOPICS} | given)


def set_up(bao, folder, inside="", mount="auth/approle"):
    """Mount the engines in a namespace, and return the settings for an AppRole that uses them."""
    if inside:
        bao.call(f"sys/namespaces/{inside.strip('/')}")
        bao.call(f"{inside}sys/mounts/transit", type="transit")
    if inside or mount != "auth/approle":
        bao.call(f"{inside}sys/{mount}", type="approle")
    if "pki/" not in bao.call(f"{inside}sys/mounts", "GET")["data"]:
        bao.call(f"{inside}sys/mounts/pki", type="pki")
        bao.call(f"{inside}pki/root/generate/internal", common_name="Bank", key_type="ec")
    bao.call(f"{inside}pki/roles/kafka", allow_any_name=True, key_type="any", ttl="1h")
    bao.call(f"{inside}transit/keys/k")
    policy = 'path "*" { capabilities = ["read", "update"] }'
    bao.call(f"{inside}sys/policies/acl/ci", policy=policy)
    bao.call(f"{inside}{mount}/role/ci", token_policies=["ci"], role_id="ci")
    secret_id = bao.call(f"{inside}{mount}/role/ci/secret-id")["data"]["secret_id"]
    login = {"role_id": "ci", "secret_id_file": secret_file(folder / "secret-id", secret_id)}
    return {"address": bao.address, "ca_file": str(bao.ca)} | login


def use_everywhere(folder, connection):
    custody(connection).create_key_wrapper().new_key(CONTEXT)
    Ca(folder, {"vault": "transit"} | connection).init().issue()
    sign = external_csr_signer.make_external_signer(signer(connection))
    assert b"BEGIN CERTIFICATE" in sign(request(SPEC), {})


@pytest.mark.parametrize("approle", ["approle", "auth/approle", "/auth/approle/", "approle/"])
def test_all_vault_clients_accept_each_spelling_of_the_approle_mount(bao, tmp_path, approle):
    use_everywhere(tmp_path, set_up(bao, tmp_path) | {"approle": approle})


def test_all_vault_clients_accept_a_token_command(bao, tmp_path):
    server = {name: set_up(bao, tmp_path)[name] for name in ("address", "ca_file")}
    use_everywhere(tmp_path, server | {"token_command": f"echo {vault.ROOT}"})


@vault.needs_openbao
@pytest.mark.parametrize(
    ("namespace", "approle"), [("a", "approle"), ("/b/", "auth/approle"), ("c/", "c/auth/approle")]
)
def test_all_vault_clients_accept_a_namespace(bao, tmp_path, namespace, approle):
    connection = set_up(bao, tmp_path, namespace.strip("/") + "/")
    use_everywhere(tmp_path, connection | {"namespace": namespace, "approle": approle})


@vault.needs_openbao
def test_ca_key_namespace_may_be_in_the_mount_path_or_its_own_setting(bao, tmp_path):
    connection = set_up(bao, tmp_path, "old/")
    in_path = connection | {"vault": "old/transit", "approle": "old/auth/approle"}
    Ca(tmp_path, in_path).init()
    Ca(tmp_path, connection | {"vault": "transit", "namespace": "old"}).issue()
    with refused("does not exist: if 'vault' begins with a namespace, move that to 'namespace'"):
        Ca(tmp_path / "new", in_path | {"vault": "old/absent"}).init()


@vault.needs_openbao
def test_printed_commands_for_ca_keys_act_in_the_namespace(bao, tmp_path):
    bao.call("sys/namespaces/admin")
    token = secret_file(tmp_path / "token", vault.ROOT)
    server = {"address": bao.address, "ca_file": str(bao.ca), "token_file": token}
    ca = Ca(tmp_path, server | {"vault": "kafka-ca", "namespace": "admin"})
    vault.as_printed(bao, "set -e\n" + ca.service.policy(CLUSTER), tmp_path)
    name = ca.init().current.reference.name
    (tmp_path / "vault").unlink()
    vault.as_printed(bao, ca.service.destroy_command(name), tmp_path)
    assert ca.service.find(name) is None


def test_approle_mount_path_of_earlier_releases_still_works(bao, tmp_path):
    settings = custody(set_up(bao, tmp_path, mount="auth/auth/ci") | {"approle": "auth/ci"})
    key, wrapped = settings.create_key_wrapper().new_key(CONTEXT)
    at_boot = settings.boot_unwrap_config(CLUSTER, "kafka1").settings | {"role_id": "ci"}
    host = vault_custody.at_boot(at_boot, settings.vault_secret_id_file)
    assert host.unwrap(wrapped, CONTEXT) == key


def test_boot_unlock_settings_keep_their_stored_format():
    settings = custody({"address": ADDRESS, "namespace": "team/", "approle": "hosts"})
    assert settings.boot_unwrap_config("payments", "kafka1").settings == {
        "address": ADDRESS,
        "ca": "",
        "keys": ["team/transit/k"],
        "mount": "team/auth/hosts",
        "role_id": "strongbox-payments-kafka1",
    }


def test_host_approle_setup_is_refused_if_the_mount_contains_a_namespace():
    printed = custody({"address": ADDRESS, "approle": "auth/hosts"}).render_key_service_setup
    assert "vault auth enable -path=hosts approle" in printed(CLUSTER, ["kafka1"])
    settings = custody({"address": ADDRESS, "approle": "admin/auth/hosts"})
    with pytest.raises(CustodyError, match="name that only in custody_vault_namespace"):
        settings.render_key_service_setup(CLUSTER, ["kafka1"])


@pytest.mark.parametrize("output", ['{"secret_id": "a"}', '"a"', "a\nnotes"])
def test_a_malformed_secret_id_is_not_sent(tmp_path, output):
    login = {"role_id": "ci", "secret_id_file": secret_file(tmp_path / "id", output)}
    with refused("contains no AppRole secret ID"):
        Ca(tmp_path, {"vault": "transit", "address": "https://127.0.0.1:1"} | login).init()


@pytest.mark.parametrize("load", [custody, signer, ca_service, messages])
@pytest.mark.parametrize(
    ("mistake", "reason"),
    [
        ({"address": "vault.test"}, "address.*https://HOST:PORT"),
        ({"namespace": "a b"}, "namespace'?: must be"),
        ({"approle": "a b"}, "approle'?: must be the path of a mount"),
        ({"secret_id_file": "/id"}, "set both to log in with AppRole"),
    ],
)
def test_all_vault_clients_refuse_the_same_invalid_settings(load, mistake, reason):
    with refused(reason):
        load({"address": ADDRESS, "token_file": "/token"} | mistake)


def test_one_token_command_for_two_vault_servers_is_refused():
    service = {"vault": "transit", "address": ADDRESS, "token_command": "echo s3cret"}
    old = [service | {"address": "https://old.test"}]
    with refused("both be sent the secret in the output of 'token_command'") as error:
        TlsSettings.load({"tls_ca_key_service": service, "tls_ca_old_key_services": old})
    assert "s3cret" not in str(error.value)


def test_vault_settings_are_passed_to_application_properties():
    names = {name.removeprefix("vault_") for name in MessagesSettings.model_fields}
    assert VaultConnection.model_fields.keys() - names == {"token_command"}

    def properties(**login):
        found = build_encryption_properties(messages({"address": ADDRESS} | login), "shop", "", {})
        return {name: value for name, value in found.items() if ".vault." in name}

    role = {"role_id": "kafka-{name}", "secret_id_file": "/id", "approle": "auth/apps"}
    assert properties(**role) == {
        "strongbox.vault.address": ADDRESS,
        "strongbox.vault.role.id": "kafka-shop",
        "strongbox.vault.secret.id.file": "/id",
        "strongbox.vault.approle": "auth/apps",
    }
    # Nothing that an older library would refuse.
    assert len(properties(token_file="/token")) == 2
    with refused("set only one"):
        properties(**role, token_file="/token")


def test_token_given_in_place_of_its_file_path_is_refused_and_not_printed():
    with pytest.raises(CustodyError, match="looks like the token itself") as refused:
        read_vault_token("hvs." + "A" * 24, "use AppRole")
    assert "AAAA" not in str(refused.value)
