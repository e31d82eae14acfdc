"""Faults that stop and start daemons. A run itself uses them, to upgrade or to branch."""
