"""The two brokers that tests/machine/brokers share."""
