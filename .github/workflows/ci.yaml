name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3]
    uses: ./.github/workflows/part.yaml
    with:
      script: run
      part: ${{ matrix.part }}/3
      minutes: 40

  start:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: macos-15, node: 24 }
          - { os: windows-2025, node: 24 }
          - { os: ubuntu-24.04, node: 22 }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
          check-latest: true
      - run: npm install
      - name: Start a broker, and write and read a record
        run: |
          node --input-type=module <<'END'
          import assert from 'node:assert/strict'
          import { startBroker } from 'tidelog'
          const broker = await startBroker({ storage: { dir: `${process.env.RUNNER_TEMP}/data` } })
          await broker.createTopic('orders')
          await broker.produce('orders', [{ value: 'first' }])
          const records = await Array.fromAsync(broker.read('orders'))
          await broker.close()
          assert.deepEqual(records.map(({ value }) => String(value)), ['first'])
          END
