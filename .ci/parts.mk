# What each part of .ci/run tests after `make test`. A test that is slow, or needs virtual machines,
# the emulator, containers or Kubernetes, runs in CI only if it is named here.
include Makefile
MAKEFLAGS += --no-print-directory

VAGRANT := tests/cluster/vagrant
SUITES := system_under_test/suites
OPERATING := tests/steps/test_operating_on_hosts.py

# What later parts would otherwise install while another one runs.
ci-packages: test-packages

ci-lint: lint lint-scripts site
	$(PYTEST) -m slow tests/catalog/test_base_classes.py tests/steps/test_aio_types.py

# What needs no hosts and `make test` left out or shortened, such as the runs of all releases.
ci-thorough:
	$(MAKE) test-without-hosts QUICK=--after-quick WORKERS=2

# The tests on hosts that are not slow. Those of ci-guides, ci-upgrades and ci-systems mostly wait,
# and need no machine of their own, so they run where a core is idle. ci-hosts takes all others.
EMBEDDED := $(ON_HOSTS) -m 'embedded and not slow and not wheel'
GUIDES := tests/docs tests/cli/test_new.py
UPGRADES := tests/runs/test_upgrades.py tests/runs/test_upgrade_proofs.py tests/runs/test_deployments.py
SYSTEMS := tests/system_under_test
ONE_NODE := $(DATABASES)/test_data_types.py $(SYSTEMS)/protocols

# The mechanisms of faults, on embedded hosts and those of an inventory.
ci-hosts: install
	$(EMBEDDED) tests $(addprefix --ignore ,$(QUICK_HOSTS) $(GUIDES) $(UPGRADES) $(SYSTEMS))

# The commands and programs of the manual.
ci-guides: install
	$(EMBEDDED) $(GUIDES)

ci-upgrades: install
	$(EMBEDDED) $(UPGRADES)

ci-systems: install
	$(EMBEDDED) $(SYSTEMS) $(addprefix --ignore ,$(ONE_NODE))

# Every database and known protocol, on one node. Patroni needs three, and is in ci-faults.
# One known finding, step by step.
ci-databases: install
	$(ON_HOSTS) -m embedded $(ONE_NODE) $(SUITES)/test_known_findings.py::test_etcd_serializable_reads

# Pages in a browser. They need no hosts, so they fit into whichever lane is shorter.
# Importing all other test files would take a quarter of their time.
OF_BROWSER := $$(grep -rl --include='test_*.py' browser tests)
ci-browser: install
	$(ON_HOSTS) -m 'browser and not embedded and not slow and not wheel' $(OF_BROWSER)

ci-runs: install
	$(BRIEFLY_ON_HOSTS) --after-quick $(QUICK_HOSTS)

# Whole runs under faults. The other kinds are in ci-hosts (cancel, failpoint, file-crash,
# file-power, reset, thread-pause), ci-systems (membership), ci-upgrades, ci-kubernetes (pods) and
# ci-replay (branch).
ci-faults: install
	$(ON_HOSTS) -m slow \
	    tests/cluster/test_rootless.py::test_run_of_an_ordinary_user_owns_its_files \
	    tests/docs/test_own_nemeses.py::test_they_work_on_embedded_hosts \
	    tests/runs/test_hangs.py tests/runs/test_quirky_servers.py \
	    'tests/runs/test_embedded_faults.py::test_raft_is_valid_under_each_kind[power]' \
	    tests/runs/test_embedded_faults.py::test_raft_is_valid_under_all_kinds_in_turns \
	    tests/steps/test_restarts_on_hosts.py \
	    $(OPERATING)::test_a_crash_after_a_late_start_is_accused \
	    $(OPERATING)::test_etcd_grows_from_one_member \
	    --deselect 'tests/runs/test_quirky_servers.py::test_a_server_that_needs_time_after_the_last_kill[slow]' \
	    '$(DATABASES)/test_defaults_are_valid.py::test_defaults_are_valid[patroni-register]' \
	    '$(DATABASES)/test_defaults_are_valid.py::test_every_command_of_administration_is_carried_out[etcd]' \
	    $(DATABASES)/test_members.py::test_a_member_catches_up_with_an_empty_disk

# Whole sweeps, and the samples of their output in the manual.
ci-sweeps: install
	$(ON_HOSTS) -m slow tests/examples/test_examples.py::test_sweep \
	    tests/search/sweep/test_sweeps_on_hosts.py::test_a_test_that_gives_up_must_leave_a_usable_system \
	    tests/search/sweep/test_sweeps_on_hosts.py::test_an_attempt_spares_the_reads_after_it_but_not_the_worker \
	    tests/search/sweep/test_files_on_hosts.py::test_a_correct_store_survives_images_and_errors \
	    tests/search/sweep/test_files_on_hosts.py::test_a_crash_in_the_first_start_is_confirmed_stored_and_exported \
	    tests/search/hunt/test_sweeping_hunt.py::test_the_finding_of_a_sweep_is_labelled_and_replayed

# This part and the next two keep a core busy. `nice` lets the hosts beside them go first.
ci-simulator: install
	nice $(PYTEST) tests/gate/test_directed_schedules.py::test_every_directed_schedule_finds_its_bug \
	    tests/shrinking/test_shrink_runs.py::test_a_bug_shrinks_and_its_case_repeats_exactly
	nice $(PYTEST) --cluster sim $(SUITES)/test_guarantees.py

# The runs are equal up to their branch, and one of them is repeated.
ci-replay:
	nice $(MAKE) test-replay ONLY=from_a_branch

# It builds the box, which the next two parts find in the cache.
ci-box:
	nice $(MAKE) test-vagrant ONLY=virtualbox \
	    TESTS='$(VAGRANT)/test_vagrant_run.py $(VAGRANT)/test_vagrant_virtualbox.py'

ci-vagrant:
	$(MAKE) test-vagrant TESTS=$(VAGRANT)/test_vagrant_run.py::test_raft_is_valid_under_faults

# A user's own Vagrantfile, the wheel, and `hunt --attach`.
ci-vagrantfile:
	$(MAKE) test-vagrant TESTS=$(VAGRANT)/test_vagrant_example.py::test_a_hunt_finds_the_bug_of_the_provisioned_service

ci-containers:
	$(MAKE) test-containers ONLY=test_a_database_without_rights_survives_faults

ci-kubernetes: test-kubernetes-ci

ci-demo: demo

ci-node-python: test-node-python

ci-new-python: test-newest-python

ci-wheel: test-wheel
