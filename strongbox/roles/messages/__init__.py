"""End-to-end message encryption: the applications' settings, signing keys and key policies."""
