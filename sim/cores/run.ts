/**
 * One run of a simulated cluster. First it applies faults and load (safety). Then it heals all faults, and the cluster
 * must recover within a time limit (liveness: L1 to L4). Finally it reads everything from every node and compares that
 * with the responses the clients received.
 */
import { Prng } from '../../src/base/prng.ts'
import { isReleased } from '../../src/chain/segment.ts'
import { type Clients, startClients } from './clients.ts'
import { Cluster } from './cluster.ts'
import type { Conditions } from './conditions.ts'
import { drawConditions } from './draw.ts'
import { History, type HistoryEvent } from './history.ts'
import { Nemesis } from './nemesis.ts'
import { Oracle } from './oracle.ts'
import type { Anomaly } from './witness.ts'

export interface ClusterScenario {
  readonly name: string
  /** What the scenario demonstrates, in one sentence. */
  readonly title: string
  readonly conditions?: (drawn: Conditions, prng: Prng) => Conditions
  /** The scenario's script. The default is `troubledMs` of random faults. */
  readonly run?: (run: ClusterRun) => void
}

export interface ClusterReport {
  readonly seed: number
  readonly scenario: string
  readonly anomalies: readonly Anomaly[]
  readonly hash: string
  readonly events: number
  readonly virtualMs: number
  readonly counts: Map<string, number>
  /** A dump of the cluster's state, if the run failed. */
  readonly state?: string
}

/** Time limit, after all faults have ended, for the cluster to be fully replicated and writable again. */
const healedLimitMs = 30_000
const restMs = 3000
const quietLimitMs = 60_000
const readLimitMs = 60_000

export class ClusterRun {
  readonly cluster: Cluster
  readonly history: History
  readonly oracle: Oracle
  readonly clients: Clients
  readonly nemesis: Nemesis
  readonly conditions: Conditions
  readonly prng: Prng
  /** The named points of the scenario that the run reached, and how often. */
  readonly reached = new Map<string, number>()
  /** Partitions that lost too many disks. They may stay unavailable, but must not return wrong data. */
  readonly given = new Set<number>()
  #told = 0

  constructor(seed: number, scenario: ClusterScenario, onTrace?: (line: string) => void) {
    this.prng = new Prng(seed)
    const drawn = drawConditions(this.prng.fork())
    const conditions = scenario.conditions?.(drawn, this.prng.fork()) ?? drawn
    this.conditions = conditions
    this.cluster = new Cluster({
      seed: this.prng.uint32(),
      tuning: conditions.tuning,
      network: conditions.network,
      disk: conditions.disk,
      ...(onTrace === undefined ? {} : { onTrace }),
    })
    this.nemesis = new Nemesis(this.cluster, conditions.troubles)
    this.cluster.start()
    const { replicas } = conditions.tuning
    this.oracle = new Oracle({ replicasMin: replicas, tellsWriterLosses: true })
    this.history = new History(event => this.#hear(event))
    this.cluster.onStart = node => this.history.note({ type: 'restarted', atMs: this.cluster.nowMs, node })
    this.cluster.witness.onDropped = ({ index: partition, from, to, leaderEpoch: belowLeaderEpoch }) => {
      const atMs = this.cluster.nowMs
      this.history.note({ type: 'destroyed', atMs, partition, from, to, belowLeaderEpoch, what: 'writer only' })
    }
    this.clients = startClients(this.cluster.gateway, this.history, conditions.clients)
  }

  #hear(event: HistoryEvent): void {
    this.oracle.take(event)
    this.#tell()
  }

  /** Passes the oracle's new anomalies to the witness, which collects the failures of the run. */
  #tell(): void {
    const { anomalies } = this.oracle
    for (; this.#told < anomalies.length; this.#told++) {
      const { kind, text } = anomalies[this.#told] as Anomaly
      this.cluster.witness.report(kind, text)
    }
  }

  /** Injects random faults for `troubledMs`. */
  trouble(): void {
    this.nemesis.start()
    this.cluster.run(this.conditions.troubledMs)
  }

  reach(point: string): void {
    this.reached.set(point, (this.reached.get(point) ?? 0) + 1)
    this.cluster.note(`reached: ${point}`)
  }

