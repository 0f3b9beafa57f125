/**
 * Does the brokers' tiering work in a simulated cluster. It uploads from complete replicas, merges uploaded objects,
 * deletes local replicas, forgets uploads that nodes still have, and deletes condemned objects. Occasionally it proposes
 * a command that must be refused, as a broker with stale metadata would.
 */

import type { Offset } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { isReleased, isUploaded, type Segment, type UploadedRange, uploadedEnd } from '../../src/chain/segment.ts'
import type { Command } from '../../src/cluster/commands.ts'
import { objectOf } from '../../src/cluster/uploaded-segments.ts'
import type { Serial } from './client-gateway.ts'
import type { Cluster } from './cluster.ts'
import type { SimNode } from './node.ts'

export class SimTiering {
  readonly #cluster: Cluster
  readonly #prng: Prng
  readonly #pauseMs: number
  readonly reached = { uploads: 0, merges: 0, releases: 0, forgotten: 0, deletions: 0 }
  #objects = 0
  #isStopped = false

  constructor(cluster: Cluster, prng: Prng, pauseMs: number) {
    this.#cluster = cluster
    this.#prng = prng
    this.#pauseMs = pauseMs
    this.#sleep()
  }

  stop(): void {
    this.#isStopped = true
  }

  #sleep(): void {
    this.#cluster.timeline.after(this.#pauseMs * 2 * this.#prng.float(), null, () => {
      if (this.#isStopped) return
      this.#work()
      this.#sleep()
    })
  }

  #work(): void {
    const nodes = this.#cluster.live.filter(({ chain }) => chain !== null)
    if (nodes.length === 0) return
    const node = this.#prng.pick(nodes)
    this.#remove(node)
    const index = this.#prng.between(0, this.#cluster.tuning.partitions)
    if (this.#prng.chance(0.1)) this.#askForTooMuch(node, index)
    const sealed = this.#sealed(node, index)
    const segment = sealed[Math.min(this.#prng.between(0, 4), sealed.length - 1)]
    if (segment === undefined) return
    if (!isUploaded(segment)) this.#upload(node, index, segment)
    else if (segment.archive.length > 1 && this.#prng.chance(0.5)) this.#merge(node, index, segment)
    else if (this.#prng.chance(0.2)) this.#forget(node, index, segment)
    else if (segment !== sealed.at(-1)) this.#release(node, index, segment)
  }

  /** The sealed segments that still have replicas on nodes. */
  #sealed(node: SimNode, index: number): readonly Segment[] {
    const chain = node.metadata.partition(this.#cluster.partitionId(index))?.chain ?? []
    return chain.filter(segment => segment.state === 'sealed' && !isReleased(segment))
  }

  #about(node: SimNode, index: number, { id }: Segment) {
    const version = node.metadata.partition(this.#cluster.partitionId(index))?.version ?? 0
    return { topicId: this.#cluster.topicId, partition: index, version, segment: id }
  }

  #upload(node: SimNode, index: number, segment: Segment): void {
    const { nodeId, disk } = node.host
    const from = uploadedEnd(segment)
    const isHere = node.chain?.segments.get(segment.id)?.sealedEnd === segment.end
    if (!isHere || !segment.complete?.includes(nodeId)) return
    const batches = disk.durable.read(segment.id, from, this.#prng.pick([1, 5000, 1 << 20]))
    const end = batches.at(-1)?.end
    if (end === undefined || batches[0]?.base !== from) return
    const serials = batches.flatMap(({ payload }) => (payload as { readonly serials: readonly Serial[] }).serials)
    const range = this.#put(node, from, end, serials)
    this.#later(() => {
      const now = this.#sealed(node, index).find(({ id }) => id === segment.id)
      if (now === undefined || uploadedEnd(now) !== from) return
      this.#propose(node, 'uploads', {
        do: 'setArchived',
        ...this.#about(node, index, now),
        archive: [...now.archive, range],
      })
    })
  }

  /** Replaces a segment's objects with a single one, which condemns the old objects. */
  #merge(node: SimNode, index: number, segment: Segment): void {
    const { base, end } = segment
    const all = this.#cluster.tieredStore.read(segment, base, Number.POSITIVE_INFINITY)
    if (end === null || all?.length !== end - base) return
    const range = this.#put(
      node,
      base,
      end,
      all.map(({ serial }) => serial),
    )
    this.#propose(node, 'merges', { do: 'setArchived', ...this.#about(node, index, segment), archive: [range] })
  }

  #release(node: SimNode, index: number, segment: Segment): void {
    this.#propose(node, 'releases', { do: 'releaseCopies', ...this.#about(node, index, segment) })
  }

  /** Forgets a segment's uploaded objects, as when tiering is disabled for a topic. */
  #forget(node: SimNode, index: number, segment: Segment): void {
    this.#propose(node, 'forgotten', { do: 'forgetArchive', ...this.#about(node, index, segment) })
  }

  /**
   * Proposes a command that must be refused: dropping an uploaded range, or deleting the replicas of a segment that is
   * not uploaded.
   */
  #askForTooMuch(node: SimNode, index: number): void {
    const chain = node.metadata.partition(this.#cluster.partitionId(index))?.chain ?? []
    if (chain.length === 0) return
    const segment = this.#prng.pick(chain)
    const about = this.#about(node, index, segment)
    const archive = segment.archive.slice(0, -1)
    if (segment.archive.length > 0) node.propose({ do: 'setArchived', ...about, archive }, () => {})
    else node.propose({ do: 'releaseCopies', ...about }, () => {})
  }

  /**
   * Deletes the objects that every running node knows to be condemned. A node that restarts later catches up before it
   * reads.
   */
  #remove(node: SimNode): void {
    const { live, tieredStore } = this.#cluster
    const seen = Math.min(...live.map(({ metadata }) => metadata.applied))
    const gone = [...node.metadata.condemned].filter(([, applied]) => applied <= seen).map(([key]) => key)
    if (gone.length === 0) return
    for (const key of gone) tieredStore.remove(`p${key.slice(key.lastIndexOf('.') + 1)}`)
    this.#propose(node, 'deletions', { do: 'forgetObjects', keys: gone })
  }

  #put(node: SimNode, base: Offset, end: Offset, serials: readonly Serial[]): UploadedRange {
    const object = `p${node.host.nodeId}-${node.incarnation}-${this.#objects++}`
    this.#cluster.tieredStore.put(object, serials)
    this.#cluster.note(`uploads ${objectOf(this.#cluster.partitionId(0), { object, base })}`)
    return { object, position: 64, length: serials.length, base, end, crc: 0, etag: '' }
  }

  #propose(node: SimNode, what: keyof SimTiering['reached'], command: Command): void {
    if (node.isGone) return
    node.propose(command, outcome => {
      if (outcome?.ok === true) this.reached[what] += 1
    })
  }

  #later(task: () => void): void {
    this.#cluster.timeline.after(this.#prng.float() * 200, null, task)
  }
}
