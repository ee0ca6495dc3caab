"""Creates the cluster's CAs, chains them to a company's root, and updates their trust anchor."""
