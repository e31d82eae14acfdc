"""With this folder in PYTHONPATH, every Python process begins as on macOS."""

from macos_imitation import imitate

imitate()
