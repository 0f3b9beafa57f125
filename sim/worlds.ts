/**
 * The simulators, as the command line sees them:
 *
 * - `node`: one node's production code down to its journal, on a faulty disk.
 * - `cluster`: the Raft and segment chain cores on several nodes, with a faulty network, clocks and disks.
 * - `nodes`: several whole nodes, from Kafka requests down to their journals.
 * - `client`: whole nodes with the client `tidelog/kafka`.
 * - `exactly-once`, `new-groups`: the same with its transactions, and with KIP-848.
 * - `heavy`: the same with hundreds of partitions, and with handlers that block.
 * - `year`: whole nodes through a year of churn.
 */
import type { ClusterScenario } from './cores/run.ts'
import { runCluster } from './cores/run.ts'
import { clusterScenarios } from './cores/scenarios/index.ts'
import { type NodesScenario, runNodes } from './full/run.ts'
import { clientScenarios, exactlyOnceScenarios, heavyScenarios, newGroupScenarios } from './full/scenarios/client.ts'
import { nodesScenarios } from './full/scenarios/index.ts'
import { operatorScenarios } from './full/scenarios/operators.ts'
import { keptJobs } from './full/scenarios/queues.ts'
import { lostMarkers } from './full/scenarios/staggered-backups.ts'
import { openEngine } from './single/node.ts'
import { scenarios } from './single/scenarios/index.ts'
import { type SweepFault, sweepScenario } from './single/scenarios/sweep.ts'
import { type RunReport, runScenario, type Scenario } from './single/simulation.ts'
import { seasonScenarios, yearScenarios } from './year/scenarios.ts'

export const wholeNodeScenarios = [
  ...nodesScenarios,
  keptJobs,
  lostMarkers,
  ...clientScenarios,
  ...exactlyOnceScenarios,
  ...newGroupScenarios,
  ...heavyScenarios,
  ...yearScenarios,
  ...seasonScenarios,
]

export type WorldName =
  | 'node'
  | 'cluster'
  | 'nodes'
  | 'operators'
  | 'client'
  | 'exactly-once'
  | 'new-groups'
  | 'heavy'
  | 'year'

export interface Job {
  readonly seed: number
  readonly scenario: string
  readonly run: (onTrace?: (line: string) => void) => RunReport | Promise<RunReport>
}

export interface WorldOfScenarios {
  readonly scenarios: readonly { readonly name: string; readonly title: string }[]
  /**
   * The run for a seed when no scenario is named. Half of all runs mix everything, and the others focus on one subject.
   */
  job(seed: number): Job
}

export const worlds: Readonly<Record<WorldName, WorldOfScenarios>> = {
  node: { scenarios, job: seed => nodeJob(seed, drawn(scenarios, seed)) },
  cluster: { scenarios: clusterScenarios, job: seed => clusterJob(seed, drawn(clusterScenarios, seed)) },
  nodes: {
    scenarios: [...nodesScenarios, keptJobs, lostMarkers],
    job: seed => nodesJob(seed, drawn(nodesScenarios, seed)),
  },
  // A subset of the whole-node scenarios, which `nodes` already lists. Each gets an equal share of the seeds.
  operators: {
    scenarios: [],
    job: seed => nodesJob(seed, operatorScenarios[seed % operatorScenarios.length] as NodesScenario),
  },
  client: inTurn(clientScenarios),
  'exactly-once': inTurn(exactlyOnceScenarios),
  'new-groups': inTurn(newGroupScenarios),
  heavy: inTurn(heavyScenarios),
  year: {
    scenarios: [...yearScenarios, ...seasonScenarios],
    job: seed => nodesJob(seed, yearScenarios[seed % yearScenarios.length] as NodesScenario),
  },
}

/** Each scenario gets an equal share of the seeds. */
function inTurn(all: readonly NodesScenario[]): WorldOfScenarios {
  return { scenarios: all, job: seed => nodesJob(seed, all[seed % all.length] as NodesScenario) }
}

/** The run for a seed and a named scenario. */
export function jobNamed(seed: number, name: string): Job {
  const [kind, fault, at] = name.split(':')
  if (kind === 'sweep') return nodeJob(seed, sweepScenario(fault as SweepFault, Number(at)))
  const ofNode = scenarios.find(scenario => scenario.name === name)
  if (ofNode !== undefined) return nodeJob(seed, ofNode)
  const ofCluster = clusterScenarios.find(scenario => scenario.name === name)
  if (ofCluster !== undefined) return clusterJob(seed, ofCluster)
  const ofNodes = wholeNodeScenarios.find(scenario => scenario.name === name)
  if (ofNodes !== undefined) return nodesJob(seed, ofNodes)
  const names = [...scenarios, ...clusterScenarios, ...wholeNodeScenarios].map(scenario => scenario.name)
  throw new Error(`no scenario is called ${name}; there are ${names.join(', ')}`)
}

export function nodeJob(seed: number, scenario: Scenario): Job {
  return {
    seed,
    scenario: scenario.name,
    run: onTrace =>
      runScenario({ seed, scenario, openWith: openEngine, ...(onTrace === undefined ? {} : { onTrace }) }),
  }
}

function clusterJob(seed: number, scenario: ClusterScenario): Job {
  return {
    seed,
    scenario: scenario.name,
    run: onTrace => runCluster({ seed, scenario, ...(onTrace === undefined ? {} : { onTrace }) }),
  }
}

function nodesJob(seed: number, scenario: NodesScenario): Job {
  return {
    seed,
    scenario: scenario.name,
    run: onTrace => runNodes({ seed, scenario, ...(onTrace === undefined ? {} : { onTrace }) }),
  }
}

/** Picks the scenario for a seed. Odd seeds get the first scenario, which mixes everything. */
function drawn<S>(all: readonly S[], seed: number): S {
  const special = all[1 + (Math.floor(seed / 2) % Math.max(1, all.length - 1))]
  return (seed % 2 === 0 ? special : undefined) ?? (all[0] as S)
}
