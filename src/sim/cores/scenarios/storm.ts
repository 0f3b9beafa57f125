/** The default scenario: any mix of faults, as drawn from the seed. */
import type { ClusterScenario } from '../run.ts'

export const storm: ClusterScenario = {
  name: 'storm',
  title: 'random faults of several kinds while producers write and readers read at every replica',
}
