"""One job on the whole cluster in each module or package. None parses a command line."""
