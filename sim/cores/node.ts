/**
 * One incarnation of a simulated node: the production node (`src/node/`) on a simulated clock, disk and network, with a
 * witness that observes all it does. It lasts from a start to a crash. The next incarnation inherits only what the disk
 * kept.
 */
import type { NodeId, Offset, TopicId } from '../../src/base/ids.ts'
import { InvariantViolation } from '../../src/base/invariant.ts'
import type { Prng } from '../../src/base/prng.ts'
import { type Chain, commitAsWriter } from '../../src/chain/core.ts'
import type { Acks, NewBatch, ProduceResult } from '../../src/chain/events.ts'
import type { Peer } from '../../src/chain/messages.ts'
import type { PartitionId, Placement } from '../../src/chain/segment.ts'
import type { Command, Outcome } from '../../src/cluster/commands.ts'
import { placeTopic } from '../../src/cluster/control/placement.ts'
import type { ChainOrder } from '../../src/cluster/control/round.ts'
import type { Metadata } from '../../src/cluster/metadata.ts'
import type { RaftStatus } from '../../src/cluster/raft-status.ts'
import type { Clock } from '../../src/io/clock.ts'
import { placeNextSegment } from '../../src/node/next-segment.ts'
import { Node } from '../../src/node/node.ts'
import type { PeerMessage } from '../../src/node/peer-messages.ts'
import type { NodeObserver } from '../../src/node/ports.ts'
import type { DiskRecord } from '../../src/node/testing/disk-image.ts'
import type { Member, Membership } from '../../src/raft/membership.ts'
import type { DiskUser } from './disk.ts'
import type { Host } from './host.ts'
import { SimStorage } from './storage.ts'
import type { ClusterTuning } from './tuning.ts'
import type { Witness } from './witness.ts'

export interface Shown {
  readonly highWatermark: number
  readonly leaderEpoch: number
}

export interface TopicWanted {
  readonly partitions: number
  readonly replicas: number
  readonly minInsync: number
}

/** The simulated environment that one incarnation of a node needs. */
export interface NodeWorld {
  readonly tuning: ClusterTuning
  readonly witness: Witness
  readonly initialMembership: Membership
  readonly nodeIds: readonly NodeId[]
  send(from: Host<SimNode>, to: NodeId, message: PeerMessage): void
  /** Connects the node to the other nodes, or reconnects it, announcing its identity. */
  connect(node: SimNode): void
  /** Called when the node decides to stop itself. */
  stop(node: SimNode, why: string): void
  trace(host: Host<SimNode>, line: () => string): void
}

/** Mean interval between two linearizable reads of the metadata. */
const readMeanMs = 500
const handOverMs = 3000

export class SimNode implements DiskUser {
  isGone = false
  readonly host: Host<SimNode>
  readonly member: Member
  readonly node: Node
  readonly #world: NodeWorld
  readonly #prng: Prng
  readonly #storage: SimStorage
  /** Counts the host's starts. An incarnation can repeat, after a crash before it was synced or on a new disk. */
  readonly #start: number
  /** The start of each connected peer. */
  readonly #connected = new Map<NodeId, number>()
  readonly #shown = new Map<number, Shown>()
  readonly #traffic = new Map<number, { bytesIn: number; bytesOut: number }>()