  /** Excuses the loss of offsets [from, to), after more replicas were destroyed than the partition tolerates. */
  giveUp(partition: number, from: number, to: number): void {
    this.given.add(partition)
    // A lost segment that is unsealed cannot be sealed, so the log ends there. A lost sealed segment leaves a hole.
    const belowLeaderEpoch = to === Number.POSITIVE_INFINITY ? Number.MAX_SAFE_INTEGER : Number.POSITIVE_INFINITY
    const loss = { partition, from, to, belowLeaderEpoch, what: 'everything' } as const
    this.history.note({ type: 'destroyed', atMs: this.cluster.nowMs, ...loss })
  }

  /** Heals all faults, and then checks the cluster's guarantees. */
  finish(): void {
    const { cluster } = this
    this.nemesis.heal()
    if (cluster.isBroken) return
    const healedAtMs = cluster.nowMs
    const isWritable = (index: number) => this.clients.lastAcknowledgedAtMs(index) > healedAtMs
    this.#expect(
      'L2 writable again',
      () => this.#kept().every(isWritable),
      () =>
        this.#kept()
          .filter(index => !isWritable(index))
          .map(index => describe(cluster, index))
          .join('; '),
    )
    this.clients.stop()
    if (!cluster.until(() => this.clients.isQuiet, quietLimitMs)) {
      cluster.witness.report('no answer', `requests wait for ever`)
    }
    // Requests that their clients abandoned may still be executed. The log must have stopped changing before it is
    // read.
    cluster.run(restMs)
    this.#expect(
      'L3 healed',
      () => unhealed(cluster, this.given).length === 0,
      () => unhealed(cluster, this.given).join('; '),
    )
    this.#expect(
      'L3 healed',
      () => astray(cluster, this.given).length === 0,
      () => firstFew(astray(cluster, this.given)),
    )
    this.#expect(
      'L4 progress',
      () => uncommitted(cluster, this.given).length === 0,
      () => firstFew(uncommitted(cluster, this.given)),
    )
    this.#expect(
      'no answer',
      () => cluster.unanswered === 0,
      () => `${cluster.unanswered} produces wait for ever`,
    )
    this.#expect(
      'agreement',
      () => disagreement(cluster) === null,
      () => disagreement(cluster) ?? '',
    )
    this.#readEverything()
  }

  /** The partitions that must become available again. */
  #kept(): number[] {
    return this.cluster.partitions.map(({ index }) => index).filter(index => !this.given.has(index))
  }

  #expect(kind: string, isTrue: () => boolean, why: () => string): void {
    const { cluster } = this
    // Polls only every 100 ms, because the conditions scan the whole cluster.
    for (let waitedMs = 0; waitedMs < healedLimitMs; waitedMs += 100) {
      if (cluster.isBroken || isTrue()) return
      cluster.run(100)
    }
    if (!cluster.isBroken && !isTrue()) cluster.witness.report(kind, `not within ${healedLimitMs} ms: ${why()}`)
  }

  #readEverything(): void {
    const { cluster, clients } = this
    if (cluster.isBroken) return
    let isDone = false
    clients.readEverything(() => {
      isDone = true
    })
    if (!cluster.until(() => isDone, readLimitMs)) {
      cluster.witness.report('unreadable', `the last reads do not end`)
    }
    if (cluster.isBroken) return
    this.oracle.finish()
    this.#tell()
  }
}

export function runCluster(options: {
  readonly seed: number
  readonly scenario: ClusterScenario
  readonly onTrace?: (line: string) => void
}): ClusterReport {
  const { seed, scenario, onTrace } = options
  const run = new ClusterRun(seed, scenario, onTrace)
  const { cluster } = run
  if (!cluster.isBroken) {
    if (scenario.run === undefined) run.trouble()
    else scenario.run(run)
  }
  run.finish()
  return {
    seed,
    scenario: scenario.name,
    anomalies: cluster.witness.anomalies,
    hash: cluster.timeline.hash,
    events: cluster.timeline.events,
    virtualMs: cluster.nowMs,
    counts: countsOf(run),
    ...(cluster.isBroken ? { state: cluster.state } : {}),
  }
}

function countsOf({ cluster, nemesis, clients, reached }: ClusterRun): Map<string, number> {
  return new Map<string, number>([
    ...Object.entries(cluster.witness.reached),
    ...Object.entries(cluster.counts),
    ...Object.entries(cluster.network.counts).map(([name, count]) => [`messages ${name}`, count] as const),
    ...[...nemesis.happened].map(([trouble, count]) => [`trouble: ${trouble}`, count] as const),
    ...[...reached].map(([point, count]) => [`reached: ${point}`, count] as const),
    ...Object.entries(clients.tallies).map(([name, count]) => [`clients: ${name}`, count] as const),
  ])
}

