/**
 * How many bytes of sealed segments leave a disk that fills, and where they may go. A disk above 85 % is brought down to 80 %, and no
 * other is brought above 75 % for it, so a segment that has moved has no reason to move again. Reports of free space lag behind the
 * moves; bytes are therefore counted against a plan, and the next plan waits until the disks show the result.
 */
import type { NodeId } from '../../base/ids.ts'

export interface Space {
  readonly totalBytes: number
  readonly freeBytes: number
}

export interface Spaces {
  /** As the nodes say; null for one that has not. */
  readonly spaceOf?: ((nodeId: NodeId) => Space | null) | undefined
}

const shares = { begins: 0.85, ends: 0.8, receives: 0.75 }
/** Replicas that were given up are deleted after a minute. */
const settlesMs = 120_000
const planMs = 1000

export class DiskRelief {
  /** Changes when other moves may be possible than before. */
  facts = ''
  #shares = new Map<NodeId, number>()
  readonly #excess = new Map<NodeId, number>()
  readonly #room = new Map<NodeId, number>()
  #lookedMs = Number.NEGATIVE_INFINITY
  #movedMs = Number.NEGATIVE_INFINITY

  /** `spaceOf` is null for a node that has not reported, or stores nothing. */
  update(nodeIds: Iterable<NodeId>, spaceOf: (nodeId: NodeId) => Space | null, nowMs: number): void {
    if (nowMs - this.#lookedMs < planMs) return
    this.#lookedMs = nowMs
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

  /** More bytes are to leave this node. */
  sheds(nodeId: NodeId): boolean {
    return this.#excess.has(nodeId)
  }

  /** Its replica goes first where there is one too many, and it gets a missing one last. */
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
