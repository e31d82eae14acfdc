"""Chooses the runs of a hunt on real nodes, from what its earlier runs have shown.

`planner.py` explains the method, and calls the other modules in this order:

    what runs have shown    knowledge, experience, leaders, design, times, repeats
    the outline of a run    rotation, profile_chooser, profiles, surveys, workload_turns
    its settings            variation, load_fitting, filling
    its kinds of fault      fault_kinds, run_kinds, single_node
    its situations          run_faults, scenario_chooser, situations, run_weights, new_kinds,
                            urgency, background_faults, endings
    their steps             drafter, the modules *_writer and *_steps
    the report              tested, untested

`file_sweep.py` shares the time between the planner and a sweep; it calls default_test, image_queue.

Runs differ in ways that make bugs easier to see:

- If the system may elect leaders, the runs 1, 3, 5 and so on only make one leader after another
  fail (`chain_writer.py`). If its leader has to be guessed, those are the runs 1, 4, 7 and so on.
  The frequencies below, such as "every fifth", count the other runs.
- The first run may be short, so that the next ones know the data files and the failover time.
- Many of the other runs without a heavy load have slow links or disks throughout.
- On each node, one client only reads, and another has a timeout longer than the faults.
- Some runs *fill* the system with data, by writing large values. From the third run
  on, that is every fifth run, or every twelfth if the system has several nodes. Half of them aim at
  0.5 to 1.5 GB, divided by the number of nodes. All end with a crash and a read of every key.
- Most runs have the system's `usual_nodes`, or three. On embedded hosts every sixth has only one
  node, so that no replica hides lost data.
- A system of one node gets mostly disk errors, crashes and paused threads, and only four clients in
  two runs of five. It is also started on a failing disk. To test periodic flushes, it is sometimes
  left idle for about half a minute and then crashed.
- Faults that can leave damage come only in some runs, and corruption has runs of its own.
- With `--upgrade-to`, the scenarios come while half of the nodes are upgraded (`upgrade_path.py`).
"""
