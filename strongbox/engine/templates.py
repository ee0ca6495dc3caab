"""A Jinja environment that compiles each template file only when it has changed."""

from __future__ import annotations

from functools import partial
from typing import Any, override

import jinja2

from strongbox.operator_io.disk_cache import load_or_compute


class CachingEnvironment(jinja2.Environment):
    """Unlike Jinja's bytecode cache, this also notices other options or another Jinja version."""

    @override
    def compile(
        self, source: Any, name: Any = None, filename: Any = None, *more: Any, **named: Any
    ) -> Any:
        run = partial(super().compile, source, name, filename, *more, **named)
        if filename is None or more or named:
            return run()
        options = {key: it for key, it in vars(self).items() if isinstance(it, str | bool)}
        return load_or_compute(
            f"template {filename}", (source, name, options, jinja2.__version__), run
        )
