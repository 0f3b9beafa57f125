/**
 * The hand-over at a graceful shutdown. The node announces that it is leaving, so that it is assigned nothing new. It
 * then moves each segment that it writes to another replica, with many planned rolls at a time, and waits until its
 * sealed diskless segments are uploaded. Finally it transfers the Raft leadership. Clients thus lack a leader only for
 * the duration of one roll, not for as long as it takes to detect a dead node.
 *
 * Coordinators go first, then the partitions with records in their open segments. The timeout counts from the last
 * finished roll, so that a node with thousands of partitions hands over all of them. It is at most doubled that way.
 *
 * A partition without another live replica is not moved. The move would only make its existing records unreadable,
 * instead of making it unwritable.
 */

import type { NodeId, SegmentId } from '../base/ids.ts'
import type { Chain } from '../chain/core.ts'
import { isDiskless, type PartitionId, type Placement, type Segment, unsealed } from '../chain/segment.ts'
import type { Writer } from '../chain/state.ts'
import { internalTopicNames } from '../cluster/commands.ts'
import { type FreeSpace, withMostFreeSpace } from '../cluster/control/free-space.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { withoutSick } from '../cluster/control/sickness.ts'
import { mayWrite } from '../cluster/eligibility.ts'
import { pendingSegments } from '../cluster/holdings.ts'
import type { RaftStatus } from '../cluster/raft-status.ts'
import { type PlacementContext, placeNextSegment } from './next-segment.ts'
import type { NodeView } from './view.ts'

export interface HandOverPorts {
  readonly chain: () => Chain | null
  readonly isStaying: (nodeId: NodeId) => boolean
  readonly freeSpaceOf: (nodeId: NodeId) => FreeSpace
  readonly isSick: (nodeId: NodeId) => boolean
  /**
   * Places the partition's next segment with `to` as the preferred writer. The result may name another node that has
   * more free space, or be null if no placement is possible.
   */
  readonly place: (partition: PartitionId, to: NodeId) => Placement | null
  readonly order: (order: ChainOrder) => void
  readonly voters: () => readonly NodeId[]
  readonly transferLead: (to: NodeId) => void
}

type LeavingNode = PlacementContext &
  Pick<HandOverPorts, 'isSick' | 'transferLead'> & {
    readonly chain: Chain | null
    readonly raft: RaftStatus
    readonly partitions: Pick<HandOverPorts, 'order'>
  }

export const handOverPortsOf = (node: LeavingNode): HandOverPorts => ({
  chain: () => node.chain,
  isStaying: node.isStaying,
  freeSpaceOf: node.freeSpaceOf,
  isSick: node.isSick,
  voters: () => node.raft.membership.filter(({ role }) => role === 'voter').map(({ nodeId }) => nodeId),
  transferLead: to => node.transferLead(to),
  place: (partition, to) => placeNextSegment(node, partition, 'rotation', [], to),
  order: order => node.partitions.order(order),
})

/** The interval between checks of what is left to hand over. */
const checkMs = 20
/**
 * After this long, the shutdown announcement is repeated in case it was lost, and the Raft leadership is offered to the
 * next voter if the last one has not taken it.
 */
const againMs = 200
/** The most rolls in progress at once. Their partitions have no decided writer meanwhile. */
const rollsMax = 256
/**
 * After this share of the shutdown timeout, the hand-over no longer waits for in-flight batches or for uploads. Running
 * out of time would leave a partition or the cluster without a leader, and clients would wait longer.
 */
const patientShare = 0.7
/** The share of the shutdown timeout that is left for the transfer of the Raft leadership, even if rolls remain. */
const transferShare = 0.1
/**
 * The hand-over is abandoned after this long without a Raft leader, because nothing can be decided. An election takes
 * less time.
 */
const leaderlessMsMax = 1000

export class ShutdownHandOver {
  readonly #node: NodeView
  readonly #ports: HandOverPorts
  readonly #timeoutMs: number
  readonly #startedMs: number
  readonly #onEnd: () => void
  #deadlineMs: number
  /** The segments that wait for their roll, the next one last. */
  #waiting: SegmentId[] = []
  readonly #rolling = new Set<SegmentId>()
  #rolls = 0
  #saidMs = Number.NEGATIVE_INFINITY
  #transferMs = Number.NEGATIVE_INFINITY
  #successors = 0
  #ledMs: number
  #isOver = false

  constructor(node: NodeView, ports: HandOverPorts, timeoutMs: number, onEnd: () => void) {
    this.#node = node
    this.#ports = ports
    this.#ledMs = node.ports.clock.monotonicMs()
    this.#deadlineMs = this.#ledMs + timeoutMs
    this.#startedMs = this.#ledMs
    this.#timeoutMs = timeoutMs
    this.#onEnd = onEnd
  }

  start(): void {
    this.#check()
  }

