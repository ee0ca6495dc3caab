"""Probes of the hardening role that run on hosts: kernel, clock, file permissions and
heap dumps.
"""
