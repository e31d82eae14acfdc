name: nightly hunt
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency: nightly-hunt # one at a time, since they share a store

jobs:
  hunt:
    runs-on: ubuntu-latest
    container:
      image: python:3.14-bookworm
      options: --privileged --init # embedded hosts create namespaces
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - name: Install splitbrain
        env:
          SOURCE: ${{ vars.SPLITBRAIN_SOURCE }}
        run: |
          python3 -m venv /opt/venv
          /opt/venv/bin/pip install "splitbrain[databases,go] @ $SOURCE"
          /opt/venv/bin/splitbrain doctor --fix
          echo /opt/venv/bin >> "$GITHUB_PATH"
      - name: Restore the store of the last hunt
        uses: actions/cache/restore@v4
        with:
          path: store
          key: store-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: store-
      - name: Hunt
        # --trust: the plans in the store are this workflow's own, but from another machine.
        run: ./hunt.sh --for 30m --trust
      - name: Show the findings
        if: always()
        run: cat summary.md >> "$GITHUB_STEP_SUMMARY"
      - name: Delete runs that are over a week old
        if: always()
        run: find store -maxdepth 2 -type d -name '2*T*' -mtime +7 -exec rm -r {} +
      - name: Save the store, also after a finding
        if: always()
        uses: actions/cache/save@v4
        with:
          path: store
          key: store-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: hunt
          path: |
            junit.xml
            store
