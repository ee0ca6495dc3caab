"""Hardening probes that run on hosts: kernel, clock, file permissions and heap dumps."""
