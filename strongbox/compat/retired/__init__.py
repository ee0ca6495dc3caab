"""Released functions and classes that strongbox no longer uses, built on their successors.

What was removed from ``strongbox.a.b`` is in ``a_b.py``, which `former_name_importer` imports on
the first use of such a name. That is why these modules may import from any layer.
"""
