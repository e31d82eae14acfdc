"""Who served what, and when: the one model behind recovery, pacing and the end of hunts.

The modules of this package share these terms:

- The *kind* of an operation is its function, such as `read`, as `Meanings.kind` refines it.
- An *outage* is a series of failed operations with no answer between them, while no fault is
  active. It may be limited to one kind, one node or some keys.
- A *row* is the index of an operation in the history, and in each array of `Service`.
- *The bound* is the recovery bound: the time that the system has to serve again after healing.
"""
