/**
 * What a node does while it leads Raft: looks at everything every so often and gives orders (`cluster/control/controller.ts`), and lets
 * new nodes in among the members, a step at a time.
 */
import type { NodeId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import { type ChainOrder, type Controller, control, createController } from '../cluster/control/controller.ts'
import { noDisk } from '../cluster/losses.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Membership, MembershipChange } from '../raft/membership.ts'
import type { Leases } from './leases.ts'
import type { Proposals } from './proposals.ts'
import type { RaftDriver } from './raft-driver.ts'
import type { NodeView } from './view.ts'

/** A change of members that was refused (the node has not caught up, say) is tried again after this, or with the next look. */
const changePauseMs = 50
/** By itself and with nothing to do, a node looks for work so seldom. */
const quietControlMs = 10_000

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
  }

  tick(nowMs: number): void {
    if (!this.#node.isLeader) return
    if (nowMs - this.#lookedMs >= this.#pauseMs(nowMs)) this.#look(nowMs)
    if (nowMs >= this.#changeMs) this.repairMembership()
  }

  /** A node that came back with another disk takes the place of its former self among the voters. */
  repairMembership(): void {
    if (!this.#node.isLeader) return
    const nowMs = this.#node.ports.clock.monotonicMs()
    this.#changeMs = nowMs + Math.min(changePauseMs, this.#node.settings.controlMs)
    this.#change(membershipChanges(this.#raft.membership, this.#node.metadata))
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
    const { grantor } = this.#leases
    const { isLeaving } = this.#ports
    const roomOf = (nodeId: NodeId) => this.#leases.roomOf(nodeId)
    const wallMs = ports.clock.nowMs()
    const orders = control(this.#controller, { metadata, grantor, nowMs, wallMs, isLeaving, roomOf })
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

/**
 * The steps towards having every registered node, with the disk that it has now, among the voters; the first first, though any
 * may be taken before another that does not come off.
 */
function membershipChanges(membership: Membership, metadata: Metadata): MembershipChange[] {
  const changes: MembershipChange[] = []
  for (const { nodeId, diskId } of membership) {
    const node = metadata.nodes.get(nodeId)
    if (node !== undefined && node.diskId !== diskId) changes.push({ kind: 'remove', member: { nodeId, diskId } })
  }
  // A former self may have a vote that counts: first it goes.
  if (changes.length > 0) return changes
  for (const [nodeId, { diskId }] of metadata.nodes) {
    const seat = membership.find(other => other.nodeId === nodeId)
    // Whether it is up does not matter: one that is no member does not know the leader, and so gets no lease.
    if (seat?.role === 'voter' || diskId === noDisk) continue
    changes.push({ kind: seat === undefined ? 'addLearner' : 'promote', member: { nodeId, diskId } })
  }
  return changes
}
