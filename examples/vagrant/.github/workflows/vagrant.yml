name: tests on virtual machines
on:
  pull_request:
  workflow_dispatch:
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - name: Install splitbrain
        env:
          SOURCE: ${{ vars.SPLITBRAIN_SOURCE }}
        run: |
          python3 -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install "splitbrain[pytest,go] @ $SOURCE"
          echo "$RUNNER_TEMP/venv/bin" >> "$GITHUB_PATH"
      # --yes: Ubuntu has no Vagrant, so this adds HashiCorp's source of packages.
      - run: splitbrain doctor --fix --yes --cluster vagrant
      # Without a Vagrantfile of your own, leave this out, and run `pytest --cluster vagrant`.
      - run: splitbrain cluster add-box
      - run: pytest
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: runs
          path: store
