"""The readers of the formats that `known_formats` lists."""
