"""Serves host and service metrics to Prometheus, with node_exporter over mTLS."""
