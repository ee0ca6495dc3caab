"""Folders, clients and help texts for tests of the command line."""
