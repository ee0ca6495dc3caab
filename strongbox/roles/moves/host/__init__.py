"""Code that runs on a broker host during a partition reassignment."""
