/**
 * The engine's contribution to cluster health. It counts replicas, reports problems with nodes, logs notes and lost
 * records, and proposes the operator's repair commands. `cluster-view.ts` builds the report.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { NodeId } from '../../base/ids.ts'
import { isSeated, votersInTheWay } from '../../cluster/control/voters.ts'
import { stayingStorageCount } from '../../cluster/eligibility.ts'
import type { SharedConfig } from '../../config/shared-configs.ts'
import type { Clock } from '../../io/clock.ts'
import { type FailureSources, ServiceLifetime } from '../../io/lifetime.ts'
import { runSteps } from '../../io/steps.ts'
import type { Node } from '../../node/node.ts'
import {
  type ClusterNote,
  type ClusterProblem,
  type Findings,
  metadataBehind,
  type NodeProblem,
  servicesFailing,
  storeStopped,
} from '../../wire/internal/cluster-findings.ts'
import type { BrokerEvent, ClusterEvent } from '../api/events.ts'
import type { CorruptionReport } from '../api/services.ts'
import type { Health, RemoteReplicas, Storage, Topic } from '../api/storage.ts'
import { ReplicationStatusCache } from '../partition/redundancy-cache.ts'
import { skewTexts } from './clock-skew.ts'
import { viewCluster } from './cluster-view.ts'
import { type ReplicasByNode, reportOf } from './corruption-report.ts'
import { NodeDepartures } from './departures.ts'
import { differingConfigNotes } from './differing-configs.ts'
import { type Disks, diskProblems } from './disk-problems.ts'
import { ineffectiveDenyNotes, prefixedUserNotes } from './ineffective-denies.ts'
import { loggedTopics } from './logged-topics.ts'
import { sizeNotes } from './metadata-size.ts'
import { askDownNodes, askNodeHealth } from './node-health.ts'
import { sharingFindings } from './shared-listeners.ts'
import { slownessNotes } from './slow-nodes.ts'
import { storeUnavailable, storeUnreachable, takeoverFindings } from './stored-topics.ts'
import { sharedMachineNotes } from './survival.ts'

export interface ClusterHealthDeps {
  readonly clock: Clock
  readonly node: () => Node
  readonly storage: Pick<
    Storage,
    'nodes' | 'quorum' | 'health' | 'topics' | 'topicByName' | 'onChange' | 'integrity' | 'tiering' | 'recovery'
  >
  readonly others: () => RemoteReplicas | null
  readonly schemasBytesMax: number
  readonly sharedConfigs: readonly SharedConfig[]
  readonly takesCertificates: boolean
  readonly superUsers: ReadonlySet<string>
  readonly disks: Disks
  readonly waitsForStore: () => boolean
  readonly onEvent: (event: BrokerEvent) => void
}

/** Cluster changes are collected for this long before all partitions are scanned for health warnings to log. */
const logDelayMs = 3000
/** The maximum number of lost offset ranges that are logged at a time. */
const loggedMax = 1000
/** Slowness comes and goes, so the same note is logged again only after this long. */
const logAgainMs = 600_000

export class ClusterHealth implements Health {
  readonly census: ReplicationStatusCache
  readonly departures: NodeDepartures
  readonly failureSources: FailureSources = new Set()
  readonly #lifetime: ServiceLifetime
  readonly #deps: ClusterHealthDeps
  readonly #sources: (() => readonly NodeProblem[])[] = []
  readonly #noteSources: (() => readonly ClusterNote[])[] = []
  readonly #expected = new Map<string, number>()
  /** The health warnings and problems that still apply and have already been logged. */
  #logged: ReadonlySet<string> = new Set()
  readonly #slownessLoggedMs = new BoundedMap<string, number>(loggedMax)
  #wasSharing = false

  constructor(deps: ClusterHealthDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.departures = new NodeDepartures(deps.clock, deps.node, () => deps.storage.topics())
    this.census = new ReplicationStatusCache(deps.clock, deps.node)
  }

  start(): void {
    this.#lifetime.onEnd(this.#deps.storage.onChange(() => this.#logSoon()))
    this.#logSoon()
  }

  stop(): void {
    this.#lifetime.end()
  }

