"""The command line, with the pages of `serve` in `web` and the files of `new` in `templates`."""
