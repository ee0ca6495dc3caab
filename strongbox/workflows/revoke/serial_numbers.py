"""Reads a certificate's serial number in the forms that common tools print."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection
from dataclasses import dataclass

from strongbox.operator_io.errors import OperatorError

_LABEL = re.compile(r"^(?:cert(?:ificate)? )?serial(?:[ _]?number)?(?P<hex>=| ?\(hex\))?[\s:=]*")
_BOTH_BASES = re.compile(r"(\d{1,80}) ?\(0x([0-9a-f]{1,64})\)")
_UNMISTAKABLE_DIGITS = 12  # a longer number does not match a certificate by chance


@dataclass(frozen=True)
class TypedSerial:
    """A serial number as it was given.

    :param readings: its possible values, in hexadecimal. Decimal digits alone have two: read as
        hexadecimal, and read as decimal.
    """

    readings: tuple[str, ...]

    def choose(self, known: Collection[str], unrecorded: bool) -> str:
        """Return the reading that is meant.

        :param known: the serials of the client's certificates.
        :param unrecorded: the operator expects that the certificate is not among them.
        :raises OperatorError: if the known certificates do not decide that.
        """
        if len(self.readings) == 1:
            return self.readings[0]
        typed, converted = self.readings
        matches = [reading for reading in self.readings if reading in known]
        if len(matches) == 1 and (len(typed) >= _UNMISTAKABLE_DIGITS or not unrecorded):
            return matches[0]
        more = "" if matches or unrecorded else " --unrecorded"
        fact = ", and neither is recorded or in use for this client" if more else ""
        raise OperatorError(
            f"--serial: {typed} may be decimal or hexadecimal{fact}. If it is decimal, as step-ca "
            f"prints it, give `--serial 0x{converted}{more}`; if it is hexadecimal, as keytool "
            f"prints it, `--serial 0x{typed}{more}`. Nothing was changed"
        )


def parse_serial(text: str) -> TypedSerial:
    """Read a serial as OpenSSL, keytool, step, Vault, certutil or Windows shows it.

    :raises OperatorError: if it is none.
    """
    # Windows' dialog adds a direction mark, which a console turns into a question mark.
    visible = "".join(char for char in text.lower() if unicodedata.category(char) != "Cf")
    line = re.sub(r"[\"'\[\]]", "", visible).strip().removeprefix("?").removesuffix(",")
    label = _LABEL.match(line)
    number = _LABEL.sub("", line).strip()
    if (both := _BOTH_BASES.fullmatch(number)) and int(both[1]) == int(both[2], 16):
        number = f"0x{both[2]}"
    digits = re.sub(r"^0x|[\s:]|(?<=\w)-", "", number)
    values = [int(digits, 16)] if re.fullmatch(r"[0-9a-f]{1,64}", digits) else []
    if not values:
        raise OperatorError(
            f"--serial: {text[:80]!r} is not a hexadecimal serial number, nor a decimal one: take "
            "it in full from `strongbox certs -i INVENTORY` or `openssl x509 -noout -serial -in "
            "FILE`"
        )
    # No tool prints a decimal number with separators or leading zeros.
    if re.fullmatch(r"[1-9][0-9]+", number) and not (label and label["hex"]):
        values.append(int(number))
    return TypedSerial(tuple(f"{value:x}" for value in values))
