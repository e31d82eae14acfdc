"""Foreign histories: of Jepsen, Knossos and Porcupine, JSON Lines, Parquet and others.

`read.py` reads them, and `export.py` writes them. Readers raise MalformedHistoryError for invalid
content; it names the file and the line.
"""
