"""The examples in each command's help."""


def examples(*arguments: str) -> str:
    """Return the epilog of a command. arguments: for each example, what follows `splitbrain`."""
    title = "Examples:" if len(arguments) > 1 else "Example:"
    # Click does not rewrap a paragraph that begins with \b.
    return "\n".join(["\b", title, *(f"  splitbrain {line}" for line in arguments)])
