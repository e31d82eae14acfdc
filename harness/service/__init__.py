"""Who served what, and when: the one model behind recovery, pacing and the end of hunts."""
