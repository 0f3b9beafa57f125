/**
 * Decides how many bytes of sealed segments move off a disk that is filling up, and where they may go. A disk above 85%
 * is brought down to 80%, and no target is filled above 75%, so a moved segment has no reason to move again. The nodes'
 * reports of free space lag behind the moves. So each node gets a budget of bytes to shed or receive, and new budgets
 * are computed only when the reports show the result.
 */
import type { NodeId } from '../../base/ids.ts'

export interface Space {
  readonly totalBytes: number
  readonly freeBytes: number
}

export interface Spaces {
  /** The disk space that a node reports. Null if it has not reported. */
  readonly spaceOf?: ((nodeId: NodeId) => Space | null) | undefined
}

const shares = { begins: 0.85, ends: 0.8, receives: 0.75 }
/**
 * The wait after the last segment move before the free space reports are trusted again. Removed replicas are deleted
 * from disk only after a minute.
 */
const settlesMs = 120_000
const planMs = 1000

export class DiskUsageBalancer {
  /** A fingerprint of the disks' usage. When it changes, the controller checks again which segments can move. */
  facts = ''
  #shares = new Map<NodeId, number>()
  readonly #excess = new Map<NodeId, number>()
  readonly #room = new Map<NodeId, number>()
  #checkedMs = Number.NEGATIVE_INFINITY
  #movedMs = Number.NEGATIVE_INFINITY

  /**
   * Reads the nodes' disk usage, and computes how many bytes each should shed or may receive. `spaceOf` returns null
   * for a node that has not reported or stores no replicas.
   */
  update(nodeIds: Iterable<NodeId>, spaceOf: (nodeId: NodeId) => Space | null, nowMs: number): void {
    if (nowMs - this.#checkedMs < planMs) return
    this.#checkedMs = nowMs
    const isPlanning = nowMs - this.#movedMs >= settlesMs
    if (isPlanning) for (const plan of [this.#excess, this.#room]) plan.clear()
    this.#shares = new Map()
    for (const nodeId of nodeIds) {
      const { totalBytes = 0, freeBytes = 0 } = spaceOf(nodeId) ?? {}
      if (totalBytes <= 0) continue
      const share = 1 - freeBytes / totalBytes
      this.#shares.set(nodeId, share)
      if (share <= shares.ends) this.#excess.delete(nodeId)
      if (isPlanning && share > shares.begins) this.#excess.set(nodeId, (share - shares.ends) * totalBytes)
      if (isPlanning && share < shares.receives) this.#room.set(nodeId, (shares.receives - share) * totalBytes)
    }
    const step = (share: number) => (this.#excess.size > 0 ? Math.floor(share * 20) : +(share < shares.receives))
    this.facts = `${[...this.#excess.keys()]} ${Array.from(this.#shares, ([id, share]) => `${id}:${step(share)}`)}`
  }

  /** Whether more bytes should move off this node. */
  sheds(nodeId: NodeId): boolean {
    return this.#excess.has(nodeId)
  }

  /**
   * Whether the node's disk is too full to receive segments from other full disks. Such a node is the first to lose a
   * surplus replica and the last to get a missing one.
   */
  isCrowded(nodeId: NodeId): boolean {
    return (this.#shares.get(nodeId) ?? 0) > shares.receives
  }

  shareOf(nodeId: NodeId): number {
    return this.#shares.get(nodeId) ?? 0
  }

  fits(nodeId: NodeId, bytes: number): boolean {
    return (this.#room.get(nodeId) ?? -1) >= bytes && !this.isCrowded(nodeId)
  }

  move(from: NodeId, to: NodeId, bytes: number, nowMs: number): void {
    const left = (this.#excess.get(from) ?? 0) - bytes
    if (left > 0) this.#excess.set(from, left)
    else this.#excess.delete(from)
    this.#room.set(to, (this.#room.get(to) ?? 0) - bytes)
    this.stillMoving(nowMs)
  }

  stillMoving(nowMs: number): void {
    this.#movedMs = nowMs
  }
}
