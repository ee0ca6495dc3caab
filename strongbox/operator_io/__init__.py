"""Reads the operator's text files, certificates and secrets; writes files and reports errors."""
