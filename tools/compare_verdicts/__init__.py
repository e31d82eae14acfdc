"""`make compare-verdicts`: judges the same inputs with two commits, and lists what differs.

Tests pin only the verdicts that somebody has thought of, so a change to a heuristic can pass all of
them and still turn invalid runs valid. Here the earlier commit is the oracle.

1. The cases are made once, from the working tree: `generators`, `random_logs` and `indexes`.
2. Each commit's sources are laid out as the package `splitbrain`: a `Side` in `sides`.
3. Each side executes and judges the cases that are not in its `cache`, in a `worker`.
4. `differences` compares the two `Judgement`s of each case.

The package needs the checkout and its tests, and so is not in the wheel.
"""
