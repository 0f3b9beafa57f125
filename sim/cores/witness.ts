/**
 * Observes a simulated cluster and checks invariants I1 to I14 of docs/internals/protocol.md after every step. (The
 * oracle checks what only clients can see.) The witness inspects what nodes write, send and apply, and what their disks
 * hold. It computes its own verdicts and trusts no node's state.
 */
import type { LogIndex, NodeId, Offset, SegmentId, Term, TopicId } from '../../src/base/ids.ts'
import type { InvariantViolation } from '../../src/base/invariant.ts'
import type { Chain } from '../../src/chain/core.ts'
import type { ChainEffect, ChainEvent, ChainRecord, RestoredSegment } from '../../src/chain/events.ts'
import type { Batch } from '../../src/chain/messages.ts'
import {
  isUploaded,
  type Partition,
  type PartitionId,
  type PartitionKey,
  partitionKey,
  type Segment,
} from '../../src/chain/segment.ts'
import { completeReplicas } from '../../src/cluster/chain-changes.ts'
import { decodeCommand, type ReadCommand } from '../../src/cluster/commands.ts'
import { Metadata } from '../../src/cluster/metadata.ts'
import type { DiskRecord } from '../../src/node/testing/disk-image.ts'
import type { Role } from '../../src/raft/events.ts'
import type { Member, Membership } from '../../src/raft/membership.ts'
import type { Message } from '../../src/raft/messages.ts'
import { entryTypes, type RaftEntry } from '../../src/raft/storage.ts'
import type { Host } from './host.ts'
import { isDurableOnMajority, undurableChainClaim, undurableRaftClaim } from './promises.ts'
import type { ClusterTuning } from './tuning.ts'

export interface Anomaly {
  readonly kind: string
  readonly text: string
  readonly atMs: number
}

/** Coverage counters: how often a run reached each important event. */
export interface Reached {
  elections: number
  recoveries: number
  rolls: number
  writerChanges: number
  repairs: number
  snapshotsInstalled: number
  fences: number
  tailCopies: number
  /** How often the chain core had to wait for data to be loaded from disk. */
  loads: number
  replacedInPlace: number
  /** Segments that their only replica continued to write after a restart. */
  resumed: number
  currentReads: number
}

/** What the witness has seen of one segment, across all nodes. */
interface SegmentFacts {
  readonly partition: PartitionKey
  /**
   * The checksum of the batch at each base offset. A given segment and offset must never have two different contents.
   */
  readonly contents: Map<number, number>
  /**
   * The node and incarnation that appended as the writer, by write epoch. A segment gets a new write epoch only when
   * its only replica restarts.
   */
  readonly writers: Map<number, string>
  sealed: Segment | null
}

/** What the witness reads of a running node. */
interface ObservedNode {
  readonly host: Host
  readonly member: Member
  readonly incarnation: number
  readonly chain: Chain | null
  readonly isLeader: boolean
  readonly membership: Membership
  readonly appliedIndex: number
}

export class Witness {
  readonly anomalies: Anomaly[] = []
  readonly reached: Reached = {
    elections: 0,
    recoveries: 0,
    rolls: 0,
    writerChanges: 0,
    repairs: 0,
    snapshotsInstalled: 0,
    fences: 0,
    tailCopies: 0,
    loads: 0,
    replacedInPlace: 0,
    resumed: 0,
    currentReads: 0,
  }
  /** Called with a range of records that may be lost, because only their writer had acknowledged them. */
  onDropped: (dropped: { index: number; from: Offset; to: Offset; leaderEpoch: number }) => void = () => {}
  /** The reference metadata: the result of applying every committed command of the log. */
  reference = new Metadata()
  referenceIndex = 0
  readonly #hosts: readonly Host<ObservedNode>[]
  readonly #nowMs: () => number
  readonly #trace: (line: () => string) => void
  readonly #entries = new Map<LogIndex, { readonly term: Term; readonly data: Buffer }>()
  readonly #leaders = new Map<Term, string>()
  readonly #segments = new Map<SegmentId, SegmentFacts>()
  /** The highest fence epoch that has been durable, by disk and segment. */
  readonly #fences = new Map<string, number>()
  /** By partition: the end of what was acknowledged to a producer with acks=all. */
  readonly #acked = new Map<PartitionKey, Offset>()
  readonly #shown = new Map<PartitionKey, Offset>()
  /**
   * By partition: the highest end offset that any disk ever had. Offsets beyond a seal were acknowledged by the writer
   * alone, if at all.
   */
  readonly #written = new Map<PartitionKey, Offset>()
  readonly #versions = new Map<PartitionKey, number>()
  readonly #requests = new Set<TopicId>()