function describe(cluster: Cluster, index: number): string {
  const { id, state, base, writer, replicas } = cluster.openSegment(index)
  return `partition ${index}: segment ${id} ${state} from ${base}, writer ${writer}, replicas ${replicas.map(r => r.nodeId)}`
}

/**
 * Describes each unfinished reassignment. A reassigned partition must be on exactly the assigned nodes, with the first
 * of them as its writer.
 */
function astray(cluster: Cluster, given: ReadonlySet<number>): string[] {
  return cluster.partitions.flatMap(({ index }) => {
    const record = cluster.record(index)
    if (record === null || given.has(index) || record.assignment.length === 0) return []
    const { assignment, movedFrom, chain } = record
    const meant = `partition ${index} is to be on ${assignment}`
    if (movedFrom.length > 0) return [`${meant}, and still moves there from ${movedFrom}`]
    const elsewhere = chain.filter(
      segment =>
        segment.state !== 'deleting' &&
        !isReleased(segment) &&
        (segment.replicas.length !== assignment.length ||
          !segment.replicas.every(({ nodeId }) => assignment.includes(nodeId))),
    )
    if (elsewhere.length > 0)
      return elsewhere.map(({ id, replicas }) => `${meant}: ${id} is on ${replicas.map(r => r.nodeId)}`)
    const { writer } = cluster.openSegment(index)
    const { rotates, roles } = cluster.tuning
    const isFree = rotates || roles?.[(assignment[0] as number) - 1] === 'storage'
    return isFree || writer === assignment[0] ? [] : [`${meant}: node ${writer} writes`]
  })
}

/** Describes each segment that is under-replicated, or is still being sealed, deleted or released. */
function unhealed(cluster: Cluster, given: ReadonlySet<number>): string[] {
  const { replicas } = cluster.tuning
  return cluster.partitions.flatMap(({ index }) =>
    (cluster.record(index)?.chain ?? []).flatMap(segment => {
      if (given.has(index)) return []
      if (segment.state === 'sealing') return [describe(cluster, index)]
      if (segment.state === 'deleting') return [`partition ${index}: segment ${segment.id} is still to be deleted`]
      if (segment.end === null) {
        return segment.replicas.length < replicas ? [`${describe(cluster, index)}: too few replicas`] : []
      }
      if (isReleased(segment)) {
        const kept = cluster.live.filter(({ chain }) => chain?.segments.has(segment.id) === true)
        const who = kept.map(({ host }) => host.nodeId)
        return who.length > 0 ? [`partition ${index}: segment ${segment.id} was released, and is still on ${who}`] : []
      }
      const whole = (segment.complete ?? []).filter(
        id => cluster.diskIdOf(id) === segment.replicas.find(replica => replica.nodeId === id)?.diskId,
      )
      return whole.length < replicas ? [`partition ${index}: segment ${segment.id} is whole on ${whole} only`] : []
    }),
  )
}

/** Describes each partition whose writer has uncommitted records, or has a replica whose high watermark lags. */
function uncommitted(cluster: Cluster, given: ReadonlySet<number>): string[] {
  return cluster.partitions.flatMap(partition => {
    if (given.has(partition.index)) return []
    const open = cluster.openSegment(partition.index)
    const end = cluster.host(open.writer).node?.logEnd(partition) ?? -1
    const lagging = open.replicas.filter(({ nodeId }) => cluster.host(nodeId).node?.highWatermark(partition) !== end)
    const who = lagging.map(({ nodeId }) => nodeId)
    return lagging.length === 0 ? [] : [`partition ${partition.index} ends at ${end}, and nodes ${who} do not show it`]
  })
}

/** Describes the first node whose applied metadata differs from the reference. Returns null if all nodes agree. */
function disagreement(cluster: Cluster): string | null {
  const { reference, referenceIndex } = cluster.witness
  for (const node of cluster.live) {
    if (node.appliedIndex !== referenceIndex)
      return `node ${node.host.nodeId} has applied ${node.appliedIndex} of ${referenceIndex}`
    if (node.metadata.checksum() !== reference.checksum()) return `node ${node.host.nodeId} has other metadata`
  }
  return null
}

const firstFew = (sentences: readonly string[]): string =>
  sentences.length > 3 ? `${sentences.slice(0, 3).join('; ')}; and ${sentences.length - 3} more` : sentences.join('; ')
