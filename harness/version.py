"""The version of splitbrain. It rises with each release: runs record it."""

__version__ = "0.12.0"