  constructor(hosts: readonly Host<ObservedNode>[], nowMs: () => number, trace: (line: () => string) => void) {
    this.#hosts = hosts
    this.#nowMs = nowMs
    this.#trace = trace
  }

  report(kind: string, text: string): void {
    this.anomalies.push({ kind, text, atMs: this.#nowMs() })
    this.#trace(() => `BROKEN ${kind}: ${text}`)
  }

  reportBroken(invariant: InvariantViolation): void {
    const where = invariant.stack?.split('\n')[2]?.trim() ?? ''
    this.report('broken invariant', `${invariant.message} (${where.replace(/file:.*\/(?=src\/|sim\/)/, '')})`)
  }

  // ── Raft

  onRole(node: ObservedNode, role: Role, term: Term): void {
    if (role !== 'leader') return
    this.reached.elections += 1
    const who = bootOf(node)
    const other = this.#leaders.get(term)
    if (other !== undefined && other !== who) this.report('two leaders', `term ${term}: ${other} and ${who}`)
    this.#leaders.set(term, who)
  }

  /** Checks that what a Raft message claims is durable on the sender's disk before the message is sent. */
  onRaftSend(node: ObservedNode, message: Message): void {
    const why = undurableRaftClaim(node.host.disk.durable, message)
    if (why !== null) this.report('told before durable', `node ${node.host.nodeId}: ${why}`)
  }

  /**
   * Called when a node applies an entry. The first node to apply an index defines the entry that all others must apply
   * there.
   */
  onEntry(node: ObservedNode, entry: RaftEntry): void {
    const known = this.#entries.get(entry.index)
    if (known === undefined) {
      if (entry.index !== this.referenceIndex + 1) {
        this.report('hole in the log', `node ${node.host.nodeId} applies ${entry.index} after ${this.referenceIndex}`)
      }
      if (node.isLeader && !isDurableOnMajority(entry, node.membership, this.#hosts)) {
        this.report('committed too early', `node ${node.host.nodeId} applies ${entry.index}, which no majority has`)
      }
      this.#entries.set(entry.index, { term: entry.term, data: entry.data })
      this.#applyToReference(entry)
    } else if (known.term !== entry.term || !known.data.equals(entry.data)) {
      this.report('committed entry changed', `index ${entry.index}: node ${node.host.nodeId} applies another entry`)
    }
  }

  onRestore(node: ObservedNode): void {
    this.reached.snapshotsInstalled += 1
    if (node.appliedIndex > this.referenceIndex) {
      this.report('snapshot from nowhere', `node ${node.host.nodeId} restores index ${node.appliedIndex}`)
    }
  }

  /** Checks a linearizable read: `index` must cover everything that was committed before the read began. */
  onReadReady(node: ObservedNode, committedWhenAsked: number, index: number): void {
    this.reached.currentReads += 1
    if (index >= committedWhenAsked) return
    this.report('stale read', `node ${node.host.nodeId} reads at ${index} what was at ${committedWhenAsked} before`)
  }

  #applyToReference(entry: RaftEntry): void {
    this.referenceIndex = entry.index
    if (entry.type !== entryTypes.command) return
    const decoded = decodeCommand(entry.data)
    if ('unknownType' in decoded) return
    const { command } = decoded
    const before = new Map<PartitionKey, Partition>()
    const touchedBefore = this.#current(command)
    if (touchedBefore !== null) before.set(partitionKey(touchedBefore.id), touchedBefore.record)
    const outcome = this.reference.apply(command, decoded.requestId, decoded.seen)
    this.#trace(() => `#${entry.index} ${describe(command)} → ${outcome.ok ? `done ${outcome.value}` : outcome.error}`)
    const touched = this.reference.takeTouched()
    if (command.do === 'registerNode') for (const id of touched) this.#noteResumed(partitionKey(id), command.nodeId)
    if (touched.length > 0 && this.#requests.has(decoded.requestId)) {
      this.report('I12 MetaCAS', `a request was applied twice: ${describe(command)}`)
    }
    this.#requests.add(decoded.requestId)
    for (const id of touched) {
      const record = this.reference.partition(id)
      if (record !== null) this.#checkPartition(id, before.get(partitionKey(id)) ?? null, record, command)
    }
  }

  /**
   * Forgets the batches that a segment's only replica lost in a crash. They existed nowhere else and were never
   * acknowledged, so other records may take their offsets.
   */
  #noteResumed(key: PartitionKey, nodeId: NodeId): void {
    this.reached.resumed += 1
    const open = this.#partition(key)?.chain.at(-1)
    const image = open && this.#hosts.find(host => host.nodeId === nodeId)?.disk.durable.segments.get(open.id)
    const contents = open && this.#segments.get(open.id)?.contents
    if (open === undefined || contents === undefined) return
    for (const offset of contents.keys()) if (offset >= (image?.end ?? open.base)) contents.delete(offset)
  }

  #current(command: ReadCommand): { id: PartitionId; record: Partition } | null {
    if (!('topicId' in command && 'partition' in command)) return null
    const id = { topicId: command.topicId, index: command.partition }
    const record = this.reference.partition(id)
    return record === null ? null : { id, record }
  }

