/** Any new random draw changes what a seed does, so a test names the situation that it needs instead of a seed. */
import assert from 'node:assert/strict'
import type { RunReport } from '../../single/simulation.ts'
import { type NodesScenario, runNodes } from '../run.ts'

const seedsMax = 12

/**
 * Returns the first run that counts everything in `wanted`. An anomaly in any run fails the test. `firstSeed` only
 * saves time.
 */
export async function runUntil(scenario: NodesScenario, wanted: readonly string[], firstSeed = 1): Promise<RunReport> {
  const misses: string[] = []
  for (let seed = firstSeed; seed < firstSeed + seedsMax; seed++) {
    const report = await runNodes({ seed, scenario })
    assert.deepEqual({ seed, anomalies: report.anomalies }, { seed, anomalies: [] })
    const missed = wanted.filter(what => !report.counts.get(what))
    if (missed.length === 0) return report
    misses.push(`seed ${seed} lacks ${missed.join(', ')}`)
  }
  assert.fail(`${scenario.name} never reaches its situation:\n${misses.join('\n')}`)
}
