/**
 * What a node does while it leads Raft: looks at everything every so often and gives orders (`cluster/control/controller.ts`), and changes
 * the members and voters of Raft, a step at a time (`cluster/control/voters.ts`).
 */
import type { NodeId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import { takeReport } from '../cluster/control/balancer.ts'
import { type Controller, control, createController } from '../cluster/control/controller.ts'
import { isLive } from '../cluster/control/liveness.ts'
import type { BalanceStatus, LoadReport } from '../cluster/control/load-reports.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { nextQuorumStep } from '../cluster/control/voters.ts'
import { holdingsOf, neededCount } from '../cluster/holdings.ts'
import type { MembershipChange } from '../raft/membership.ts'
import type { Leases } from './leases.ts'
import type { Proposals } from './proposals.ts'
import type { RaftDriver } from './raft-driver.ts'
import type { NodeView } from './view.ts'

/** A change of members that was refused (the node has not caught up, say) is tried again after this, or with the next look. */
const changePauseMs = 50
/** A transfer of leadership stops proposals for up to an election timeout, so one that fails is not repeated at once. */
const transferPauseMs = 2000
/** By itself and with nothing to do, a node looks for work so seldom. */
const quietControlMs = 10_000
/** A look at a drain goes through all segments. */
const drainLookMs = 1000
const stuckMsMax = 5000

export interface ControlPorts {
  readonly isLeaving: (nodeId: NodeId) => boolean
  /** For this node's own chain core. */
  readonly onOrder: (order: ChainOrder) => void
}

export class ControlLoop {
  readonly #node: NodeView
  readonly #raft: RaftDriver
  readonly #proposals: Proposals
  readonly #leases: Leases
  readonly #ports: ControlPorts
  #controller: Controller
  #lookedMs = Number.NEGATIVE_INFINITY
  /** When something was last found to be done, or the metadata had changed. */
  #busyMs = 0
  #seen = -1
  #changeMs = Number.NEGATIVE_INFINITY
  #transferredMs = Number.NEGATIVE_INFINITY
  #transfers = 0
  /** When this leader last applied an entry, or had none to apply. */
  #progress = { applied: -1, atMs: 0 }
  /** Since when this leader has had no contact with a member. */
  readonly #downSinceMs = new Map<NodeId, number>()
  readonly #drains = new Map<NodeId, { readonly atMs: number; readonly isDrained: boolean }>()

  constructor(
    node: NodeView,
    parts: { readonly raft: RaftDriver; readonly proposals: Proposals; readonly leases: Leases },
    ports: ControlPorts,
  ) {
    this.#node = node
    this.#raft = parts.raft
    this.#proposals = parts.proposals
    this.#leases = parts.leases
    this.#ports = ports
    this.#controller = createController(node.settings.controller)
  }

  /** It begins with nothing, and comes to the same as the leader before. */
  lead(): void {
    this.#controller = createController(this.#node.settings.controller)
    this.#lookedMs = Number.NEGATIVE_INFINITY
    this.#changeMs = Number.NEGATIVE_INFINITY
    this.#downSinceMs.clear()
    this.#progress = { applied: -1, atMs: 0 }
  }

  tick(nowMs: number): void {
    if (!this.#node.isLeader) return
    if (nowMs - this.#lookedMs >= this.#pauseMs(nowMs)) this.#look(nowMs)
    if (nowMs >= this.#changeMs) this.repairMembership()
    this.#leaveIfStuck(nowMs)
  }

  /** The followers commit without the leader's disk, but it applies only what that has synced. Until then it decides nothing. */
  #leaveIfStuck(nowMs: number): void {
    const { applied, commit, membership } = this.#raft
    if (applied >= commit || applied !== this.#progress.applied) this.#progress = { applied, atMs: nowMs }
    if (nowMs - this.#progress.atMs < stuckMsMax) return
    const others = membership.filter(({ nodeId, role }) => role === 'voter' && nodeId !== this.#node.peer.nodeId)
    const successors = others.map(({ nodeId }) => nodeId).filter(nodeId => this.#isInContact(nodeId))
    this.#transfer(successors, nowMs)
  }

  takeLoad(nodeId: NodeId, load: LoadReport): BalanceStatus {
    return takeReport(this.#controller.balancer, nodeId, load, this.#node.ports.clock.monotonicMs())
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
    if (known !== undefined && nowMs - known.atMs < drainLookMs) return known.isDrained
    const isDrained = neededCount(holdingsOf(this.#node.metadata, nodeId)) === 0
    this.#drains.set(nodeId, { atMs: nowMs, isDrained })
    return isDrained
  }

  /** The session that a new leader grants to every node is no sign of life. */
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

  /** The first that the core takes. */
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
    const isQuiet = others.length === 0 && nowMs - this.#busyMs > quietControlMs
    return isQuiet ? quietControlMs : settings.controlMs
  }

  #look(nowMs: number): void {
    this.#lookedMs = nowMs
    const { metadata, peer, ports } = this.#node
    const { grantor, spaceOf, lacksStore } = this.#leases
    const { isLeaving } = this.#ports
    const roomOf = (nodeId: NodeId) => this.#leases.roomOf(nodeId)
    const wallMs = ports.clock.nowMs()
    const ofNodes = { isLeaving, roomOf, spaceOf, lacksStore }
    const orders = control(this.#controller, { metadata, grantor, nowMs, wallMs, ...ofNodes })
    if (orders.length > 0) this.#busyMs = nowMs
    for (const order of orders) {
      // The metadata is what knows of the files of a deleted topic.
      if (order.do === 'propose' && order.command.do === 'purgeTopic' && ports.store.hasFilesOf(order.command.topicId))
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
