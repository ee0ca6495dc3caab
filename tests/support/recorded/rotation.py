"""Simulated hosts for a certificate rotation, for several test files."""

from dataclasses import replace
from functools import partial

from strongbox.pki import cluster_cas, keystores, private_keys
from strongbox.pki.certificate_profiles import CaName
from strongbox.roles.tls.facts import ObservedHostStores, PortHandshake
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.rotation.deploy import run_on_operator_machine
from strongbox.services.host.service_state import ServiceState
from tests.support.pki.tls import CLUSTER, make_authority
from tests.support.recorded.recorded_certificates import NOW, Recorded
from tests.support.roles.kafka.operations import NAMES, Run


class Replaced(Recorded):
    """A cluster in a CA rotation: `succeed` adds a successor CA, which all hosts trust."""

    def __post_init__(self):
        super().__post_init__()
        as_it_is = ServiceState(
            running=True, enabled=True, started_with={"stores": "x"}, stores="x"
        )
        self.services = dict.fromkeys(self.hosts, as_it_is)

    def succeed(self, stage, name=CaName.CLIENTS):
        made, _ = make_authority(name, 2, now=NOW)
        path = self.authorities.folder / replace(made, stage=stage).path.name
        path.write_bytes(keystores.encode_pem_certificates([made.certificate]))
        (self.authorities.folder / f"{name}-g2.key.age").write_text("sealed")
        self.list_cas()

    def load(self):
        return cluster_cas.load_cluster_cas(self.folder, CLUSTER), []

    def look(self, certificates):
        host = certificates.name
        generations = self.load()[0].generations
        return ObservedHostStores(
            {
                base: ObservedStore(
                    True,
                    (self.leaves[host, base].certificate,),
                    private_keys.spki_sha256(self.leaves[host, base].key),
                    True,
                    tuple(item.certificate for item in generations[of.spec.ca_name]),
                )
                for base, of in self.hosts[host].stores.items()
            },
            {},
        )

    def served(self, certificates):
        shown = self.shown.items()
        return {
            port: PortHandshake(leaf) for (name, port), leaf in shown if name == certificates.name
        }

    def stages(self, name=CaName.CLIENTS):
        return [item.stage for item in self.load()[0].generations[name]]

    def run(self, work, **more):
        with Run({}) as made:
            rotation = replace(self.rotation, **more)
            made.commands(NAMES[0], run_on_operator_machine, work=partial(work, rotation))
