"""Debian's Prometheus, which watches a lab with the files that `strongbox metrics` writes."""

from __future__ import annotations

import json
import shutil
import subprocess
import urllib.parse
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab import network
from strongbox.roles.metrics import monitoring_config
from tests.support.cluster.lab_cluster import ACCESS, INVENTORY, Cluster
from tests.support.execution.speed import until

TEMPLATES = Path(monitoring_config.__file__).parent / "templates"
RULES = {
    rule["alert"]: rule
    for rule in yaml.safe_load((TEMPLATES / "rules.yml").read_text())["groups"][0]["rules"]
}


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    # Since Debian 13 promtool has a package of its own.
    names = "prometheus $(apt-cache pkgnames promtool)"
    return unpack_packages(names, tmp_path_factory.mktemp("prometheus"))


def unpack_packages(names: str, folder: Path) -> Path:
    """Return the folder with their programs. Installing them would start servers here."""
    fetch = f"apt-get -qq -oAPT::Sandbox::User=root download {names}"
    unpack = "for file in *.deb; do dpkg-deb -x $file . || exit; done"
    script = f"{fetch} || {{ apt-get -qq update && {fetch}; }} && {unpack}"
    subprocess.run(["sh", "-c", script], cwd=folder, check=True)
    return folder / "usr/bin"


@dataclass(frozen=True)
class Prometheus:
    cluster: Cluster

    def asked(self, expression: str) -> list[dict[str, Any]]:
        query = urllib.parse.quote(expression)
        result = self.cluster.within(
            "curl", "-sS", f"http://127.0.0.1:9090/api/v1/query?query={query}"
        )
        return list(json.loads(result.stdout)["data"]["result"])

    def expects(self, alert: str) -> None:
        """Wait until the expression of that alert is true."""
        until(lambda: self.asked(RULES[alert]["expr"]), alert, every_s=3)

    def tells_all(self) -> None:
        """Assert that each panel has data, each host is up, and no alert fires."""
        load = self.cluster.load("--topic", "watched", "--messages", "300")
        subprocess.run(load, check=True, stdout=subprocess.DEVNULL)
        read = ("--from-beginning", "--max-messages", "5", "--group", "watchers")
        self.cluster.kafka("console-consumer", "--topic", "watched", *read)
        result = self.cluster.pyinfra("-y", deploy=ACCESS)  # the load's ACLs would be a finding
        assert result.returncode == 0, result.stderr
        self.cluster.pyinfra(deploy="deploys/verify.py")
        panels = yaml.safe_load((TEMPLATES / "dashboard.yaml").read_text())
        waiting = {title: query.replace("$cluster", "lab") for title, _, _, query in panels}

        def all_have_data() -> bool:
            for title, query in [*waiting.items()]:
                if self.asked(query):
                    del waiting[title]
            return not waiting

        until(all_have_data, f"data for {waiting}", every_s=3)
        up = 'up{job="kafka-strongbox"} == 1'
        until(lambda: len(self.asked(up)) == len(self.cluster.hosts), "all hosts", every_s=3)
        firing = self.asked('ALERTS{alertstate="firing"}')
        assert firing == [], firing


@contextmanager
def watching(cluster: Cluster, programs: Path, inventory: str = INVENTORY) -> Iterator[Prometheus]:
    out = programs.parent / f"metrics-{cluster.lab.name}"
    metrics = ("-m", "strongbox", "metrics", "-i", inventory)
    result = cluster.python(*metrics, "--out", str(out))
    assert result.returncode == 0, result.stderr
    (config,) = out.glob("*/prometheus.yml")
    shutil.rmtree(out / "data", ignore_errors=True)  # an earlier test's samples
    words = [
        programs / "prometheus", f"--config.file={config}", f"--storage.tsdb.path={out}/data",
        "--web.listen-address=127.0.0.1:9090",
    ]  # fmt: skip
    with (out / "log").open("w") as log:
        command = [*network.inside_with_names(cluster.lab), *map(str, words)]
        process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)
        try:
            ready = ("curl", "-sf", "http://127.0.0.1:9090/-/ready")
            until(
                lambda: process.poll() is not None or cluster.within(*ready).returncode == 0,
                "Prometheus",
            )
            assert process.poll() is None, (out / "log").read_text()[-2000:]
            yield Prometheus(cluster)
        finally:
            process.terminate()
            process.wait()
            # Otherwise a later CA rotation would wait for Prometheus's certificate.
            result = cluster.python(*metrics, "--forget")
    assert result.returncode == 0, result.stderr
