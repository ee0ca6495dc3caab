"""The decorators and helpers with which current code accepts the calls of earlier releases."""
