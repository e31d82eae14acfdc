"""Calls a function in a new process that has a private network, without importing everything again.

The problem: a process must enter the network of embedded hosts before it imports the user's code.
For a caller such as pytest that is too late, so each of its runs needs a process of its own.

The method: each caller has a fork server (`parallel/forking.py`), the *helper*, which has imported
splitbrain and never runs the user's code.

    caller      `caller.py`  writes the function to a folder, and sends its streams to the helper
    keeper      `server.py`  takes on the caller's environment, and forks the child
    child       `child.py`   enters the network, calls the function, and writes the answer

All stay in the caller's process group, and so keep its terminal.
"""
