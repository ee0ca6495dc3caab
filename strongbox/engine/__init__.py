"""The framework on top of pyinfra: settings, probes, managed files, host locks and barriers."""