  constructor(host: Host<SimNode>, world: NodeWorld, prng: Prng) {
    this.host = host
    this.#start = ++host.starts
    this.#world = world
    this.#prng = prng
    const { tuning, witness } = world
    const image = host.disk.written
    const identity = image.identity ?? { nodeId: host.nodeId, diskId: host.newDiskId(), confirmed: 0, attempted: 0 }
    this.member = { nodeId: identity.nodeId, diskId: identity.diskId }
    host.disk.open(this)
    const commitOf = (segment: Parameters<typeof commitAsWriter>[1]) =>
      this.chain === null ? null : commitAsWriter(this.chain, segment)
    this.#storage = new SimStorage(host, this, prng.fork(), tuning.chain.bufferBytesMax / 4, commitOf)
    const ports = {
      clock: this.#clock(),
      random: prng,
      network: { send: (to: NodeId, _: unknown, message: PeerMessage) => world.send(host, to, message) },
      storage: this.#storage,
      trafficOf: ({ index }: PartitionId) => this.#traffic.get(index),
      hooks: {
        onRenamed: () => world.connect(this),
        onHalt: (sentence: string, cause?: unknown) => this.#onHalt(sentence, cause),
      },
      observer: this.#observer(witness),
    }
    this.node = new Node(ports, {
      settings: tuning,
      identity,
      raft: {
        hardState: image.hardState ?? { term: 0 as never, votedFor: null },
        snapshot: image.snapshot,
        entries: image.entries.slice(),
      },
      initialMembership: host.isFounder ? world.initialMembership : [],
      nodeIds: () => world.nodeIds,
      addresses: [],
      rack: tuning.hasRacks === true ? `rack-${host.nodeId}` : '',
      role: tuning.roles?.[host.nodeId - 1],
      wasClean: false,
    })
    this.#storage.onLoaded = segment => this.node.loaded(segment)
  }

