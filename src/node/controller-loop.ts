/**
 * The controller's loop, which runs while this node is the Raft leader. It periodically checks the cluster and issues
 * orders (`cluster/control/controller.ts`). It also changes Raft's members and voters, one step at a time
 * (`cluster/control/voters.ts`).
 */
import type { NodeId, TopicId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import { takeReport } from '../cluster/control/balancer.ts'
import { type Controller, control, createController, expedite } from '../cluster/control/controller.ts'
import { isLive } from '../cluster/control/liveness.ts'
import type { BalanceStatus, LoadReport } from '../cluster/control/load-reports.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { nextQuorumStep } from '../cluster/control/voters.ts'
import { holdingsOf, neededCount } from '../cluster/holdings.ts'
import type { MembershipChange } from '../raft/membership.ts'
import type { ClusterConditions } from './conditions/conditions.ts'
import type { NodeLeases } from './leases.ts'
import type { MetadataProposals } from './proposals.ts'
import type { RaftDriver } from './raft-driver.ts'
import type { NodeView } from './view.ts'

/**
 * A refused membership change (because the node has not caught up, for example) is retried after this delay, or at the
 * next controller check.
 */
const changePauseMs = 50
/** A transfer of leadership stops proposals for up to an election timeout, so one that fails is not repeated at once. */
const transferPauseMs = 2000
/** The check interval of an idle standalone broker. */
const quietControlMs = 10_000
/**
 * How long the result of checking whether a node is drained of replicas is cached, because that check scans all
 * segments.
 */
const drainCheckMs = 1000
const stuckMsMax = 5000

export interface ControlPorts {
  readonly conditions: Pick<ClusterConditions, 'slowdown' | 'isSick' | 'leadsLast' | 'isRelapsing' | 'cutPeersOf'>
  readonly isLeaving: (nodeId: NodeId) => boolean
  /** Delivers a controller order to this node's own replication state machine. */
  readonly onOrder: (order: ChainOrder) => void
}

export class ControllerLoop {
  readonly #node: NodeView
  readonly #raft: RaftDriver
  readonly #proposals: MetadataProposals
  readonly #leases: NodeLeases
  readonly #ports: ControlPorts
  #controller: Controller
  #checkedMs = Number.NEGATIVE_INFINITY
  /** When the controller last found work to do, or the metadata last changed. */
  #busyMs = 0
  #seen = -1
  #changeMs = Number.NEGATIVE_INFINITY
  #transferredMs = Number.NEGATIVE_INFINITY
  #transfers = 0
  /** When this leader last applied an entry, or had none to apply. */
  #progress = { applied: -1, atMs: 0 }
  /** For each member out of contact, when this leader lost contact with it. */
  readonly #downSinceMs = new Map<NodeId, number>()
  readonly #drains = new Map<NodeId, { readonly atMs: number; readonly isDrained: boolean }>()

  constructor(
    node: NodeView,
    deps: { readonly raft: RaftDriver; readonly proposals: MetadataProposals; readonly leases: NodeLeases },
    ports: ControlPorts,
  ) {
    this.#node = node
    this.#raft = deps.raft
    this.#proposals = deps.proposals
    this.#leases = deps.leases
    this.#ports = ports
    this.#controller = createController(node.settings.controller)
  }

  /**
   * Called when this node becomes leader. The controller starts with empty state, and reaches the same decisions as the
   * previous one.
   */
  lead(): void {
    this.#controller = createController(this.#node.settings.controller)
    this.#checkedMs = Number.NEGATIVE_INFINITY
    this.#changeMs = Number.NEGATIVE_INFINITY
    this.#downSinceMs.clear()
    this.#progress = { applied: -1, atMs: 0 }
  }

  tick(nowMs: number): void {
    if (!this.#node.isLeader) return
    if (nowMs - this.#checkedMs >= this.#pauseMs(nowMs)) this.#check(nowMs)
    if (nowMs >= this.#changeMs) this.repairMembership()
    this.#leaveIfStuck(nowMs)
  }

  /**
   * Transfers the leadership if this leader is sick or its disk is stuck. Followers can commit Raft entries without that
   * disk, but the leader applies only entries that it has synced itself, so the controller can make no decisions.
   */
  #leaveIfStuck(nowMs: number): void {
    const { applied, commit, membership } = this.#raft
    if (applied >= commit || applied !== this.#progress.applied) this.#progress = { applied, atMs: nowMs }
    const { isSick, slowdown } = this.#ports.conditions
    const isStuck = nowMs - this.#progress.atMs >= stuckMsMax * slowdown
    if (!isStuck && !isSick(this.#node.peer.nodeId)) return
    const others = membership.filter(({ nodeId, role }) => role === 'voter' && nodeId !== this.#node.peer.nodeId)
    const successors = others.map(({ nodeId }) => nodeId).filter(nodeId => this.#isInContact(nodeId))
    this.#transfer(isStuck ? successors : successors.filter(nodeId => !isSick(nodeId)), nowMs)
  }

  takeLoad(nodeId: NodeId, load: LoadReport): BalanceStatus {
    return takeReport(this.#controller.balancer, nodeId, load, this.#node.ports.clock.monotonicMs())
  }

  expedite(topicId: TopicId): void {
    expedite(this.#controller, this.#node.metadata, topicId, this.#node.ports.clock.monotonicMs())
  }

  /** Takes the next step towards the members and voters that the cluster should have. */
  repairMembership(): void {
    if (!this.#node.isLeader) return
    const nowMs = this.#node.ports.clock.monotonicMs()
    this.#changeMs = nowMs + Math.min(changePauseMs, this.#node.settings.controlMs)
    const { metadata, peer, settings } = this.#node
    const { membership } = this.#raft
    const down = this.#downSinceMs
    for (const { nodeId } of membership) {
      if (this.#isInContact(nodeId)) down.delete(nodeId)
      else if (!down.has(nodeId)) down.set(nodeId, nowMs)
    }
    const step = nextQuorumStep({
      metadata,
      membership,
      leader: peer.nodeId,
      isLive: nodeId => !down.has(nodeId),
      isAbsent: nodeId => nowMs - (down.get(nodeId) ?? nowMs) >= settings.controller.voterAbsenceMs,
      isDrained: nodeId => this.#isDrained(nodeId, nowMs),
    })
    if (step.do === 'change') this.#change(step.choices)
    else this.#transfer(step.successors, nowMs)
  }

  #isDrained(nodeId: NodeId, nowMs: number): boolean {
    const known = this.#drains.get(nodeId)
    if (known !== undefined && nowMs - known.atMs < drainCheckMs) return known.isDrained
    const isDrained = neededCount(holdingsOf(this.#node.metadata, nodeId)) === 0
    this.#drains.set(nodeId, { atMs: nowMs, isDrained })
    return isDrained
  }

  /**
   * Whether the node has renewed its lease with this leader. The initial lease that a new leader grants to every node
   * does not count as contact.
   */
  #isInContact(nodeId: NodeId): boolean {
    if (nodeId === this.#node.peer.nodeId) return true
    const { grantor } = this.#leases
    return isLive(grantor, nodeId) && grantor.nodes.get(nodeId)?.incarnation !== null && !this.#ports.isLeaving(nodeId)
  }

  #transfer(successors: readonly NodeId[], nowMs: number): void {
    if (successors.length === 0 || nowMs - this.#transferredMs < transferPauseMs) return
    this.#transferredMs = nowMs
    this.#raft.feed({ type: 'transfer', to: successors[this.#transfers++ % successors.length] as NodeId })
  }

  /** Proposes the first of these changes that the Raft core accepts. */
  #change([change, ...others]: readonly MembershipChange[]): void {
    if (change === undefined) return
    this.#raft.changeMembership(change, reason => {
      if (reason === 'notCaughtUp' || reason === 'impossible') this.#change(others)
    })
  }

  #pauseMs(nowMs: number): number {
    const { settings, metadata, others } = this.#node
    if (metadata.applied !== this.#seen) this.#busyMs = nowMs
    this.#seen = metadata.applied
    // Waiting partitions get their orders only in a round, and the number in progress is bounded anyway.
    if (this.#controller.queue.hasBacklog) return settings.controlMs
    const isQuiet = others.length === 0 && nowMs - this.#busyMs > quietControlMs
    return isQuiet ? quietControlMs : settings.controlMs * this.#ports.conditions.slowdown
  }

  #check(nowMs: number): void {
    this.#checkedMs = nowMs
    const { metadata, peer, ports } = this.#node
    const { grantor, spaceOf, lacksStore } = this.#leases
    const { isLeaving } = this.#ports
    const freeSpaceOf = (nodeId: NodeId) => this.#leases.freeSpaceOf(nodeId)
    const wallMs = ports.clock.nowMs()
    const { leadsLast: isSick, isRelapsing, cutPeersOf, slowdown } = this.#ports.conditions
    const ofNodes = { isLeaving, freeSpaceOf, spaceOf, lacksStore, isSick, isRelapsing, cutPeersOf, slowdown }
    const orders = control(this.#controller, { metadata, grantor, nowMs, wallMs, ...ofNodes })
    if (orders.length > 0) this.#busyMs = nowMs
    for (const order of orders) {
      // Do not purge a deleted topic from the metadata while it still has files on this node, because only the metadata
      // records that those files exist.
      if (
        order.do === 'propose' &&
        order.command.do === 'purgeTopic' &&
        ports.storage.hasFilesOf(order.command.topicId)
      )
        continue
      if (order.do === 'propose') this.#proposals.tell(order.command)
      else this.#give(order.to, order.event, peer)
    }
  }

  #give(to: Peer['nodeId'], event: ChainOrder, self: Peer): void {
    const { metadata, ports } = this.#node
    ports.observer?.trace(() => `orders node ${to}: ${event.type}`)
    const incarnation = metadata.nodes.get(to)?.incarnation ?? 0
    if (to === self.nodeId) this.#ports.onOrder(event)
    else this.#node.tell(to, { type: 'order', incarnation, event })
  }
}
