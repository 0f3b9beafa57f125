/** The default scenario: any mix of faults, as drawn from the seed. */
import type { ClusterScenario } from '../run.ts'

export const storm: ClusterScenario = {
  name: 'storm',
  title: 'random faults of several kinds, while producers write and consumers read from every replica',
}

export const stormInTurns: ClusterScenario = {
  name: 'storm-in-turns',
  title: 'random faults, while only one partition of each kind may move at a time and the others wait',
  conditions: drawn => {
    const { tuning, clients } = drawn
    const chain = { ...tuning.chain, idleRollsMax: 1 }
    const controller = { ...tuning.controller, inProgressMax: { urgent: 1, leaderless: 1, replicas: 1 } }
    // Long pauses, because only an idle writer waits for its roll.
    const quiet = { ...clients, producerPauseMs: 1000, readerPauseMs: 1000 }
    return { ...drawn, tuning: { ...tuning, partitions: 12, appliedAtOnceMax: 3, chain, controller }, clients: quiet }
  },
}
