"""Writes a Java client's properties as defaults for a Spring Boot application.

An imported file wins over the one that imports it, name by name. But Spring reads ``[a.b]`` and
``a.b`` as different names of the same Kafka property. So a bundle uses a name that applications do
not, with placeholders for the names that they do use, and its own value as the last default.

`standalone.spring_overrides` finds the few settings for which that is impossible.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from strongbox.roles.clients.standalone.client_properties import SPRING_VALUES

_COMMON = "spring.kafka.properties"
# Spring has no second name for these. The first is a list, and the second has no dot.
_ONLY_NAME = {"bootstrap.servers": "spring.kafka.bootstrap-servers", "acks": f"{_COMMON}.acks"}
# Old configurations often turn this off, which nobody would notice. So the bundle's value wins.
_HOSTNAME_VERIFICATION = "ssl.endpoint.identification.algorithm"
# The last item of this list keeps a producer from losing its guard, so it follows any others.
_REPORTERS = "metric.reporters"
# Spring's own defaults for these replace the common properties.
_CLIENT_PROPERTIES = {
    "value.serializer": "spring.kafka.producer.properties",
    "value.deserializer": "spring.kafka.consumer.properties",
}
# Spring's own names, where the bundle's entry would take precedence over them.
_TYPED_NAMES = {
    "value.serializer": "spring.kafka.producer.value-serializer",
    "value.deserializer": "spring.kafka.consumer.value-deserializer",
    "security.protocol": "spring.kafka.security.protocol",
}
# These have a meaning within a placeholder. JAAS options, which owners edit, have quotes.
_SPECIAL_CHARACTER = re.compile(r'[${}\\"]')


def to_spring_properties(settings: Mapping[str, str]) -> dict[str, str]:
    """Convert a Java client's properties to Spring Boot's, which an application can override."""
    converted: dict[str, str] = {}
    for name, value in settings.items():
        if value:
            converted |= _convert_property(name, value)
    return converted


def _convert_property(name: str, value: str) -> dict[str, str]:
    if name in _ONLY_NAME:
        return {_ONLY_NAME[name]: value}
    if name == _HOSTNAME_VERIFICATION:
        return {f"{_COMMON}.{name}": value}
    if "${" in value:
        # Spring expands ${NAME}, so this '$' is written as a placeholder with the default '$'.
        # Within another placeholder, Spring Boot before 3.4 would expand the result again.
        return {f"{_COMMON}.{name}": value.replace("${", "${:$}{")}
    entries, appended = {}, ""
    if name == _REPORTERS:
        value, _, guard_check = value.rpartition(",")
        appended = f",{guard_check}"
    if _SPECIAL_CHARACTER.search(value):
        entries[SPRING_VALUES + name] = value
        value = f"${{{SPRING_VALUES}{name}}}"
    bundle_name, application_names = _choose_names(name)
    for application_name in reversed(application_names):
        value = f"${{{application_name}:{value}}}"
    return entries | {bundle_name: value + appended}


def _choose_names(name: str) -> tuple[str, list[str]]:
    """Return the bundle's name for a Kafka property, and those left to the application, with the
    highest precedence first.
    """
    prefix = _CLIENT_PROPERTIES.get(name, _COMMON)
    dotted, bracketed = f"{prefix}.{name}", f"{prefix}[{name}]"
    typed = [_TYPED_NAMES[name]] if name in _TYPED_NAMES else []
    first, _, rest = name.partition(".")
    if "." in rest:
        return f"{prefix}.{first}[{rest}]", [dotted, bracketed, *typed]
    return bracketed, [dotted, *typed]
