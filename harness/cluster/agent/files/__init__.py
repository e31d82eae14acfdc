"""The files of daemons: which they are, who owns them, and a file system that fails."""
