"""Renders the log4j configuration and unit commands that redact a Java service's log. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, override

from strongbox.operator_io.mask_secrets import mask_text_secrets

PATTERN = "[%d] %p %m (%c)%n"

# The properties for the number and size of the main log's files, in log4j 1.2 and in log4j 2.
_ROTATION = {
    "log4j.appender.file.MaxBackupIndex": "log4j.appender.file.MaxFileSize",
    "appender.file.files": "appender.file.size",
}
ROTATION_PROPERTIES = (*_ROTATION, *_ROTATION.values())


@dataclass(frozen=True)
class RedactedLogConfig:
    """Renders a service's redacted logging for log4j 1.2 and reload4j; see also
    `RedactedLog4j2Config`.

    :param unit: without ``.service``.
    :param directory: holds the redacting classes, and the scripts ``launch`` and ``prove``.
    :param digest: what each appender records at its start, once it has shown that it redacts.
    :param pinned: the lowest level that each of these loggers may ever write.
    :param file_mib: the size at which a log file is rotated.
    :param files: how many rotated files of each log are kept.
    :param redact: applies the same rules to a text on the operator's machine.
    """

    _appenders: ClassVar[str] = "log4j.appender."
    unit: str
    directory: str
    digest: str
    pinned: Mapping[str, str]
    file_mib: int
    files: int
    redact: Callable[[str], str] = field(default=mask_text_secrets, compare=False, repr=False)

    @property
    def launch(self) -> str:
        """The path of the script that runs a Java command and keeps its output with the logs.

        Its first argument is the log folder.
        """
        return f"{self.directory}/launch"

    @property
    def check_command(self) -> str:
        """The ExecStartPost command that fails if the process just started does not redact its log.

        The path of its log4j.properties must follow.
        """
        return f"{self.directory}/prove {self.digest}"

    @property
    def startup_digests(self) -> dict[str, str]:
        """The digest that a running process has recorded if all its log appenders redact, under the
        key ``redaction``.
        """
        return {"redaction": self.digest}

    def option(self, path: str) -> str:
        """Return the JVM option that selects the log4j.properties at *path*."""
        return f"-Dlog4j.configuration=file:{path}"

    def logger(self, name: str, level: str, appender: str = "") -> str:
        """Return the lines of a log4j.properties that configure a logger.

        :param name: empty for the root logger.
        :param appender: the appender that it writes to. A named logger then writes to no other.
        """
        to = f"{level}, {appender}" if appender else level
        if not name:
            return f"log4j.rootLogger={to}"
        non_additive = f"\nlog4j.additivity.{name}=false" if appender else ""
        return f"log4j.logger.{name}={to}{non_additive}"

    @staticmethod
    def parse_logger_levels(config: Mapping[str, str]) -> dict[str, str]:
        """Return the level of each logger in a log4j.properties, by name; ``root`` is the root
        logger.
        """
        prefix = "log4j.logger."
        own = {key.removeprefix(prefix): to for key, to in config.items() if key.startswith(prefix)}
        own["root"] = config["log4j.rootLogger"]
        return {name: to.partition(",")[0].strip() for name, to in own.items()}

    def appender(self, name: str, path: str, pattern: str = PATTERN) -> str:
        """Return the lines of a log4j.properties for a redacting appender that writes to *path*.

        With another layout or none, nothing is written or the unit does not start.
        """
        return self._render_appender(
            name,
            {
                "": "org.apache.log4j.RollingFileAppender",
                ".File": path,
                ".MaxFileSize": f"{self.file_mib}MB",
                ".MaxBackupIndex": self.files,
                ".layout": "strongbox.RedactingLayout",
                ".layout.ConversionPattern": pattern,
                ".layout.Record": self._startup_digest_file,
                ".layout.RecordAs": f"appender-{name}",
            },
        )

    def terminal(self, name: str, pattern: str) -> str:
        """Return the lines of a log4j.properties for a command-line tool's appender to stderr."""
        return self._render_appender(
            name,
            {
                "": "org.apache.log4j.ConsoleAppender",
                ".target": "System.err",
                ".layout": "org.apache.log4j.PatternLayout",
                ".layout.ConversionPattern": pattern,
            },
        )

    def describe_deleted_logs(self, current: Mapping[str, str]) -> str:
        """Return which log files the *current* configuration keeps, but this one does not.

        The result is empty if there are none.

        :param current: the `ROTATION_PROPERTIES` of either log4j, as an upgrade may change it.
        """
        for count_property, size_property in _ROTATION.items():
            rotation = f"{current.get(count_property)} {current.get(size_property)}"
            if not (found := re.fullmatch(r"(\d+) (\d+)MB", rotation)):
                continue
            files, file_mib = int(found[1]), int(found[2])
            if self.files < files or self.files * self.file_mib < files * file_mib:
                return (
                    f"its logs beyond {self.files} x {self.file_mib} MiB "
                    f"(so far: {files} x {file_mib} MiB)"
                )
        return ""

    @property
    def _startup_digest_file(self) -> str:
        return f"/run/strongbox-{self.unit}/started-with"

    def _render_appender(self, name: str, options: Mapping[str, object]) -> str:
        return "\n".join(f"{self._appenders}{name}{key}={to}" for key, to in options.items())


class RedactedLog4j2Config(RedactedLogConfig):
    """Renders a service's redacted logging for log4j 2. The file is named log4j.properties here
    too.
    """

    _appenders = "appender."

    @override
    def option(self, path: str) -> str:
        # If that file is missing, log4j would otherwise write unredacted errors to the console.
        return f"-Dlog4j2.level=OFF -Dlog4j2.configurationFile=file:{path}"

    @override
    def logger(self, name: str, level: str, appender: str = "") -> str:
        if not name:
            # log4j's shutdown hook would close the log before the service has stopped.
            return f"packages=strongbox\nshutdownHook=disable\nrootLogger={level}, {appender}"
        key = f"logger.{name.replace('.', '-')}"
        non_additive = (
            f"\n{key}.additivity=false\n{key}.appenderRef.0.ref={appender}" if appender else ""
        )
        return f"{key}.name={name}\n{key}.level={level}{non_additive}"

    @override
    @staticmethod
    def parse_logger_levels(config: Mapping[str, str]) -> dict[str, str]:
        named = {
            key.removesuffix(".name"): name
            for key, name in config.items()
            if re.fullmatch(r"logger\.[^.]+\.name", key)
        }
        own = {name: config[f"{key}.level"] for key, name in named.items()}
        return own | {"root": config["rootLogger"].partition(",")[0]}

    @override
    def appender(self, name: str, path: str, pattern: str = PATTERN) -> str:
        return self._render_appender(
            name,
            {
                ".type": "RedactedFile",
                ".name": name,
                ".fileName": path,
                ".size": f"{self.file_mib}MB",
                ".files": self.files,
                ".pattern": pattern,
                ".record": self._startup_digest_file,
                ".recordAs": f"appender-{name}",
            },
        )

    @override
    def terminal(self, name: str, pattern: str) -> str:
        return self._render_appender(
            name,
            {
                ".type": "Console",
                ".name": name,
                ".target": "SYSTEM_ERR",
                ".layout.type": "PatternLayout",
                ".layout.pattern": pattern,
            },
        )
