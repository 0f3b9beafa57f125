import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Ledger } from './ledger.ts'
import { NodesRun } from './run.ts'
import { keptByBackupAt, lossScenarios } from './scenarios/losses.ts'
import { runUntil } from './testing/seeds.ts'

for (const scenario of lossScenarios) {
  test(scenario.title, async () => {
    await runUntil(scenario, ['ledger: records kept'], 2)
  })
}

test("the simulator's loss check lets a backup lack only the last second of a tidelog.flush=relaxed topic", async () => {
  for (const [isRelaxed, ageMs, expected] of [
    [true, 500, []],
    [true, 1500, ['lost']],
    [false, 1, ['lost']],
  ] as const) {
    const run = new NodesRun(1)
    await run.begin(true)
    const ledger = new Ledger(run)
    await ledger.begin()
    await run.pass(300)
    ledger.stop()
    const { nowMs } = run.scheduler
    const book = Object.assign(ledger.books[0]!, { isRelaxed })
    book.acknowledged.unshift({ offset: 0, value: 'not in the log', atMs: nowMs - ageMs })
    await ledger.check(keptByBackupAt(nowMs))
    run.end()
    assert.deepEqual(
      run.anomalies.map(({ kind }) => kind),
      expected,
    )
  }
})
