"""Turns the anomalies of runs into findings: one for each cause, as far as the evidence shows.

The values that stores keep, such as `Symptom` and `Needs`, are in `core/findings.py`. Here:

- `triggers.py` names the circumstances of an anomaly.
- `matching.py` says when two failures are the same.
- `incidents.py` divides one run into incidents, and `grouping.py` joins those of a hunt.
- `explained.py` recognises known findings, and `accepted.py` reads those that a user accepts;
  `mistakes.py` warns about entries of that file.
- `earlier.py` keeps the plans that `hunt --known` repeats.
"""
