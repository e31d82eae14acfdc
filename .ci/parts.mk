# The parts of .ci/run after `make test`. Together they run every test that is not marked `slow`.
# They select by markers, and name no test: see tests/support/tiers.py.
include Makefile
MAKEFLAGS += --no-print-directory

# What later parts would otherwise install while another one runs.
ci-packages: test-packages

# The site comes first, since it installs packages into the environment that later parts use.
ci-lint: site lint lint-scripts

# The parts with virtual machines find the box in the cache.
ci-box: install
	$(BIN)/splitbrain doctor --fix --cluster vagrant

ci-new-python: test-newest-python

# What `make test` left out or shortened, such as each planted bug and its control.
ci-without-hosts:
	$(MAKE) test-without-hosts QUICK=--after-quick

ci-suites: install
	$(PYTEST) --cluster sim -m 'not slow' $(SUITES)

ci-hosts:
	$(MAKE) test-hosts QUICK=--after-quick

ci-alone:
	$(MAKE) test-alone QUICK=--after-quick

ci-node-python: test-node-python

ci-demo: demo

ci-replay:
	$(MAKE) test-replay ALSO='not slow'

ci-containers:
	$(MAKE) test-containers ALSO='not slow'

ci-kubernetes:
	$(MAKE) test-kubernetes ALSO='not slow' KUBELETS=1

ci-vagrant:
	$(MAKE) test-vagrant ALSO='not slow'