  /** Call when a node has registered or gone down, which may change which nodes share an address. */
  nodesChanged(): void {
    const isSharing = sharingFindings(this.#deps.node().metadata.nodes).notes.length > 0
    if (isSharing || this.#wasSharing) this.#logSoon()
  }

  logSlowness(): void {
    const { clock, node, onEvent } = this.#deps
    for (const note of slownessNotes(node().conditions, node().metadata)) {
      const loggedMs = this.#slownessLoggedMs.get(note.message) ?? Number.NEGATIVE_INFINITY
      if (clock.monotonicMs() - loggedMs < logAgainMs) continue
      this.#slownessLoggedMs.set(note.message, clock.monotonicMs())
      onEvent({ event: 'note', ...note })
    }
  }

  expectReplicas(topicName: string, replicas: number): void {
    this.#expected.set(topicName, replicas)
  }

  replicasDue({ name, replicationFactor }: Pick<Topic, 'name' | 'replicationFactor'>): number {
    const expected = this.#deps.storage.topicByName(name)?.internal === false ? undefined : this.#expected.get(name)
    const due = expected === undefined ? 0 : Math.min(expected, stayingStorageCount(this.#deps.storage.nodes()))
    return due > replicationFactor ? due : 0
  }

  findings(): Findings {
    const node = this.#deps.node()
    const skew = node.ports.clusterClock?.skew
    const notes = (skew === undefined ? [] : skewTexts(skew)).map(message => ({ code: 'CLOCK_SKEW', message }) as const)
    const stopped = this.#deps.storage.tiering?.problem ?? null
    const ofStore = stopped === null ? [] : [storeStopped(node.peer.nodeId as NodeId, stopped)]
    const warning = this.#deps.storage.tiering?.warning ?? null
    const failing =
      warning === null ? [] : [{ code: 'STORE_FAILING', message: `node ${node.peer.nodeId}: ${warning}` } as const]
    const { problems: ofTakeovers, waitingForVolume } = takeoverFindings(node.metadata)
    const sharing = sharingFindings(node.metadata.nodes)
    return {
      waitingForVolume,
      problems: [
        ...memberProblems(node),
        ...ofStore,
        ...(this.waitsForStore ? [storeUnavailable(node.peer.nodeId)] : []),
        ...storeUnreachable(node),
        ...servicesFailing(node.peer.nodeId, this.serviceFailures),
        ...ofTakeovers,
        ...this.ownProblems(),
        ...sharing.problems,
      ],
      notes: [
        ...notes,
        ...slownessNotes(node.conditions, node.metadata),
        ...sharedMachineNotes(node),
        ...failing,
        ...sizeNotes(node.metadata, this.#deps.schemasBytesMax),
        ...sharing.notes,
        ...this.ownNotes(),
      ],
    }
  }

  addProblems(source: () => readonly NodeProblem[]): void {
    this.#sources.push(source)
  }

  ownProblems(): readonly NodeProblem[] {
    const { disks, node, storage } = this.#deps
    const ofDisks = diskProblems(disks, node(), () => storage.topics())
    const missing = storage.tiering?.missingObjects() ?? []
    return [...missing, ...ofDisks, ...this.#sources.flatMap(source => source())]
  }

  get hungDisks(): Disks['hungDisks'] {
    return this.#deps.disks.hungDisks
  }

  addNotes(source: () => readonly ClusterNote[]): void {
    this.#noteSources.push(source)
  }

  ownNotes(): readonly ClusterNote[] {
    return this.#noteSources.flatMap(source => source())
  }

  ownCorruption(): CorruptionReport {
    return this.#corruptionWith(new Map())
  }

  get waitsForStore(): boolean {
    return this.#deps.waitsForStore()
  }

  get serviceFailures(): readonly string[] {
    return [...new Set([...this.failureSources].flatMap(source => source.failures ?? []))]
  }

  get sharedConfigs(): readonly SharedConfig[] {
    return this.#deps.sharedConfigs
  }

  get isRestoring(): boolean {
    return this.#deps.node().awaitsNewGeneration
  }

  async askNodes(): ReturnType<Health['askNodes']> {
    await this.countReplicas()
    const ask = this.#deps.others()?.ask
    const ofDown = ask === undefined ? [] : askDownNodes(this.#deps.node(), ask)
    const responses = ask === undefined ? [] : [...(await askNodeHealth(this.#deps.node(), ask))]
    const replicas = new Map(responses.map(([nodeId, health]) => [nodeId, health?.corruptReplicas ?? null]))
    const storeProblems = responses.flatMap(([nodeId, health]) =>
      health?.storeProblem == null ? [] : [storeStopped(nodeId, health.storeProblem)],
    )
    const waiting = responses.flatMap(([nodeId, health]) => (health?.waitsForStore ? [storeUnavailable(nodeId)] : []))
    const restoring = responses.flatMap(([nodeId, health]): ClusterProblem[] =>
      health?.isRestoring === true
        ? [{ code: 'CATCHING_UP', message: `node ${nodeId} is still checking the replicas in its backup` }]
        : [],
    )
    const failing = responses.flatMap(([nodeId, health]) => servicesFailing(nodeId, health?.serviceFailures ?? []))
    const others = responses.flatMap(([, health]) => (health?.problems ?? []) as readonly NodeProblem[])
    const nodeProblems = [...others, ...(await ofDown), ...storeProblems, ...waiting, ...restoring, ...failing]
    const { peer, metadata } = this.#deps.node()
    const configs = [
      [peer.nodeId as NodeId, this.sharedConfigs] as const,
      ...responses.flatMap(([nodeId, health]) => (health === null ? [] : [[nodeId, health.sharedConfigs] as const])),
    ]
    const firstSet = (wanted: string) =>
      configs.flatMap(([, all]) => all).find(({ name, value }) => name === wanted && value !== '')?.value ?? ''
    const readsGroups = firstSet('tidelog.groups.claim') !== ''
    const userPrefix = firstSet('tidelog.token.user.prefix')
    const nodeNotes = [
      ...responses.flatMap(([, health]) => (health?.notes ?? []) as readonly ClusterNote[]),
      ...differingConfigNotes(configs, metadata.security.users.size > 0),
      ...ineffectiveDenyNotes(metadata.security, { readsGroups, userPrefix }, this.#deps),
      ...prefixedUserNotes(metadata.security, userPrefix),
    ]
    return { corruption: this.#corruptionWith(replicas), nodeProblems, nodeNotes }
  }

  /** The other nodes that have been told to stop. */
  async stoppingNodes(): Promise<NodeId[]> {
    const node = this.#deps.node()
    const ask = this.#deps.others()?.ask
    const responses = ask && (await askNodeHealth(node, ask))
    const waits = (nodeId: NodeId) => responses?.get(nodeId)?.notes.some(({ code }) => code === 'NODE_STOPPING')
    return node.others.filter(nodeId => node.isLeaving(nodeId) || waits(nodeId))
  }

  #corruptionWith(ofOthers: ReplicasByNode): CorruptionReport {
    const node = this.#deps.node()
    const own = this.#deps.storage.integrity.corruptReplicas()
    return reportOf(node, new Map(ofOthers).set(node.peer.nodeId, own))
  }

  #logSoon(): void {
    if (this.#deps.node().others.length > 0) this.#lifetime.schedule(logDelayMs, () => void this.#check())
  }

  /**
   * Counts replicas in small steps and caches the counts in `census`. The health report must be built without yielding
   * to the event loop, so call this shortly before to leave it little to count.
   */
  async countReplicas(): Promise<void> {
    await this.#loggedTopics()
  }

  #loggedTopics(): Promise<ReadonlySet<Topic['id']>> {
    const { storage, clock, node } = this.#deps
    const segmentsOf = ({ id }: Topic, index: number) =>
      node().metadata.partition({ topicId: id, index })?.chain.length ?? -1
    return runSteps(clock, loggedTopics(storage.topics(), segmentsOf))
  }

  async #check(): Promise<void> {
    const { storage } = this.#deps
    const ids = await this.#loggedTopics()
    if (!this.#lifetime.isOver) this.#log(storage.topics().filter(({ id }) => ids.has(id)))
  }

  #log(topics: readonly Topic[]): void {
    const { storage, onEvent } = this.#deps
    const { problems, notes, lost } = viewCluster(storage, topics, loggedMax)
    if (problems.some(({ code }) => code === 'METADATA_BEHIND')) {
      this.#logSoon()
      return
    }
    const lasting = notes.filter(
      ({ code }) => code === 'ONE_REPLICA' || code === 'MIN_INSYNC_ONE' || code === 'ONE_ADDRESS',
    )
    this.#wasSharing = notes.some(({ code }) => code === 'ONE_ADDRESS')
    const conflicts = problems.filter(({ code }) => code === 'ADDRESS_CONFLICT')
    const events: BrokerEvent[] = [
      ...lasting.map(note => ({ event: 'note', ...note }) as const),
      ...conflicts.map(problem => ({ event: 'problem', ...problem }) as const),
      ...lost.map(({ base: start, ...range }) => ({ event: 'records lost', start, ...range }) as const),
    ]
    const now = new Map(events.map(event => [JSON.stringify(event), event]))
    for (const [key, event] of now) if (!this.#logged.has(key)) onEvent(event)
    this.#logged = new Set(now.keys())
  }
}

type Member = Pick<Node, 'peer' | 'metadata' | 'others' | 'isLive' | 'connectedPeers' | 'raft'>

/**
 * A node that had joined before the cluster was restored from older backups still follows its newer metadata. After a
 * restart its registration is refused, with advice for the operator.
 */
const restoredHint = ' (if it had joined, and this cluster was restored from older backups, restart it)'

function memberProblems(node: Member): ClusterProblem[] {
  const { peer: self, metadata, others } = node
  if (others.length === 0) return []
  // A node is registered by the controller's response before its own metadata log has the registration. Until the log
  // has it, the node's metadata is outdated or empty.
  const own = metadata.nodes.get(self.nodeId)
  if (own?.incarnation !== self.incarnation || own.diskId !== self.diskId) return [metadataBehind(self.nodeId)]
  const { membership } = node.raft
  const reached = new Map([self, ...node.connectedPeers].map(({ nodeId, diskId }) => [nodeId, diskId]))
  const problems: ClusterProblem[] = []
  for (const nodeId of [self.nodeId, ...others].sort((a, b) => a - b)) {
    const known = metadata.nodes.get(nodeId)
    const say = (code: ClusterProblem['code'], what: string) =>
      problems.push({ code, message: `node ${nodeId} ${what}` })
    if (known === undefined)
      say('NODE_DOWN', `has not joined the cluster yet${reached.has(nodeId) ? restoredHint : ''}`)
    if (known?.isUp !== true) continue
    // Check the connection too: a node counts as up until its lease expires, and a new controller grants every node a
    // lease. The node's disk may be gone by then.
    const isReached = node.isLive(nodeId) && reached.get(nodeId) === known.diskId
    if (!isReached) say('NODE_UNREACHABLE', `has no connection to node ${self.nodeId}`)
    if (!isSeated(metadata, membership, nodeId)) {
      say('NOT_VOTING', 'does not vote yet: the loss of another node could leave no majority')
    }
  }
  // A node that is up with a new disk was already reported above.
  for (const nodeId of votersInTheWay(metadata, membership).filter(id => metadata.nodes.get(id)?.isUp !== true)) {
    problems.push({ code: 'NOT_VOTING', message: `node ${nodeId} is gone, and still counts as a voter` })
  }
  return problems
}

/** Converts cluster changes into events for the broker log: a new controller, or a node that went down or came back. */
export class ClusterEventReporter {
  readonly #onEvent: (event: ClusterEvent) => void
  #controller: NodeId | null = null
  /** Null until this node is registered, because the changes that it replays before that are old. */
  #nodes: Map<NodeId, { readonly isUp: boolean; readonly incarnation: number }> | null = null

  constructor(onEvent: (event: ClusterEvent) => void) {
    this.#onEvent = onEvent
  }

  /** Call when the metadata or the controller may have changed. */
  update({ isRegistered, others, leader, metadata, peer }: Node): void {
    if (!isRegistered || (this.#nodes === null && others.length === 0)) return
    if (leader !== this.#controller) {
      this.#controller = leader
      this.#onEvent({ event: 'controller', node: leader })
    }
    const isFirst = this.#nodes === null
    this.#nodes ??= new Map()
    for (const [node, { isUp, incarnation }] of metadata.nodes) {
      const before = this.#nodes.get(node)
      if (before?.isUp === isUp && before.incarnation === incarnation) continue
      this.#nodes.set(node, { isUp, incarnation })
      if (isFirst && (isUp || node === peer.nodeId)) continue
      this.#onEvent({ event: 'node', node, state: !isUp ? 'down' : before === undefined ? 'joined' : 'back' })
    }
  }
}
