"""The redaction role's probe of log retention, which runs on hosts."""
