"""Programs that run on a new host as part of its self-tests."""
