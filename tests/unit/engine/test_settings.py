from typing import ClassVar

import pytest
from pydantic import Field

from strongbox.engine.settings import (
    CommonSettings,
    Port,
    RoleSettings,
    SettingsError,
    find_unknown_keys,
)


class Sample(RoleSettings):
    prefix: ClassVar[str] = "sample"
    port: Port = Field(default=9094, description="A port.")
    name: str = Field(description="A name.")
    rack: str | None = None
    on: bool = False
    names: tuple[str, ...] = ()
    second_port: Port | None = None
    rates: dict[str, dict[str, float]] = {}  # noqa: RUF012


def test_only_keys_with_the_prefix_are_taken():
    settings = Sample.load({"sample_name": "a", "other_port": 1, "ssh_user": "deploy"})
    assert (settings.name, settings.port) == ("a", 9094)


def test_a_misspelt_key_is_refused_with_a_suggestion():
    with pytest.raises(
        SettingsError,
        match=r"kafka1: unknown setting 'sample_prot': did you mean "
        r"'sample_port'\?",
    ):
        Sample.load({"sample_name": "a", "sample_prot": 1}, "kafka1")


def test_all_problems_are_reported_at_once():
    with pytest.raises(SettingsError) as error:
        Sample.load({"sample_port": 70000, "sample_nmae": "a"}, "h")
    lines = str(error.value).splitlines()
    assert len(lines) == 3
    assert "h: sample_name: is required and has no default" in lines


@pytest.mark.parametrize(
    ("field", "typed", "meant"),
    [
        ("name", 20230117, "20230117"),
        ("rack", 7, "7"),
        ("port", "9095", 9095),
        ("port", 9.095e3, 9095),
        ("second_port", "9095", 9095),
        ("rates", {"a": {"b": "12", "c": "0.5"}}, {"a": {"b": 12, "c": 0.5}}),
        ("on", "Yes", True),
        ("on", "off", False),
        ("names", "alice", ("alice",)),
    ],
)
def test_unambiguous_value_of_another_type_is_coerced(field, typed, meant):
    settings = Sample.load({"sample_name": "a", f"sample_{field}": typed})
    assert getattr(settings, field) == meant


@pytest.mark.parametrize(
    ("field", "value", "message"),
    [
        ("on", "perhaps", "must be True or False"),
        ("on", 1, "must be True or False"),
        ("name", ["a"], "must be text"),
        ("names", {"a": 1}, "must be a list"),
        ("port", "09095", "must be a whole number"),
        ("port", "9094.0", "must be a whole number"),
        ("port", True, "must be a whole number"),
        ("port", None, "must be a whole number"),
        ("second_port", 9095.5, "must be a whole number"),
    ],
)
def test_type_errors_use_plain_language(field, value, message):
    with pytest.raises(SettingsError, match=f"^sample_{field}: {message}$"):
        Sample.load({"sample_name": "a", f"sample_{field}": value})


def test_misspelt_prefix_is_reported_and_users_own_keys_are_accepted():
    data = {"smaple_port": 1, "x_rack": "r1", "_sudo": True, "ssh_user": "d", "sample_port": 1}
    problems = find_unknown_keys(data, [Sample], ["ssh_user"], "h")
    assert problems == ["h: unknown setting 'smaple_port': did you mean 'sample_port'?"]


def test_a_refused_value_is_not_echoed():
    canary = "CANARY-pasted-into-the-wrong-key"
    with pytest.raises(SettingsError) as error:
        Sample.load({"sample_name": "a", "sample_port": canary})
    assert canary not in str(error.value)


@pytest.mark.parametrize("hostname", ["", "-a", "a_b", "A", "a..b", "a" * 64, "a b"])
def test_bad_host_names_are_refused(hostname):
    with pytest.raises(SettingsError, match="common_hostname"):
        CommonSettings.load({"common_cluster": "lab", "common_hostname": hostname})


@pytest.mark.parametrize(
    "path",
    ["srv/x", "/srv/../etc", "/srv/a b", "/srv/$(id)", "/srv/", "/", "/var", "/home/a", "/tmp"],
)
def test_bad_remote_paths_are_refused(path):
    with pytest.raises(SettingsError, match="common_base_dir"):
        CommonSettings.load(
            {"common_cluster": "lab", "common_hostname": "a", "common_base_dir": path}
        )


def common(**settings):
    data = {"common_cluster": "lab", "common_hostname": "a"}
    return CommonSettings.load(data | {f"common_{key}": value for key, value in settings.items()})


@pytest.mark.parametrize(
    "package",
    ["", "a b", "a;reboot", "$(id)", "`id`", "a&", "a>b", "-y", "--purge", "openssl-",
     "a*", "a\n", "a=", "a=1 2", "a=$(id)", "a:", "a/stable", "ä", "a'b",
     "a|", "|a", "a|b-", "a | b", "a=1|b", "a|b=1", "/a|b"],
)  # fmt: skip
def test_package_names_with_shell_or_option_syntax_are_refused(package):
    with pytest.raises(SettingsError, match=r"common_packages: .* is not a valid package"):
        common(packages=["openssl", package])


@pytest.mark.parametrize(
    "package", ["g++", "libc6", "libstdc++6:amd64", "openssl=3.0.17-1~deb12u2", "a=1:2.0+b1",
     "a|b:amd64|c", "PackageKit", "java-17-openjdk:x86_64", "python3=3.9.18-3.el9_4.5"],
)  # fmt: skip
def test_package_names_of_debian_and_red_hat_are_accepted(package):
    assert common(packages=["openssl", "python3", package]).packages[2] == package


def test_common_packages_must_include_python3_and_openssl():
    assert common(packages=["openssl=3.0.17-1~deb12u2", "python3:any"])
    with pytest.raises(SettingsError, match=r"common_packages: .*python3 must be in the list"):
        common(packages=["openssl", "python3-minimal"])
    with pytest.raises(SettingsError, match=r"common_packages: openssl must be in the list"):
        common(packages=["openssl:amd64|libressl", "python3"])


def test_curl_is_among_the_default_packages():
    assert "curl" in common().packages


@pytest.mark.parametrize(
    ("address", "fix"),
    [
        ("192.0.2.11/24", "write '192.0.2.11', without the network mask"),
        ("2001:db8::1/64", "write '2001:db8::1', without the network mask"),
        ("192.0.2.11:22", "write '192.0.2.11', without the port"),
        ("[2001:db8::1]", "write '2001:db8::1', without the brackets"),
        ("192.0.2.11 ", "write '192.0.2.11', without the blanks"),
    ],
)
def test_address_in_another_notation_is_refused_with_its_fix(address, fix):
    with pytest.raises(ValueError, match=fix):
        common(addresses=[address])
