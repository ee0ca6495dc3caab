"""Command-line settings for one run of ``deploys/rotate_certs.py``."""

from __future__ import annotations

import datetime
import difflib
import re
from collections.abc import Mapping
from enum import StrEnum
from functools import partial
from typing import Annotated, ClassVar, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from strongbox.engine.settings import Names, RoleSettings
from strongbox.pki.certificate_profiles import CaName


class CertRotationMode(StrEnum):
    DUE = "due"
    LEAF = "leaf"
    CA = "ca"
    RECOVER = "recover"


def _parse_enum_choice(kind: type[StrEnum], value: object) -> object:
    choices = [str(item) for item in kind]
    if isinstance(value, str) and value in choices:
        return kind(value)
    close = difflib.get_close_matches(str(value), choices, n=1)
    hint = f"did you mean {close[0]!r}? The choices" if close else "the choices"
    raise ValueError(f"{value!r} is not a valid value: {hint} are {', '.join(choices)}")


def _parse_ca_names(value: object) -> object:
    names = value.split(",") if isinstance(value, str) else value
    if not isinstance(names, (list, tuple)):
        raise ValueError("must be CA names, separated by commas, such as cluster,clients")
    return tuple(_parse_enum_choice(CaName, name) for name in names if name)


def _validate_ca_generation_id(value: str) -> str:
    if value and not re.fullmatch(r"cluster-g[1-9]\d*", value):
        raise ValueError("must name a generation of the cluster CA, such as cluster-g2")
    return value


class RotateSettings(RoleSettings):
    prefix: ClassVar[str] = "rotate"
    elsewhere: ClassVar[Mapping[str, str]] = {
        "regenerate_keystore_and_truststore": "rotate",
        "regenerate_ca": "rotate",
        "force_renew": "rotate",
        "force_replace": "rotate",
    }

    rotate: Annotated[
        CertRotationMode, BeforeValidator(partial(_parse_enum_choice, CertRotationMode))
    ] = Field(
        default=CertRotationMode.DUE,
        description="What `strongbox run rotate-certs` does: renew the certificates that are due "
        "(`due`), renew all certificates (`leaf`), replace CAs (`ca`), or recover a cluster whose "
        "certificates have expired (`recover`). For one run: --data rotate=leaf.",
    )
    ca: Annotated[tuple[CaName, ...], BeforeValidator(_parse_ca_names)] = Field(
        default=tuple(CaName),
        description="The CAs that rotate=ca replaces, or whose certificates rotate=leaf renews. "
        "For one run: --data rotate_ca=zookeeper,cluster.",
    )
    again_after_minutes: int = Field(
        default=60,
        ge=0,
        description="rotate=leaf and rotate=ca skip certificates and CAs that are newer than this "
        "many minutes, so that repeating the command finishes an interrupted run.",
    )
    without: Names = Field(
        default=(),
        description="Hosts that are down, and that the rotation does without. Unlike skip_hosts, "
        "it also skips them while a CA is replaced.",
    )

    cut_off: Names = Field(
        default=(),
        description="Clients and operators that a CA rotation does not wait for, as after a key "
        "compromise. They cannot connect until their bundles are renewed. For one run: --data "
        "rotate_cut_off=orders,admin@operators.",
    )
    lost_keys: Names = Field(
        default=(),
        description="CA generations whose keys are lost. rotate=ca replaces them without their "
        "signature. For one run: --data rotate_lost_keys=cluster-g2,clients-g2.",
    )
    without_chain: bool = Field(
        default=False,
        description="Lets a CA rotation finish before the company has signed the new CA, as after "
        "a key compromise. Clients that trust only the company's root cannot connect until its "
        "chain is imported. For one run: --data rotate_without_chain=true.",
    )
    siem_trusts: Annotated[str, AfterValidator(_validate_ca_generation_id)] = Field(
        default="",
        description="Confirms that the SIEM in audit_siem trusts this new generation of the "
        "`cluster` CA. A rotation of that CA waits for it. For one run: --data "
        "rotate_siem_trusts=cluster-g2.",
    )

    @model_validator(mode="after")
    def _validate_options_for_mode(self) -> Self:
        if "ca" in self.model_fields_set and self.rotate not in (
            CertRotationMode.LEAF,
            CertRotationMode.CA,
        ):
            raise ValueError(
                "rotate_ca only selects CAs: add --data rotate=ca to replace them, or --data "
                "rotate=leaf to renew their certificates"
            )
        if self.lost_keys and self.rotate is not CertRotationMode.CA:
            raise ValueError("rotate_lost_keys needs a CA rotation: add --data rotate=ca")
        return self

    @property
    def recent_certs_skipped_note(self) -> str:
        """Text to append to a message, saying that certificates or CAs younger than
        ``rotate_again_after_minutes`` were not rotated.

        Empty unless ``rotate`` is ``leaf`` or ``ca``.
        """
        if self.rotate not in (CertRotationMode.LEAF, CertRotationMode.CA):
            return ""
        return (
            f"; what is less than {self.again_after_minutes} minutes old was left alone "
            "(rotate_again_after_minutes)"
        )

    @property
    def min_rotation_age(self) -> datetime.timedelta:
        """The age below which rotate=leaf and rotate=ca skip a certificate or CA."""
        return datetime.timedelta(minutes=self.again_after_minutes)
