"""Files that `splitbrain new` writes, as they are but for the name: each runs as it stands."""
