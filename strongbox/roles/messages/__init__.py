"""End-to-end message encryption: the applications' settings, signing keys and key policies.

Start with `files.py`, which renders an application's encryption settings. The libraries that
encrypt are in the repository's folder libraries.
"""