  // ── segment chains in the metadata

  #checkPartition(id: PartitionId, before: Partition | null, after: Partition, command: ReadCommand): void {
    const key = partitionKey(id)
    const version = this.#versions.get(key) ?? -1
    if (after.version <= version) this.report('I12 MetaCAS', `${key}: version ${version} becomes ${after.version}`)
    this.#versions.set(key, after.version)
    // Segment records are immutable and shared between versions, so an identical object has already been checked.
    const dropped = droppedBefore(before, after)
    for (const [i, segment] of after.chain.entries()) {
      const earlier = before?.chain[i + dropped] ?? null
      if (earlier === segment) continue
      if (segment.end === null && earlier?.id !== segment.id) this.#checkOpened(key, segment, after)
      this.#checkLink(key, after.chain[i - 1], segment)
      this.#checkLink(key, segment, after.chain[i + 1])
      this.#checkSegment(key, earlier?.id === segment.id ? earlier : null, segment, command)
      if (command.do === 'removeSurplus') this.#checkSurplus(key, earlier, segment, after)
    }
    const open = after.chain.at(-1)
    const wasOpen = before?.chain.at(-1)
    if (open === undefined || wasOpen === undefined || open.id === wasOpen.id) return
    this.reached.rolls += 1
    if (open.writer !== wasOpen.writer) this.reached.writerChanges += 1
    if (command.do === 'completeRecovery') this.reached.recoveries += 1
    if (after.chain.at(-2)?.id !== wasOpen.id) this.reached.replacedInPlace += 1
    this.#noteDropped(id, open, after)
    // Uses the new segment's base as the seal offset. A segment that was replaced in place ended where it began, and
    // its record is gone.
    if (open.base < (this.#shown.get(key) ?? 0)) {
      this.report(
        'I5 SealCoversCommit',
        `${key}: readers were shown ${this.#shown.get(key)}, the seal is at ${open.base}`,
      )
    }
    if (open.base < (this.#acked.get(key) ?? 0)) {
      this.report('I4 NoLoss', `${key}: acknowledged up to ${this.#acked.get(key)}, the seal is at ${open.base}`)
    }
  }

  /** Reports records that a recovery or handover truncated. They may have been acknowledged with acks=1. */
  #noteDropped(id: PartitionId, open: Segment, { leaderEpoch }: Partition): void {
    const written = this.#written.get(partitionKey(id)) ?? (0 as Offset)
    if (written <= open.base) return
    this.onDropped({ index: id.index, from: open.base, to: written, leaderEpoch })
  }

