/**
 * The configurations for the exhaustive search of the chain core, each small enough to finish. The first combines all
 * of the protocol's main hazards, with network and journal delays where they matter most. Each of the others explores
 * one aspect further and omits another.
 */
import type { ChainMessage } from '../../src/chain/messages.ts'
import { type Budgets, noBudgets } from './chain-promises.ts'

export interface ChainConfiguration {
  readonly name: string
  readonly title: string
  readonly nodes: number
  readonly minInsync: number
  readonly flush: 'sync' | 'relaxed'
  /** Nodes that may be ordered to recover. */
  readonly recoverers: readonly number[]
  /** Nodes without a replica of the first segment, which a recoverer may use as a replacement replica. */
  readonly spares: readonly number[]
  /** Whether a restarted node continues writing a segment of which it has the only replica. */
  readonly resumes: boolean
  /** Nodes that clients send records to. */
  readonly producersAt: readonly number[]
  /** The number of records that are produced before anything else happens. */
  readonly produced: number
  readonly budgets: Budgets
  /** Message types that are never delivered. These responses only speed things up. */
  readonly lost: readonly ChainMessage['type'][]
  /** Whether commit offsets are also sent in separate messages, not only with the next append. */
  readonly publishes: boolean
  /** The nodes on which a roll places the next segment. With fewer nodes than before, the roll drops a replica. */
  readonly rollsTo: readonly number[]
  /**
   * Whether a planned roll waits until everything is committed, however long that takes. Otherwise it freezes the
   * segment at the commit offset.
   */
  readonly drains: boolean
  /**
   * For each kind of event, the nodes at which it may be delayed or never happen. At other nodes it happens
   * immediately.
   */
  readonly late: {
    /** Completions of journal syncs. */
    readonly syncs: readonly number[]
    /** Updates of the partition's metadata record. */
    readonly news: readonly number[]
    /** Outcomes of proposals. The decisions themselves may be delayed at every node, except for `beginRecovery`. */
    readonly outcomes: readonly number[]
  }
}

const threeNodes = {
  nodes: 3,
  minInsync: 1,
  flush: 'sync',
  recoverers: [1],
  spares: [],
  resumes: false,
  producersAt: [0],
  produced: 0,
  lost: ['gap', 'fenced'],
  publishes: false,
  rollsTo: [0, 1, 2],
  drains: false,
  late: { syncs: [], news: [0], outcomes: [] },
} as const satisfies Partial<ChainConfiguration>

