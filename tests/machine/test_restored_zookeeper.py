"""Three real ZooKeeper servers are restored from copies between which one wrote a snapshot."""

import shutil
import socket
import subprocess
from contextlib import ExitStack

import pytest

from lab.dist.__main__ import KAFKA_3
from strongbox.services import restored_metadata
from strongbox.services.host import metadata_logs
from strongbox.services.host.metadata_logs import MetadataCopy
from tests.support.execution.speed import HANGS_S, until
from tests.support.local import software

IDS = (1, 2, 3)
_CONFIG = """\
dataDir={data}
clientPortAddress=127.0.0.1
clientPort={port}
tickTime=2000
initLimit=30
syncLimit=30
preAllocSize=64
admin.enableServer=false
"""


class Ensemble:
    def __init__(self, folder):
        self.folder, self.processes = folder, []
        self.java = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        self.java += ["-cp", f"{software.jars(KAFKA_3)}/*"]
        with ExitStack() as stack:
            bound = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(9)]
            ports = iter([item.getsockname()[1] for item in bound])
        members = "".join(f"server.{id_}=127.0.0.1:{next(ports)}:{next(ports)}\n" for id_ in IDS)
        self.ports = dict(zip(IDS, ports, strict=True))
        for id_, port in self.ports.items():
            self.data(id_).mkdir()
            (self.data(id_) / "myid").write_text(f"{id_}\n")
            text = _CONFIG.format(data=self.data(id_), port=port)
            (folder / f"{id_}.cfg").write_text(text + members)

    def data(self, id_):
        return self.folder / f"data{id_}"

    def start(self, *ids, snapshots_often=None):
        for id_ in ids:
            main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            options = ["-Dzookeeper.snapCount=4"] if id_ == snapshots_often else []
            command = [*self.java, *options, main, str(self.folder / f"{id_}.cfg")]
            with (self.folder / f"{id_}.log").open("ab") as log:
                self.processes.append(subprocess.Popen(command, stdout=log, stderr=log))
        until(lambda: all("Mode: " in self.status(id_) for id_ in ids), "a quorum")

    def kill(self):
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def status(self, id_):
        try:
            with socket.create_connection(("127.0.0.1", self.ports[id_]), 10) as connection:
                connection.sendall(b"srvr\n")
                return connection.makefile().read()
        except OSError:
            return ""

    def run(self, id_, *commands):
        server = f"127.0.0.1:{self.ports[id_]}"
        return subprocess.run(
            [*self.java, "org.apache.zookeeper.ZooKeeperMain", "-server", server],
            input="\n".join([*commands, "quit", ""]),
            capture_output=True, text=True, timeout=HANGS_S, check=False,
        ).stdout  # fmt: skip

    def list_znodes(self, id_):
        lines = self.run(id_, "sync /", "ls /").splitlines()
        (listed,) = (line for line in lines if line.endswith("zookeeper]"))
        return {*listed.strip("[]").split(", ")} - {"zookeeper"}

    def copy(self, id_):
        """Copy a server's data once it has applied all that the others have."""

        def read_zxids():
            return {self.status(it).partition("Zxid: ")[2].partition("\n")[0] for it in IDS}

        until(lambda: len(read_zxids()) == 1, "all servers to catch up")
        shutil.copytree(self.data(id_), self.folder / f"copy{id_}")

    def restore(self):
        self.kill()
        for id_ in IDS:
            shutil.rmtree(self.data(id_))
            shutil.copytree(self.folder / f"copy{id_}", self.data(id_))


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory):
    servers = Ensemble(tmp_path_factory.mktemp("ensemble"))
    try:
        servers.start(*IDS, snapshots_often=3)
        servers.run(1, "create /before")
        servers.copy(1)
        servers.copy(2)
        servers.run(1, "create /between", *["set /between value"] * 30)
        servers.copy(3)
        yield servers
    finally:
        servers.kill()


def test_servers_disagree_if_the_older_ones_elect_a_leader(ensemble):
    """The control: ZooKeeper does not repair this by itself."""
    ensemble.restore()
    ensemble.start(1, 2)
    ensemble.start(3)
    assert ensemble.list_znodes(1) == {"before"}
    assert ensemble.list_znodes(3) == {"before", "between"}


def test_all_servers_get_the_newest_data(ensemble, monkeypatch):
    ensemble.restore()
    monkeypatch.setattr(metadata_logs, "read_unit_properties", lambda *_: {"ActiveState": "failed"})
    copies = {it: MetadataCopy("zookeeper", str(ensemble.data(it)), True) for it in IDS}
    logs = {id_: metadata_logs.probe_metadata_log(copy) for id_, copy in copies.items()}
    # A session's start and end, and 31 changes.
    assert logs[3].end[1] - max(logs[1].end[1], logs[2].end[1]) >= 33
    (emptied,) = restored_metadata._select_voters(logs, 3)
    metadata_logs.delete_metadata_log(copies[emptied], logs[emptied])
    assert [path.name for path in ensemble.data(emptied).iterdir()] == ["myid"]
    ensemble.start(*{1, 2} - {emptied}, 3)
    ensemble.start(emptied)
    assert [ensemble.list_znodes(id_) for id_ in IDS] == [{"before", "between"}] * 3
