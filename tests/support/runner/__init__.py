"""A small project for tests of the test runner."""
