"""Client bundles: the certificates, properties and scripts that applications get."""
