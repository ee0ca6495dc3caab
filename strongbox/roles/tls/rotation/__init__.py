"""Renews certificates and rotates CAs while the cluster keeps running."""
