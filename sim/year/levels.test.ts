import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Levels } from './levels.ts'

test("the simulator's leak check reports slow growth of a daily measurement, but not a single outlier", () => {
  const measures: Record<string, (day: number) => number> = {
    outlier: day => (day === 300 ? 1350 : 850),
    steady: day => 850 + 1.1 * day,
    'after kills': day => 850 + (day % 4 === 0 ? 1.1 * day : 0),
  }
  const levels = new Levels()
  for (const [name, on] of Object.entries(measures)) {
    const quarter = (from: number) => Array.from({ length: 91 }, (_, day) => on(from + day))
    levels.noteWithoutOutliers(name, [quarter(0), quarter(273)])
  }
  assert.deepEqual([...new Map(levels.growing({})).keys()], ['steady', 'after kills'])
})
