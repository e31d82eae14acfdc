"""A `conftest.py` for the sessions with Hypothesis that tests start."""

AS_INSTALLED = """
from hypothesis.internal.conjecture import providers

providers.is_local_module_file = lambda _path: False
"""
"""Lets Hypothesis treat the checkout as an installed package, which splitbrain is for users.

Otherwise it parses all our sources in each new folder, to use their constants as examples.
"""