  #check(): void {
    if (this.#isOver) return
    const { clock } = this.#node.ports
    const nowMs = clock.monotonicMs()
    if (this.#node.leader !== null) this.#ledMs = nowMs
    const isVain = nowMs >= this.#deadlineMs || nowMs - this.#ledMs > leaderlessMsMax
    if (isVain || !this.#hasWork(nowMs)) {
      this.#isOver = true
      this.#onEnd()
    } else clock.setTimer(checkMs, () => this.#check())
  }

  #hasWork(nowMs: number): boolean {
    if (!this.#node.others.some(nodeId => this.#ports.isStaying(nodeId))) return false
    this.#say(nowMs)
    const leftShare = (this.#deadlineMs - nowMs) / this.#timeoutMs
    const isUrgent = leftShare <= 1 - patientShare
    const isRolling = this.#rollAway(nowMs, isUrgent)
    if (isRolling && leftShare > transferShare) return true
    return (!isUrgent && this.#isUploading()) || this.#handOverLead(nowMs) || isRolling
  }

  /**
   * Whether a sealed diskless segment is still only in this node's journal and cache. If the node stopped now, nobody
   * could read that segment until another node had taken over the journal.
   */
  #isUploading(): boolean {
    const { metadata, peer } = this.#node
    const journal = metadata.journals.openOf(peer.nodeId, peer.incarnation)
    const segments = journal === undefined ? [] : pendingSegments(metadata, journal.id)
    return segments.some(({ segment }) => segment.state === 'sealed')
  }

  #say(nowMs: number): void {
    if (nowMs - this.#saidMs < againMs) return
    this.#saidMs = nowMs
    const { incarnation } = this.#node.peer
    for (const nodeId of this.#node.others) this.#node.tell(nodeId, { type: 'leaving', incarnation })
  }

  /**
   * Starts segment rolls that move this node's partitions to other leaders. Returns whether partitions are left that
   * another node could lead.
   */
  #rollAway(nowMs: number, isUrgent: boolean): boolean {
    const writers = this.#ports.chain()?.writers
    if (writers === undefined) return false
    for (const segment of this.#rolling) {
      const writer = writers.get(segment)
      if (writer === undefined) this.#deadlineMs = Math.min(nowMs, this.#startedMs + this.#timeoutMs) + this.#timeoutMs
      if (writer === undefined || !this.#advance(writer, isUrgent)) this.#rolling.delete(segment)
    }
    // A roll that began before the shutdown may have opened another segment here, so list the writers again at the end.
    const isListed = this.#waiting.length > 0
    if (!isListed && this.#rolling.size < rollsMax) this.#waiting = this.#inOrder(writers)
    while (this.#waiting.length > 0 && this.#rolling.size < rollsMax) {
      const writer = writers.get(this.#waiting.pop() as SegmentId)
      if (writer !== undefined && this.#advance(writer, isUrgent)) this.#rolling.add(writer.segment)
    }
    return isListed || this.#rolling.size > 0
  }

  #inOrder(writers: Chain['writers']): SegmentId[] {
    const { topics } = this.#node.metadata
    const rankOf = ({ partition, base, next }: Writer) =>
      internalTopicNames.has(topics.get(partition.topicId)?.name ?? '') ? 0 : next > base ? 1 : 2
    const ranks = Map.groupBy(
      [...writers.values()].filter(({ segment }) => !this.#rolling.has(segment)),
      rankOf,
    )
    return ([0, 1, 2] as const).flatMap(rank => ranks.get(rank)?.map(({ segment }) => segment) ?? []).reverse()
  }

  /** Starts or hurries the writer's roll. Returns false if no other node can take its partition. */
  #advance({ partition, segment, phase }: Writer, isUrgent: boolean): boolean {
    const record = this.#node.metadata.partition(partition)
    const open = record === null || phase === 'stopped' ? null : unsealed(record)
    const next = open?.id === segment ? this.#nextWriter(open, this.#rolls) : null
    if (next === null) return false
    if (phase === 'draining' && isUrgent) this.#roll(partition, next, isUrgent)
    return phase !== 'writing' || this.#roll(partition, next, isUrgent)
  }

  #roll(partition: PartitionId, to: NodeId, isUrgent: boolean): boolean {
    const next = this.#ports.place(partition, to)
    if (next === null || next.writer === this.#node.peer.nodeId) return false
    this.#ports.order({ type: 'placement', partition, reason: 'rotation', next, isUrgent })
    this.#rolls++
    return true
  }

  /**
   * Picks the next writer among the other replicas, in rotation. A node with a full disk is chosen only if all are
   * full, since consumers can still read there. If the replicas are on storage nodes, any broker may be chosen.
   */
  #nextWriter(open: Segment, turn: number): NodeId | null {
    const { replicas } = open
    const { metadata } = this.#node
    const writing = (nodeIds: readonly NodeId[]) => this.#ableOf(nodeIds.filter(id => mayWrite(metadata.nodes.get(id))))
    const holders = replicas.map(({ nodeId }) => nodeId)
    const near = writing(holders)
    const isApart = holders.some(nodeId => nodeId !== this.#node.peer.nodeId && this.#ports.isStaying(nodeId))
    const able = near.length === 0 && (isApart || isDiskless(open)) ? writing(this.#node.others) : near
    return able[turn % Math.max(1, able.length)] ?? null
  }

  /** Returns the other nodes that are not shutting down. Prefers those that have free disk space and are not sick. */
  #ableOf(nodeIds: readonly NodeId[]): readonly NodeId[] {
    const staying = nodeIds.filter(nodeId => nodeId !== this.#node.peer.nodeId && this.#ports.isStaying(nodeId))
    return withoutSick(withMostFreeSpace(staying, this.#ports.freeSpaceOf, 1), this.#ports.isSick)
  }

  #handOverLead(nowMs: number): boolean {
    const able = this.#ableOf(this.#ports.voters())
    if (!this.#node.isLeader || able.length === 0) return false
    if (nowMs - this.#transferMs >= againMs) {
      this.#transferMs = nowMs
      this.#ports.transferLead(able[this.#successors++ % able.length] as NodeId)
    }
    return true
  }
}
