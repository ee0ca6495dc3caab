"""A state machine that plays an application of Python's decrypting consumers.

A seed draws the consumer, its settings and the application's steps. The model knows only the
manual's rule, by which it notes which records are finished. After each step, the group's committed
offsets must not be beyond an unfinished record, and no poll may have passed over one. At the end,
every unfinished record must arrive.

The steps repeat with the seed. With threads or a real broker, their results depend on timing too.
"""
