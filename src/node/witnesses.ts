/**
 * Detects a disk that has silently lost writes, as after a rollback to a snapshot. Raft and the segment chain rely on
 * disks never doing that.
 *
 * Each node reports to a few others how far its journal is durable. They keep that in memory, and send it back as the
 * first message of every new connection. So a node learns of its loss before it gets a vote request or a fence from a
 * node that knows of it.
 */
import type { NodeId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import type { Membership } from '../raft/membership.ts'
import type { PeerMessage } from './peer-messages.ts'
import type { NodeView } from './view.ts'

type Synced = Extract<PeerMessage, { readonly type: 'synced' }>

/** The reporting interval. A rollback by less than this may go undetected here. */
const tellMs = 250
const witnessesMax = 5

export class DiskRollbackDetector {
  readonly #node: NodeView
  /**
   * How far the journal was durable at startup. Writes of this process must not hide the loss of an earlier process's
   * writes.
   */
  readonly #groupAtStart: number
  /** Each other node's last report of how far its journal is durable. */
  readonly #heard = new Map<NodeId, Synced>()
  #toldGroup = -1
  #toldMs = Number.NEGATIVE_INFINITY

  constructor(node: NodeView) {
    this.#node = node
    this.#groupAtStart = this.#group
  }

  tick(nowMs: number, membership: Membership): void {
    const group = this.#group
    if (group === this.#toldGroup || nowMs - this.#toldMs < tellMs) return
    this.#toldGroup = group
    this.#toldMs = nowMs
    const { nodeId, diskId, incarnation } = this.#node.peer
    const others = membership.filter(seat => seat.nodeId !== nodeId)
    const votersFirst = others.toSorted((a, b) => +(b.role === 'voter') - +(a.role === 'voter'))
    for (const seat of votersFirst.slice(0, witnessesMax))
      this.#node.tell(seat.nodeId, { type: 'synced', diskId, incarnation, group })
  }

  gainPeer({ nodeId, diskId }: Peer): void {
    const heard = this.#heard.get(nodeId)
    if (heard?.diskId === diskId) this.#node.tell(nodeId, heard)
    // Report again, because the peer may have restarted and forgotten this node's last report.
    this.#toldGroup = -1
  }

  /** Handles a report of how far a journal is durable. Returns false if it proves that this node has lost writes. */
  take(from: Peer, message: Synced): boolean {
    const { diskId, incarnation } = this.#node.peer
    if (message.diskId === from.diskId) this.#heard.set(from.nodeId, message)
    if (message.diskId !== diskId) return true
    // A virtual machine that is rolled back with its memory continues as the same incarnation.
    return message.group <= (message.incarnation === incarnation ? this.#group : this.#groupAtStart)
  }

  get #group(): number {
    return this.#node.ports.storage.durableGroup ?? -1
  }
}
