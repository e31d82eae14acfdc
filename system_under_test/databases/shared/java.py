"""How the databases that are written in Java are started."""

QUICK_START = (
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    # Loading classes is most of a start. Those of a release need no verification, and their growing
    # number need not cause full collections.
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-XX:MetaspaceSize=128m",
)
"""Options for a JVM that lives for minutes, and shares a few processors with the other nodes."""