  /** Checks two adjacent segments of a chain. */
  #checkLink(key: PartitionKey, segment: Segment | undefined, next: Segment | undefined): void {
    if (segment === undefined || next === undefined) return
    if (segment.end === null) this.report('I2 OneOpen', `${key}: segment ${segment.id} is not sealed and not the last`)
    if (segment.end !== next.base) {
      this.report('I3 Dense', `${key}: segment ${segment.id} ends at ${segment.end}, ${next.id} begins at ${next.base}`)
    }
    if (next.writeEpoch <= Math.max(segment.writeEpoch, segment.recoveryEpoch ?? 0)) {
      this.report('I2 OneOpen', `${key}: the epoch of segment ${next.id} is not higher than that of ${segment.id}`)
    }
    if (next.leaderEpoch < segment.leaderEpoch) this.report('leader epoch', `${key}: it went back at ${next.id}`)
  }

  /**
   * Checks a new segment's acknowledgement quorum: any two quorums must share a replica, and none may be below
   * `min.insync.replicas`.
   */
  #checkOpened(key: PartitionKey, { id, replicas, ackQuorum }: Segment, { config }: Partition): void {
    const least = Math.max(config.minInsync, Math.floor(replicas.length / 2) + 1)
    if (ackQuorum >= least && ackQuorum <= replicas.length) return
    this.report('I4 NoLoss', `${key}: segment ${id} of ${replicas.length} copies opens with a quorum of ${ackQuorum}`)
  }

  #checkSegment(key: PartitionKey, before: Segment | null, after: Segment, command: ReadCommand): void {
    if (before === null) return
    if (before.end !== null) {
      const isSame = after.end === before.end && after.base === before.base && after.checksum === before.checksum
      if (!isSame) this.report('I7 Immutable', `${key}: segment ${after.id} was sealed and changed`)
      this.#checkRepair(key, before, after, command)
      return
    }
    if (after.end === null) return
    this.#checkSeal(key, after)
    if (command.do === 'completeRecovery') this.#checkDisks(key, after, after.complete ?? [])
  }

  /** Checks that each counted replica is on the disk with which its node is registered. */
  #checkDisks(key: PartitionKey, segment: Segment, counted: readonly NodeId[]): void {
    for (const nodeId of counted) {
      const replica = segment.replicas.find(other => other.nodeId === nodeId)
      if (replica?.diskId === this.reference.nodes.get(nodeId)?.diskId) continue
      this.report('I6 SealReplicated', `${key}: segment ${segment.id} counts on a disk of node ${nodeId} that is gone`)
    }
  }

  #checkRepair(key: PartitionKey, before: Segment, after: Segment, command: ReadCommand): void {
    if (command.do === 'addReplica') {
      this.reached.repairs += 1
      const { nodeId } = command.replica
      if (this.#isSameDisk(nodeId, after) && !this.#holds(nodeId, after)) {
        this.report('I14 RepairSafe', `${key}: node ${nodeId} counts as a copy of ${after.id}, which its disk lacks`)
      }
    }
    // An uploaded segment may lose its last local replica, because reads then go to tiered storage.
    if (after.state === 'deleting' || isUploaded(after)) return
    const held = (segment: Segment) => (segment.complete ?? []).filter(id => this.#holds(id, segment)).length
    const least = Math.min(held(before), 1)
    if (held(after) < least) this.report('I14 RepairSafe', `${key}: ${command.do} took the last copy of ${after.id}`)
  }

  /**
   * Checks the removal of surplus replicas. The complete replicas must not drop below the replication factor, or below
   * their previous count if that was lower.
   */
  #checkSurplus(key: PartitionKey, before: Segment | null, after: Segment, { config }: Partition): void {
    if (before?.id !== after.id || after.state === 'deleting') return
    const had = completeReplicas(before, this.reference)
    const has = completeReplicas(after, this.reference)
    if (has >= Math.min(had, config.replicas)) return
    this.report('I14 RepairSafe', `${key}: ${after.id} has ${has} complete copies left of ${config.replicas}`)
  }

  #checkSeal(key: PartitionKey, sealed: Segment): void {
    const facts = this.#facts(sealed.id, key)
    facts.sealed = sealed
    const lacking = (sealed.complete ?? []).filter(id => this.#isSameDisk(id, sealed) && !this.#holds(id, sealed))
    if (lacking.length > 0) {
      this.report(
        'I6 SealReplicated',
        `${key}: segment ${sealed.id} [${sealed.base}, ${sealed.end}) is not whole on ${lacking}`,
      )
    }
    if ((sealed.complete ?? []).length < sealed.ackQuorum) {
      this.report('I6 SealReplicated', `${key}: segment ${sealed.id} has ${sealed.complete?.length} complete copies`)
    }
  }

  /** Whether the node still has the disk that the segment's record names. */
  #isSameDisk(nodeId: NodeId, segment: Segment): boolean {
    const replica = segment.replicas.find(other => other.nodeId === nodeId)
    const host = this.#hosts.find(other => other.nodeId === nodeId)
    return replica !== undefined && host?.disk.durable.identity?.diskId === replica.diskId
  }

  /** Whether a node's disk durably has all of a sealed segment. */
  #holds(nodeId: NodeId, segment: Segment): boolean {
    const host = this.#hosts.find(other => other.nodeId === nodeId)
    const image = host?.disk.durable.segments.get(segment.id)
    if (!this.#isSameDisk(nodeId, segment)) return false
    if (segment.end === segment.base) return true
    return image !== undefined && image.end >= (segment.end as Offset)
  }

  // ── actions of nodes

  onChainStart(node: ObservedNode, restored: readonly RestoredSegment[]): void {
    if (restored.length > 0 && this.reference.nodes.get(node.host.nodeId)?.role === 'broker') {
      this.report('cache outlives a start', `broker ${node.host.nodeId} begins with segment ${restored[0]?.segment}`)
    }
    for (const { segment, fenceEpoch } of restored) {
      const known = this.#fences.get(`${node.member.diskId}/${segment}`) ?? 0
      if (fenceEpoch < known) {
        this.report('I11 FenceMonotonic', `node ${node.host.nodeId}, segment ${segment}: ${known} became ${fenceEpoch}`)
      }
    }
  }

  onChainStep(node: ObservedNode, event: ChainEvent, effects: readonly ChainEffect[]): void {
    if (event.type === 'loaded') this.reached.loads += 1
    for (const effect of effects) {
      if (effect.do === 'write') this.#onWrite(node, event, effect.record)
      else if (effect.do === 'readable') this.#onReadable(node, partitionKey(effect.partition), effect.highWatermark)
      else if (effect.do === 'send') {
        const why = undurableChainClaim(node.host.disk, effect.message)
        if (why !== null) this.report('told before durable', `node ${node.host.nodeId}: ${why}`)
      }
    }
  }

  #onWrite(node: ObservedNode, event: ChainEvent, record: ChainRecord): void {
    if (record.kind === 'fence') this.reached.fences += 1
    if (record.kind !== 'batch') return
    const image = node.host.disk.written.segments.get(record.segment)
    const facts = this.#facts(record.segment, image === undefined ? null : partitionKey(image.partition))
    if (event.type === 'message' && event.message.type === 'recoveryAppend') this.reached.tailCopies += 1
    this.#checkContent(node, facts, record.segment, record.batch)
    // A write that was postponed until data was loaded also came from a peer.
    const isFromPeer = event.type === 'message' || event.type === 'loaded'
    if (!isFromPeer) this.#checkWriter(node, facts, record.segment)
  }

  #checkContent(node: ObservedNode, facts: SegmentFacts, segment: SegmentId, batch: Batch): void {
    const known = facts.contents.get(batch.base)
    if (known === undefined) facts.contents.set(batch.base, batch.crc)
    else if (known !== batch.crc) {
      this.report(
        'I8 PrefixAgreement',
        `segment ${segment}, offset ${batch.base}: node ${node.host.nodeId} has other bytes`,
      )
    }
  }

  /** A batch that did not come from a peer was appended by the segment's writer, or copied by its recoverer from itself. */
  #checkWriter(node: ObservedNode, facts: SegmentFacts, segment: SegmentId): void {
    const who = `${node.host.nodeId}/${node.incarnation}`
    const record = this.#record(facts.partition, segment)
    if (record === null || record.state !== 'open') return
    const writer = facts.writers.get(record.writeEpoch) ?? who
    facts.writers.set(record.writeEpoch, writer)
    if (writer !== who) this.report('I1 SingleWriter', `segment ${segment}: ${writer} and ${who}`)
  }

  #onReadable(node: ObservedNode, key: PartitionKey, highWatermark: Offset): void {
    if (highWatermark > (this.#shown.get(key) ?? 0)) this.#shown.set(key, highWatermark)
    if (node.chain === null) return
    this.#checkCommitted(key, highWatermark, `node ${node.host.nodeId} shows`)
  }

  /** Checks an acknowledgement that told a producer its batch is committed. */
  onAcked(node: ObservedNode, key: PartitionKey, end: Offset): void {
    if (end > (this.#acked.get(key) ?? 0)) this.#acked.set(key, end)
    this.#checkCommitted(key, end, `node ${node.host.nodeId} acknowledges`)
  }

  /** Checks an acks=1 acknowledgement. The batch must be on the writer's disk, and the writer must hold a lease. */
  onAckedAlone(node: ObservedNode, key: PartitionKey, end: Offset): void {
    const { chain, host } = node
    const state = chain?.partitions.get(key)
    const segment = state?.writing ?? null
    if (chain === null || this.#isCommitted(key, segment, end)) return
    const held = segment === null ? undefined : host.disk.durable.segments.get(segment)
    const record = segment === null ? null : this.#record(key, segment)
    if (segment !== null && host.disk.written.segments.get(segment)?.isCache === true) {
      if (record !== null && record.end === null && this.#replicasBelow(record, end) === 0)
        this.report('told before durable', `${key}: node ${host.nodeId} acknowledges ${end}, which no replica has`)
    } else if (segment !== null && (held === undefined || held.end < end)) {
      this.report('told before durable', `${key}: node ${host.nodeId} acknowledges ${end}; its disk has ${held?.end}`)
    }
    if (host.clock.monotonicMs >= chain.leaseUntilMs) {
      this.report('lease ignored', `${key}: node ${host.nodeId} vouches for ${end} alone, and has no lease`)
    }
  }

  /**
   * Whether all offsets of a segment below `end` are committed, according to its metadata record or to a quorum of
   * disks.
   */
  #isCommitted(key: PartitionKey, id: SegmentId | null, end: Offset): boolean {
    const segment = id === null ? null : this.#record(key, id)
    if (segment === null) return false
    if (end <= segment.base) return true
    return segment.end === null ? this.#replicasBelow(segment, end) >= segment.ackQuorum : end <= segment.end
  }

  /**
   * Checks that a lease has expired at its holder when the Raft leader acts on its expiry. This holds only while clock
   * drift is within the bound. The check is skipped if a clock was recently disturbed, or if the leader has been
   * replaced and can commit nothing.
   */
  onLeaseOver(leader: ObservedNode, lease: { nodeId: NodeId; incarnation: number }, tuning: ClusterTuning): void {
    if (this.#leaders.get(Math.max(...this.#leaders.keys()) as Term) !== bootOf(leader)) return
    const { liveness, raft, raftTickMs } = tuning
    const host = this.#hosts.find(other => other.nodeId === lease.nodeId)
    const holder = host?.node ?? null
    if (host === undefined || holder?.incarnation !== lease.incarnation || holder.chain === null) return
    const disturbedAtMs = Math.max(...this.#hosts.map(({ clock }) => clock.disturbedAtMs))
    const quietMs = 2 * liveness.sessionMs + 4 * raft.electionTicks * raftTickMs
    const isStrange = this.#hosts.some(({ clock }) => Math.abs(clock.rate - 1) > liveness.driftMax)
    if (isStrange || this.#nowMs() - disturbedAtMs < quietMs) return
    const leftMs = holder.chain.leaseUntilMs - host.clock.monotonicMs
    if (leftMs <= 0) return
    const what = `the lease of node ${lease.nodeId} is over for leader ${leader.host.nodeId}`
    this.report('lease overlaps', `${what}, and has ${leftMs.toFixed(1)} ms left for its holder`)
  }

  /**
   * Checks that all offsets below `end` are sealed, or durable on an acknowledgement quorum of the unsealed segment.
   */
  #checkCommitted(key: PartitionKey, end: Offset, what: string): void {
    const partition = this.#partition(key)
    const last = partition?.chain.at(-1)
    if (last === undefined || end <= last.base || last.end !== null) return
    const copies = this.#replicasBelow(last, end)
    if (copies < last.ackQuorum) {
      this.report('I4 NoLoss', `${key}: ${what} ${end}, which ${copies} of ${last.ackQuorum} disks have`)
    }
  }

  #replicasBelow({ id, replicas }: Segment, end: Offset): number {
    const having = replicas.filter(replica => {
      const host = this.#hosts.find(other => other.nodeId === replica.nodeId)
      if (host === undefined) return false
      // A disk that has been wiped since counts as having had the records.
      if (host.disk.durable.identity?.diskId !== replica.diskId) return true
      const image = host.disk.durable.segments.get(id)
      return image !== undefined && image.end >= end
    })
    return having.length
  }

  onDurable(node: ObservedNode, records: readonly DiskRecord[]): void {
    for (const record of records) {
      if (record.kind !== 'chain') continue
      if (record.record.kind === 'batch') this.#noteWritten(node, record.record)
      if (record.record.kind === 'seal') this.#checkSealed(node, record.record)
      if (record.record.kind !== 'fence') continue
      const key = `${node.member.diskId}/${record.record.segment}`
      const known = this.#fences.get(key) ?? 0
      if (record.record.epoch < known) {
        this.report('I11 FenceMonotonic', `node ${node.host.nodeId}: ${known} becomes ${record.record.epoch}`)
      }
      this.#fences.set(key, record.record.epoch)
    }
  }

  /** Checks that a sealed replica matches the segment's metadata record exactly, in end offset and checksum. */
  #checkSealed({ host }: ObservedNode, { segment, end }: Extract<ChainRecord, { kind: 'seal' }>): void {
    const image = host.disk.durable.segments.get(segment)
    if (image === undefined || image.sealedEnd !== end) return
    const record = this.#record(partitionKey(image.partition), segment)
    const { checksum } = end === image.base ? { checksum: 0 } : (image.summary(end) ?? { checksum: -1 })
    if (image.end !== end || (record !== null && record.checksum !== checksum)) {
      this.report('I7 Immutable', `node ${host.nodeId} seals segment ${segment} at ${end}, and has ${image.end}`)
    }
  }

  #noteWritten(node: ObservedNode, { segment, batch }: Extract<ChainRecord, { kind: 'batch' }>): void {
    const image = node.host.disk.durable.segments.get(segment)
    if (image === undefined || image.isCache) return
    const key = partitionKey(image.partition)
    if (batch.end > (this.#written.get(key) ?? 0)) this.#written.set(key, batch.end)
    // A cut-off writer acknowledges acks=1 until it learns of the seal or its lease ends; see 'lease ignored'.
    const partition = this.#partition(key)
    const sealedEnd = this.#record(key, segment)?.end ?? null
    if (partition === null || sealedEnd === null || batch.base < sealedEnd) return
    const { leaderEpoch } = partition
    this.onDropped({ index: image.partition.index, from: batch.base, to: batch.end, leaderEpoch })
  }

  // ── helpers

  #facts(segment: SegmentId, partition: PartitionKey | null): SegmentFacts {
    let facts = this.#segments.get(segment)
    if (facts === undefined) {
      facts = { partition: partition ?? ('-0' as PartitionKey), contents: new Map(), writers: new Map(), sealed: null }
      this.#segments.set(segment, facts)
    }
    return facts
  }

  #partition(key: PartitionKey): Partition | null {
    const at = key.lastIndexOf('-')
    return this.reference.partition({ topicId: key.slice(0, at) as never, index: Number(key.slice(at + 1)) })
  }

  #record(key: PartitionKey, segment: SegmentId): Segment | null {
    return this.#partition(key)?.chain.find(other => other.id === segment) ?? null
  }
}

function describe(command: ReadCommand): string {
  return JSON.stringify(command, (_, value) =>
    typeof value === 'string' && value.length === 32 ? value.slice(0, 6) : value,
  )
}

/** How many segments left the head of a chain between two versions of it. */
function droppedBefore(before: Partition | null, after: Partition): number {
  const first = after.chain[0]?.id
  const dropped = before?.chain.findIndex(segment => segment.id === first) ?? 0
  return Math.max(0, dropped)
}

const bootOf = ({ member, incarnation }: ObservedNode) => `${member.nodeId}/${member.diskId}/${incarnation}`
