"""Masks secrets in the services' logs with a log4j layout, and checks log retention."""
