"""The parts of one run, from its first operation to its report. `runs.execute` calls them in order.

controller    drives clients and faults while the nodes are up
store         keeps the evidence
verdicts      judges it
findings      groups the anomalies by cause
report        tells people what happened
"""
