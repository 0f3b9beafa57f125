/**
 * Both sides of the leases (`cluster/control/liveness.ts`): this node renews its own lease with the Raft leader, and
 * grants leases while it is the leader. A grant names a Raft log index that the holder must apply first. That index
 * also covers everything that earlier leaders may have acted on.
 *
 * A renewal reports whether the node's disk is full, and grants pass the list of full disks to all nodes. The same
 * applies to nodes that cannot reach the object store. Once a second, a renewal also carries the node's load.
 * A renewal names the topics for whose leaders the node's clients wait.
 * Both messages also carry what the nodes know of their slowness (`conditions/`).
 */

import type { NodeId, TopicId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import type { Space } from '../cluster/control/disk-relief.ts'
import type { FreeSpace } from '../cluster/control/free-space.ts'
import {
  createGrantor,
  createHolder,
  type Grantor,
  type GrantorEvent,
  grantedMs,
  grantorStep,
  type Holder,
  type HolderEvent,
  holderStep,
} from '../cluster/control/liveness.ts'
import type { BalanceStatus, LoadReport } from '../cluster/control/load-reports.ts'
import { nodesWith } from '../cluster/control/sickness.ts'
import type { ClusterConditions } from './conditions/conditions.ts'
import { RelapseBackoff } from './conditions/relapse-backoff.ts'
import type { PartitionTrafficMeter } from './load-meter.ts'
import type { PeerMessage } from './peer-messages.ts'
import type { MetadataProposals } from './proposals.ts'
import type { NodeView } from './view.ts'

type Renewal = Omit<Extract<PeerMessage, { readonly type: 'renew' }>, 'type'>
type Grant = Omit<Extract<PeerMessage, { readonly type: 'granted' }>, 'type'>

const seldomFactor = 2.5
const earlyShare = 0.75
const lengthCheckMs = 1000
/** The most topics that one renewal names as awaited. Clients that wait for others ask again. */
const awaitedMax = 64

export interface LeasePorts {
  /**
   * Whether the node may renew its lease less often: it is idle, or it is a Raft learner, of which there may be many.
   */
  readonly mayRenewSeldom: () => boolean
  /** On the leader: the time since a majority last confirmed its leadership. */
  readonly unconfirmedMs: () => number
  readonly onLease: (untilMs: number) => void
  /** Called with each lease grant, with the nodes whose disks are full. */
  readonly onFull: (nodes: readonly NodeId[]) => void
  readonly meter: PartitionTrafficMeter
  readonly conditions: ClusterConditions
  /** On the leader: receives a node's load report. */
  readonly onLoad: (nodeId: NodeId, load: LoadReport) => BalanceStatus
  /** On the leader: a node's clients wait for a leader of this topic. */
  readonly onAwaited: (topicId: TopicId) => void
}

export class NodeLeases {
  /** Whether this node can reach the object store. */
  reachesStore = true
  readonly #node: NodeView
  readonly #proposals: MetadataProposals
  readonly #ports: LeasePorts
  readonly #holder: Holder
  readonly grantor: Grantor
  /**
   * As far as this node knows: the nodes whose disks are full, and (`#wereFull`) those that have only recently regained
   * free space.
   */
  #full: readonly NodeId[] = []
  #wereFull: readonly NodeId[] = []
  #withoutStore: readonly NodeId[] = []
  /**
   * The end of the Raft log when this node became leader. Earlier leaders may have committed and announced all of it.
   */
  #inheritedIndex = 0
  /** True while this node is alone in its cluster. No other node could take over, so it needs no lease. */
  #isForEver = false
  /** The disk space that nodes have reported since this node became leader. */
  readonly #spaces = new Map<NodeId, Space>()
  readonly #awaited = new Set<TopicId>()
  readonly #fullDiskBackoff = new RelapseBackoff()
  /** Since when this leader has gone by the metadata's current lease length, and when it last checked it. */
  #length = { version: -1, sinceMs: 0, checkedMs: 0 }

  constructor(node: NodeView, proposals: MetadataProposals, ports: LeasePorts) {
    this.#node = node
    this.#proposals = proposals
    this.#ports = ports
    this.#holder = createHolder(node.settings.liveness)
    this.grantor = createGrantor(node.settings.liveness)
  }

  /** Re-evaluates whether this node needs a lease, after another node has joined or this one has registered. */
  checkPeers(): void {
    const { isAlone, isRegistered } = this.#node
    if (isRegistered && isAlone !== this.#isForEver) {
      this.#isForEver = isAlone
      this.#ports.onLease(isAlone ? Number.POSITIVE_INFINITY : this.#holder.untilMs)
    }
  }

  /**
   * Resumes lease renewals that stopped because this node had not applied the Raft log index in the previous leader's
   * grants. Those entries may no longer exist on any node.
   */
  leaderChanged(): void {
    this.#holder.behindSinceMs = null
    this.#holder.sinceMs = null
  }

  tick(nowMs: number): void {
    this.#hold({ type: 'tick', nowMs, renewMs: this.#renewMs(nowMs), slowdown: this.#ports.conditions.slowdown })
    if (!this.#node.isLeader) return
    this.#grant({ type: 'tick', nowMs, extraMs: this.#extraMs })
    if (this.#knowsLength) this.#adjustLength(nowMs)
  }

  /** On the leader: whether a lease that it has granted will have ended by then, unless it is renewed. */
  expiresBy(atMs: number): boolean {
    for (const { untilMs, isExpired } of this.grantor.nodes.values()) if (!isExpired && untilMs <= atMs) return true
    return false
  }

  /** Whether this leader has applied every change of the lease length that earlier leaders may have acted on. */
  get #knowsLength(): boolean {
    return this.#node.applied >= this.#inheritedIndex
  }

  readonly #extraMs = (nodeId: NodeId): number => {
    if (!this.#knowsLength) return Number.POSITIVE_INFINITY
    const { settings, metadata } = this.#node
    const { liveness } = settings
    const slowdown = this.grantor.nodes.get(nodeId)?.isSuspect ? 1 : this.#ports.conditions.slowdownFor(nodeId)
    const waitMs = Math.max(metadata.leaseLength.longestMs, slowdown * liveness.sessionMs)
    return grantedMs(liveness, waitMs) - grantedMs(liveness)
  }

  /** Proposes long leases while default ones are too short for a node that should lead, and default ones afterwards. */
  #adjustLength(nowMs: number): void {
    const { settings, metadata } = this.#node
    const { version, newMs, longestMs } = metadata.leaseLength
    if (this.#length.version !== version) this.#length = { version, sinceMs: nowMs, checkedMs: nowMs }
    if (Math.abs(nowMs - this.#length.checkedMs) < lengthCheckMs) return
    this.#length.checkedMs = nowMs
    const { liveness, chain, slowdown } = settings
    const { all, isSick } = this.#ports.conditions
    // An unclean seal waits for a fixed time, within which the former writer's lease must end.
    const factor = Math.min(slowdown?.max ?? 1, chain.uncleanWaitMs / grantedMs(liveness))
    const isNeeded = factor > 1 && ![...nodesWith(all.symptoms, 'lease')].every(isSick)
    const wantedMs = isNeeded ? Math.floor(factor * liveness.sessionMs) : 0
    const isWaitedOut = longestMs > newMs && nowMs - this.#length.sinceMs >= grantedMs(liveness, longestMs)
    if (wantedMs === newMs && !isWaitedOut) return
    this.#proposals.tell({ do: 'setLeaseLength', version, newMs: wantedMs })
  }

  /**
   * Called on a Raft heartbeat. Sends a lease renewal that is nearly due together with the heartbeat response, which
   * saves the leader a wake-up.
   */
  heartbeat(): void {
    const nowMs = this.#nowMs
    this.#hold({ type: 'tick', nowMs, renewMs: this.#renewMs(nowMs) * earlyShare })
  }

  /**
   * The current lease renewal interval. The longer one applies only while most of the lease is left, so that a lost
   * renewal is repeated quickly.
   */
  #renewMs(nowMs: number): number {
    const { renewMs, sessionMs } = this.#node.settings.liveness
    const isSafe = this.#holder.untilMs - nowMs > (2 * sessionMs) / 3
    return isSafe && this.#ports.mayRenewSeldom() ? seldomFactor * renewMs : renewMs
  }

  noteAwaited(topicId: TopicId): void {
    if (this.#awaited.size < awaitedMax) this.#awaited.add(topicId)
  }

  applied(index: number): void {
    this.#hold({ type: 'applied', index })
  }

  /** Called when this node becomes leader. `lastIndex` is the end of its own Raft log. */
  lead(lastIndex: number): void {
    this.#inheritedIndex = lastIndex
    this.#length.version = -1
    this.#spaces.clear()
    this.#grant({ type: 'lead', nowMs: this.#nowMs, nodes: [...this.#node.metadata.nodes.keys()] })
  }

  retire(): void {
    this.#grant({ type: 'retire' })
  }

  peerDown(nodeId: NodeId): void {
    if (this.#node.isLeader) this.#grant({ type: 'peerDown', nodeId, nowMs: this.#nowMs })
  }

  takeRenewal(from: Peer, renewal: Renewal): void {
    const { incarnation, sentAtMs, isFull, wasFull, lacksStore, totalBytes, freeBytes, load } = renewal
    const { isLeader, metadata, peer, applied } = this.#node
    if (!isLeader || metadata.nodes.get(from.nodeId)?.incarnation !== incarnation) return
    this.#grant({ type: 'renewal', nodeId: from.nodeId, incarnation, nowMs: this.#nowMs })
    this.#ports.conditions.takeRenewal(from.nodeId, renewal)
    for (const topicId of renewal.awaited) this.#ports.onAwaited(topicId)
    this.#spaces.set(from.nodeId, { totalBytes, freeBytes })
    const withSender = (nodeIds: readonly NodeId[], isOne: boolean) => {
      const others = nodeIds.filter(nodeId => nodeId !== from.nodeId)
      return isOne ? [...others, from.nodeId] : others
    }
    this.#noteRoom(withSender(this.#full, isFull), withSender(this.#wereFull, wasFull))
    this.#withoutStore = withSender(this.#withoutStore, lacksStore)
    const knownThrough = Math.max(applied, this.#inheritedIndex)
    const balance = load === null ? null : this.#ports.onLoad(from.nodeId, load)
    // Backdate the lease to the last time that a majority confirmed this leader. A successor may have been elected just
    // after that, and waits only one lease duration from its election.
    const sinceMs = sentAtMs - this.#ports.unconfirmedMs()
    const ofNodes = { full: this.#full, wereFull: this.#wereFull, withoutStore: this.#withoutStore }
    const { slowdown, symptoms } = this.#ports.conditions.all
    const leaseMs = this.#knowsLength ? metadata.leaseLength.newMs : 0
    const grant = { incarnation, sentAtMs: sinceMs, knownThrough, ...ofNodes, balance, leaseMs, slowdown, symptoms }
    if (from.nodeId === peer.nodeId) this.granted(grant)
    else this.#node.tell(from.nodeId, { type: 'granted', ...grant })
  }

  granted(grant: Grant): void {
    const { sentAtMs, knownThrough, full, wereFull, withoutStore, balance, leaseMs } = grant
    if (!this.#node.isLeader) this.#ports.conditions.takeGrant(grant)
    if (!this.#node.isLeader) this.#withoutStore = withoutStore
    if (balance !== null) this.#ports.meter.told(balance)
    if (!this.#node.isLeader) this.#noteRoom(full, wereFull)
    this.#hold({ type: 'granted', sentAtMs, knownThrough, leaseMs })
  }

  freeSpaceOf(nodeId: NodeId): FreeSpace {
    if (this.#full.includes(nodeId)) return 'none'
    return this.#wereFull.includes(nodeId) ? 'passing' : 'lasting'
  }

  readonly lacksStore = (nodeId: NodeId): boolean => this.#withoutStore.includes(nodeId)

  readonly spaceOf = (nodeId: NodeId): Space | null => this.#spaces.get(nodeId) ?? null

  #noteRoom(full: readonly NodeId[], wereFull: readonly NodeId[]): void {
    this.#full = full
    this.#wereFull = wereFull
    this.#ports.onFull(full)
  }

  get #nowMs(): number {
    return this.#node.ports.clock.monotonicMs()
  }

  #hold(event: HolderEvent): void {
    const { sinceMs } = this.#holder
    const effects = holderStep(this.#holder, event)
    if (!this.#isForEver && sinceMs !== null && sinceMs !== this.#holder.sinceMs)
      this.#ports.conditions.noteLease(this.#nowMs - sinceMs)
    for (const effect of effects) {
      if (effect.do === 'lease') {
        if (!this.#isForEver) this.#ports.onLease(effect.untilMs)
      } else if (this.#node.isRegistered) this.#renew(effect.sentAtMs)
    }
  }

  #renew(sentAtMs: number): void {
    const { isLeader, leader, peer, ports } = this.#node
    const { isFull } = ports.storage
    const wasFull = !this.#fullDiskBackoff.check(isFull, sentAtMs) && !isFull
    const { totalBytes = 0, freeBytes = 0 } = ports.storage.space ?? {}
    const load = this.#ports.meter.report(sentAtMs)
    const own = {
      isFull,
      wasFull,
      lacksStore: !this.reachesStore,
      totalBytes,
      freeBytes,
      load,
      awaited: [...this.#awaited],
    }
    this.#awaited.clear()
    const renewal = { incarnation: peer.incarnation, sentAtMs, ...own, ...this.#ports.conditions.own }
    if (isLeader) this.takeRenewal(peer, renewal)
    else if (leader !== null) this.#node.tell(leader, { type: 'renew', ...renewal })
  }

  #grant(event: GrantorEvent): void {
    const { observer } = this.#node.ports
    for (const effect of grantorStep(this.grantor, event)) {
      const isUp = effect.do === 'returned'
      if (!isUp) observer?.onLeaseOver(effect)
      observer?.trace(() => `lease of node ${effect.nodeId} ${effect.do}`)
      this.#proposals.tell({ do: 'setNodeUp', nodeId: effect.nodeId, incarnation: effect.incarnation, isUp })
    }
  }
}
