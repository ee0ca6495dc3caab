"""Host functions, settings and caches for tests of the engine."""