  start(): void {
    this.node.start()
    if (this.#world.tuning.isIdle !== true) this.#readLater()
  }

  /** Starts a graceful handover. `onEnd` is called when the handover completes or times out. */
  leave(onEnd: () => void): void {
    this.node.leave(handOverMs, onEnd)
  }

  /** Simulates the end of the process. */
  end(): void {
    this.isGone = true
    this.node.end()
  }

  // ── state

  get peer(): Peer {
    return this.node.peer
  }

  get incarnation(): number {
    return this.node.peer.incarnation
  }

  get metadata(): Metadata {
    return this.node.metadata
  }

  get chain(): Chain | null {
    return this.node.chain
  }

  get raft(): RaftStatus {
    return this.node.raft
  }

  get isLeader(): boolean {
    return this.node.isLeader
  }

  get leader(): NodeId | null {
    return this.node.leader
  }

  get membership(): Membership {
    return this.raft.membership
  }

  get isMembershipCommitted(): boolean {
    const { membershipIndex, commit } = this.raft
    return (membershipIndex ?? 0) <= commit
  }

  get appliedIndex(): number {
    return this.node.applied
  }

  logEnd(partition: PartitionId): Offset | null {
    return this.chain === null ? null : this.node.partitions.logEnd(partition)
  }

  highWatermark(partition: PartitionId): Offset | null {
    return this.chain === null ? null : this.node.partitions.highWatermark(partition)
  }

  /** The counters that the node reports its load from. Simulated records are tiny, so a scenario adds to them. */
  trafficOf(index: number): { bytesIn: number; bytesOut: number } {
    const counters = this.#traffic.get(index) ?? { bytesIn: 0, bytesOut: 0 }
    this.#traffic.set(index, counters)
    return counters
  }

  /** Where a partition's next segment would go if its writer were to change. */
  placementAway(partition: PartitionId): Placement | null {
    return placeNextSegment(this.node, partition, 'rotation', [])
  }

  // ── inputs from the simulation

  receive(from: Peer, message: PeerMessage): void {
    this.node.receive(from, message)
  }

  gainPeer(other: SimNode): void {
    this.#connected.set(other.host.nodeId, other.#start)
    this.node.gainPeer(other.peer)
  }

  /** Reports a lost connection, unless the peer has started again and already reconnected. */
  losePeer(other: SimNode): void {
    const { nodeId } = other.host
    if ((this.#connected.get(nodeId) ?? 0) > other.#start) return
    this.#connected.delete(nodeId)
    this.node.losePeer(nodeId)
  }

  /** Passes a scenario's order to the node as if it came from the controller. */
  feed(order: ChainOrder): void {
    this.node.partitions.order(order)
  }

  transfer(to: NodeId): void {
    this.node.transferLead(to)
  }

  produce(partition: PartitionId, batch: NewBatch, acks: Acks, onResult: (result: ProduceResult) => void): void {
    this.node.partitions.produce(partition, { ...batch, limits: this.#world.tuning.segmentLimits }, acks, onResult)
  }

  onSynced(records: readonly DiskRecord[]): void {
    this.#world.witness.onDurable(this, records)
    this.#storage.onSynced(this.node, records)
  }

  onSyncFailed(): void {
    this.#world.stop(this, 'a sync failed')
  }

  /** `onOutcome` gets null if no outcome arrived in time. */
  propose(command: Command, onOutcome: (outcome: Outcome | null) => void): void {
    const { proposeTimeoutMs } = this.#world.tuning
    this.node.request(command, 4 * proposeTimeoutMs, result => onOutcome(typeof result === 'string' ? null : result))
  }

  /** Proposes the topic that the clients use. The simulation calls this on the Raft leader. */
  createTopic(topicId: TopicId, { partitions, replicas, minInsync }: TopicWanted): void {
    const replication = { replicas, minInsync, flush: 'sync', uncleanSeal: false } as const
    const view = { metadata: this.metadata, isLive: (nodeId: NodeId) => this.node.isLive(nodeId) }
    const placements = placeTopic(view, { topicId, partitions, replication })
    if (placements.length < partitions) return
    const configs = this.#world.tuning.rotates ? [{ name: 'tidelog.segment.writer', value: 'rotate' }] : []
    const topic = { topicId, name: 'orders', partitions, configs, nowMs: 0, replication, placements }
    this.propose({ do: 'createTopic', ...topic }, () => {})
  }

  /**
   * Keeps the high watermark and leader epoch that clients see here from decreasing. A node that reads through other
   * nodes may ask a different one each time.
   */
  show(partition: number, now: Shown): Shown {
    const before = this.#shown.get(partition)
    const shown: Shown = {
      highWatermark: Math.max(now.highWatermark, before?.highWatermark ?? 0),
      leaderEpoch: Math.max(now.leaderEpoch, before?.leaderEpoch ?? 0),
    }
    this.#shown.set(partition, shown)
    return shown
  }

  // ── ports

  /** The node's clock. Timers that expire while the process is stalled fire once each when it resumes. */
  #clock(): Clock {
    const { clock, timeline } = this.host
    return {
      nowMs: () => clock.wallMs,
      monotonicMs: () => clock.monotonicMs,
      setTimer: (delayMs, task) => {
        let isWanted = true
        const run = () => {
          if (isWanted) task()
        }
        const lateMs = delayMs * (0.9 + 0.2 * this.#prng.float())
        timeline.after(lateMs, this, () => this.host.whenAwake(this, run))
        return {
          cancel: () => {
            isWanted = false
          },
        }
      },
    }
  }

  #observer(witness: Witness): NodeObserver {
    const { host } = this
    return {
      onRaftSend: message => witness.onRaftSend(this, message),
      onRole: (role, term) => {
        witness.onRole(this, role, term as never)
        this.#world.trace(host, () => `${role} in term ${term}`)
      },
      onEntry: entry => witness.onEntry(this, entry),
      onRestore: () => witness.onRestore(this),
      onChainStart: restored => witness.onChainStart(this, restored),
      onChainStep: (event, effects) => witness.onChainStep(this, event, effects),
      onLeaseOver: lease => witness.onLeaseOver(this, lease, this.#world.tuning),
      trace: line => this.#world.trace(host, line),
    }
  }

  #onHalt(sentence: string, cause: unknown): void {
    const { witness } = this.#world
    if (cause === undefined) witness.report('halt', `node ${this.host.nodeId}: ${sentence}`)
    else if (cause instanceof InvariantViolation) witness.reportBroken(cause)
    else witness.report('node failed', cause instanceof Error ? (cause.stack ?? sentence) : sentence)
    this.#world.stop(this, sentence)
  }

  /**
   * Schedules periodic linearizable reads. Each must see everything that was committed on any node before the read
   * began.
   */
  #readLater(): void {
    this.host.timeline.after(-Math.log(1 - this.#prng.float()) * readMeanMs, this, () => {
      const { witness } = this.#world
      const committed = witness.referenceIndex
      this.host.whenAwake(this, () => {
        this.node.whenCurrent(readMeanMs, isCurrent => {
          if (isCurrent) witness.onReadReady(this, committed, this.appliedIndex)
        })
      })
      this.#readLater()
    })
  }
}
