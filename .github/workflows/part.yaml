# Runs one part of .ci/run or .ci/full, for the other workflows.
name: Part

on:
  workflow_call:
    inputs:
      script: { type: string, required: true }
      part: { type: string, required: true }
      minutes: { type: number, required: true }

permissions:
  contents: read

jobs:
  suites:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    # The scripts install Debian's packages, and the tests of failing disks mount file systems.
    container:
      image: node:24-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades run earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - if: inputs.script == 'full'
        uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: '".ci/$SCRIPT" --part "$PART"'
        env:
          SCRIPT: ${{ inputs.script }}
          PART: ${{ inputs.part }}
      - if: failure() && inputs.script == 'full'
        uses: actions/upload-artifact@v4
        with:
          name: results-${{ job.check_run_id }}
          path: .ci/results
          include-hidden-files: true
