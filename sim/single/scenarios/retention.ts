import type { Scenario } from '../simulation.ts'
import { runCycles } from './cycles.ts'

export const retention: Scenario = {
  name: 'retention',
  title: 'retention.bytes is checked all the time, while large batches wait for a slow disk and crashes lose them.',
  overrides: prng => {
    const relaxed = prng.chance(0.3)
    const retentionBytes = prng.pick([4000, 20_000])
    const configs = new Map([
      ['segment.bytes', String(prng.pick([6000, 30_000]))],
      ['tidelog.segment.records', '25'],
      ['file.delete.delay.ms', '100'],
      ['retention.ms', '-1'],
      ['retention.bytes', String(retentionBytes)],
      ['tidelog.flush', relaxed ? 'relaxed' : 'sync'],
    ])
    const rules = { relaxed, stampsAppendTime: false, retentionMs: -1, retentionBytes }
    return {
      tuning: { retentionCheckMs: 2 },
      profile: {
        plans: [{ name: 'topic-0', partitions: prng.between(2, 5), configs, rules }],
        sendsMax: 1500,
        recordsMax: 5,
        hugeEvery: 8,
        hugeBytes: 4000,
      },
      clientMix: { admin: null, groups: null },
    }
  },
  run: simulation =>
    runCycles(simulation, {
      cycles: simulation.prng.between(6, 12),
      ends: ['kill', 'power'],
      weather: ({ world, prng }) => {
        world.slowness = prng.pick([1, 5])
      },
    }),
}
