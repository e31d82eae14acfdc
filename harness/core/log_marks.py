"""The lines with which a run encloses a part of a daemon's log whose exit a test has caused."""

ACTION_MARK = "splitbrain: the test acts on it"
"""Is written before a test starts or signals a daemon."""
EXPECTED_EXIT_MARK = "splitbrain: the test was told that it has ended"
"""Is written if the daemon has ended since the last `ACTION_MARK`, within the same step."""
