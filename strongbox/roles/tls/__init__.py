"""The tls role: the cluster's CAs, and the keystores and truststores on its hosts."""