export const chainConfigurations: readonly ChainConfiguration[] = [
  {
    ...threeNodes,
    name: 'chain-whole',
    title: 'a leader that never learns that it was replaced, a segment roll, and two recoveries',
    recoverers: [1, 2],
    produced: 1,
    budgets: { ...noBudgets, batches: 2, rolls: 1, recoveries: 2 },
  },
  {
    ...threeNodes,
    name: 'chain-zombie',
    title: 'a leader that never learns that it was replaced, a segment roll, and a recovery',
    produced: 1,
    budgets: { ...noBudgets, batches: 2, rolls: 1, recoveries: 1 },
  },
  {
    ...threeNodes,
    name: 'chain-recoverers',
    title: 'a leader that never learns that it was replaced, and two recoveries',
    recoverers: [1, 2],
    produced: 1,
    budgets: { ...noBudgets, batches: 2, recoveries: 2 },
  },
  {
    ...threeNodes,
    name: 'chain-unknown',
    title: 'a segment roll whose outcome arrives late or never, while the leader’s journal is slow',
    budgets: { ...noBudgets, batches: 1, rolls: 1, recoveries: 1, unknowns: 1 },
    late: { syncs: [0], news: [0], outcomes: [0] },
  },
  {
    ...threeNodes,
    name: 'chain-drain',
    title: 'a segment roll that waits until all records are committed, a slow journal at the leader, and a recovery',
    produced: 1,
    budgets: { ...noBudgets, batches: 2, rolls: 1, recoveries: 1 },
    drains: true,
    late: { syncs: [0], news: [0], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-shrink',
    title: 'a leader drops a follower that may still be alive, so the next segment has two replicas',
    produced: 1,
    rollsTo: [0, 1],
    budgets: { ...noBudgets, batches: 2, rolls: 1, recoveries: 1 },
  },
  {
    ...threeNodes,
    name: 'chain-told',
    title: 'followers report gaps and fences to the leader; the old and the new leader both receive records',
    producersAt: [0, 1],
    budgets: { ...noBudgets, batches: 2, recoveries: 1 },
    lost: [],
  },
  {
    ...threeNodes,
    name: 'chain-readers',
    title: 'consumers read at every node, and metadata updates reach every node late',
    budgets: { ...noBudgets, batches: 1, rolls: 1, recoveries: 1 },
    publishes: true,
    late: { syncs: [], news: [0, 1, 2], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-commits',
    title: 'consumers read two records at every node',
    produced: 1,
    budgets: { ...noBudgets, batches: 2, recoveries: 1 },
    publishes: true,
    late: { syncs: [], news: [0, 2], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-journals',
    title: 'every node has a slow journal',
    budgets: { ...noBudgets, batches: 2, recoveries: 1 },
    late: { syncs: [0, 1, 2], news: [0], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-crash',
    title: 'a node crashes, loses its unsynced writes, and restarts',
    budgets: { ...noBudgets, batches: 1, recoveries: 1, crashes: 1 },
    late: { syncs: [0, 1, 2], news: [0], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-restart',
    title: 'a node crashes, and the leader’s node recovers its own segment',
    recoverers: [0],
    produced: 1,
    budgets: { ...noBudgets, batches: 1, recoveries: 1, crashes: 1 },
    late: { syncs: [0], news: [0], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-wipe',
    title: 'a node loses its disk and restarts with an empty one',
    budgets: { ...noBudgets, batches: 1, recoveries: 1, wipes: 1 },
  },
  {
    ...threeNodes,
    name: 'chain-relaxed',
    title: 'records are acknowledged before the sync (flush: relaxed), and a crash loses them',
    flush: 'relaxed',
    budgets: { ...noBudgets, batches: 1, recoveries: 1, crashes: 1 },
    late: { syncs: [0, 1, 2], news: [0], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-spare',
    title: 'a fourth node takes the place of a replica that lost its disk',
    nodes: 4,
    spares: [3],
    produced: 1,
    budgets: { ...noBudgets, batches: 1, recoveries: 1, wipes: 1 },
  },
  {
    ...threeNodes,
    name: 'chain-later',
    title: 'a recovering node has its batches only on disk, and continues after it has read them',
    produced: 1,
    budgets: { ...noBudgets, batches: 2, recoveries: 1, coolings: 1 },
  },
  {
    ...threeNodes,
    name: 'chain-resume',
    title: 'the only replica’s node restarts and resumes writing; its earlier proposals arrive late',
    nodes: 2,
    spares: [1],
    resumes: true,
    rollsTo: [1],
    budgets: { ...noBudgets, batches: 2, rolls: 1, recoveries: 1, crashes: 1 },
    late: { syncs: [0], news: [0], outcomes: [] },
  },
  {
    ...threeNodes,
    name: 'chain-two-nodes',
    title: 'two nodes, quorum 2',
    nodes: 2,
    rollsTo: [0, 1],
    budgets: { ...noBudgets, batches: 2, rolls: 1, recoveries: 2 },
  },
  {
    ...threeNodes,
    name: 'chain-all-three',
    title: 'three nodes, quorum 3: a response from one intact replica is enough for a recovery',
    minInsync: 3,
    budgets: { ...noBudgets, batches: 1, rolls: 1, recoveries: 2 },
    recoverers: [1, 2],
  },
]

/** The configurations that CI runs. Each takes a few seconds at most. */
export const chainModelsInCi: readonly string[] = [
  'chain-zombie',
  'chain-recoverers',
  'chain-told',
  'chain-commits',
  'chain-journals',
  'chain-wipe',
  'chain-spare',
  'chain-resume',
  'chain-two-nodes',
]

/** Describes a configuration's bounds and omissions in readable text. */
export function limitsOf(configuration: ChainConfiguration): readonly string[] {
  const { budgets, recoverers, spares, producersAt, produced, lost, publishes, drains, late, nodes } = configuration
  const { batches, rolls, recoveries, unknowns, crashes, wipes, coolings } = budgets
  const all = Array.from({ length: nodes }, (_, index) => index)
  const except = (some: readonly number[]) => all.filter(index => !some.includes(index))
  const at = (some: readonly number[]) => (some.length === 1 ? `node ${some[0]}` : `nodes ${some.join(', ')}`)
  const prompt = (what: string, some: readonly number[]) =>
    except(some).length === 0 ? [] : [`${what} at once at ${at(except(some))}`]
  return [
    `${batches} records at ${at(producersAt)}${produced > 0 ? `, ${produced} of them before anything else` : ''}`,
    `${rolls} rolls, ${recoveries} orders to recover at ${at(recoverers)}, ${unknowns} unknown outcomes`,
    ...(crashes + wipes > 0 ? [`${crashes} crashes, ${wipes} lost disks`] : ['nobody crashes']),
    ...(coolings > 0 ? [`${coolings} times a node has to fetch what it holds`] : []),
    ...(lost.length > 0 ? [`never delivered: ${lost.join(', ')}`] : []),
    ...(spares.length > 0 ? [`${at(spares)} may take the place of a replica`] : []),
    ...(rolls === 0 || drains ? [] : ['a roll waits for no commit']),
    ...(publishes ? [] : ['commit offsets are told with appends only']),
    ...prompt('syncs', late.syncs),
    ...prompt('news of the record', late.news),
    ...prompt('outcomes', late.outcomes),
  ]
}
