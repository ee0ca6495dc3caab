"""Base setup that every host gets, whichever service it runs."""
