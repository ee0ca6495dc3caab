"""The runtime around pyinfra: hooks, output, SSH connections and host queries outside a deploy."""

import gc

# Starting a run creates about a million objects that all stay. At the default threshold of 700,
# the garbage collector would scan them again and again.
gc.set_threshold(100_000)
