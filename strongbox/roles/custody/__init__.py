"""Key management for volumes: wraps and unwraps LUKS keys with age, AWS KMS, Vault or KMIP."""
