/** A simulated machine: a disk, a clock and, most of the time, a node that runs on them. */
import type { DiskId, NodeId } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { NodeClock } from './clock.ts'
import { type DiskSettings, SimDisk } from './disk.ts'
import type { Owner, Timeline } from './timeline.ts'

export class Host<Node = unknown> {
  readonly nodeId: NodeId
  readonly timeline: Timeline
  readonly clock: NodeClock
  disk: SimDisk
  node: Node | null = null
  starts = 0
  /** Whether the node is a founding member, known to all from the start. A node on a new disk has to join instead. */
  isFounder = true
  /** Whether the last process exit left its unsealed segments clean or dirty. */
  standing: 'clean' | 'dirty' = 'clean'
  /** Until this time the process is alive but does nothing, as in a long pause of its event loop or of the machine. */
  stalledUntilMs = 0
  /** If true, the disk has space for the node's own state, but not for batches from other writers. */
  isFull = false
  readonly #prng: Prng
  readonly #asleep: { readonly owner: Owner; readonly run: () => void }[] = []

  constructor(nodeId: NodeId, timeline: Timeline, prng: Prng, disk: DiskSettings) {
    this.nodeId = nodeId
    this.timeline = timeline
    this.#prng = prng
    this.clock = new NodeClock(timeline, prng.between(0, 1_000_000))
    this.disk = new SimDisk(timeline, prng.fork(), disk)
  }

  get isStalled(): boolean {
    return this.timeline.nowMs < this.stalledUntilMs
  }

  newDiskId(): DiskId {
    return this.#prng.bytes(16).toString('hex') as DiskId
  }

  /** Runs an event now, or queues it in order while the process is stalled. */
  whenAwake(owner: Owner, run: () => void): void {
    if (!this.isStalled) run()
    else this.#asleep.push({ owner, run })
  }

  stall(forMs: number): void {
    const wasStalled = this.isStalled
    this.stalledUntilMs = Math.max(this.stalledUntilMs, this.timeline.nowMs + forMs)
    if (!wasStalled) this.#wakeLater()
  }

  #wakeLater(): void {
    this.timeline.after(this.stalledUntilMs - this.timeline.nowMs, null, () => {
      if (this.isStalled) this.#wakeLater()
      else for (const { owner, run } of this.#asleep.splice(0)) if (!owner.isGone) run()
    })
  }
}
