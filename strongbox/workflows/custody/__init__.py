"""Works on the key backups and key policies of the volumes, for ``strongbox custody``."""
