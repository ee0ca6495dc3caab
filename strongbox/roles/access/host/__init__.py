"""Code of the access role that runs on brokers and controllers."""
