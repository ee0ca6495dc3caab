"""Serves host and service metrics to Prometheus, with node_exporter over mTLS.

Start with `deploy.py`. `monitoring_config.py` renders the configuration for Prometheus.
"""
