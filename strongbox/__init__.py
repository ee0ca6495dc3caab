"""Provisions Kafka and ZooKeeper so that data is encrypted everywhere it travels or rests."""

import gc
import sys

from strongbox import former_names

sys.meta_path.insert(0, former_names.Finder())
# Nearly all that a run makes lives until its end. Looking through it after every 700 new objects,
# as Python would, takes a fifth of the time of each command's start.
gc.set_threshold(50_000)
