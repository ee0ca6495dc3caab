"""Simulated REST answers about connectors, for several test files."""

PLACE = "/srv/strongbox/kafka-connect/secrets/shop-db"
CONFIG = {"connector.class": "a.Source", "password": f"${{dir:{PLACE}/3:password}}"}


class Rest:
    """Simulates the REST API of a single live worker."""

    def __init__(self, **connectors):
        self.connectors = connectors

    def __call__(self, method, path):
        assert method == "GET"
        if path.startswith("/connector-plugins/"):
            return [{"name": "password", "type": "PASSWORD"}, {"name": "url", "type": "STRING"}]
        if path.endswith("/tasks"):
            return []
        return {
            name: {
                "info": {"config": config},
                "status": {
                    "connector": {"state": state, "worker_id": "w1:8083", "trace": "a.B: no"}
                },
            }
            for name, (config, state) in self.connectors.items()
        }

    def reachable_workers(self):
        return {"w1:8083"}
