/** A model of one partition on several nodes, whose backups are taken at any time and then planned like a restore. */
import assert from 'node:assert/strict'
import type { NodeId, Offset, SegmentId } from '../../../base/ids.ts'
import { isGivenUp, type Partition, type Replica, type Segment, segmentAt } from '../../../chain/segment.ts'
import { createPartition, isLost, openSegment } from '../../../cluster/chain-changes.ts'
import { restoreChain } from '../../../cluster/losses.ts'
import type { MetadataState } from '../../../cluster/metadata-state.ts'
import { disk, id } from '../../../cluster/testing/cluster.ts'
import { type InventorySources, inventoryOf } from '../inventory.ts'
import { type Plan, planRestore } from '../plan.ts'

/** `aborted` is a record of a transaction that the next `abort` ends. */
export interface Entry {
  readonly kind: 'value' | 'tombstone' | 'aborted' | 'abort'
  readonly key: string
}

interface Backup {
  readonly partition: Partition
  readonly nextSegmentId: number
  readonly logEnd: number
}

const replicaOf = (nodeId: number) => ({ nodeId, diskId: disk(nodeId), incarnation: 1 }) as Replica
const on = (nodes: readonly number[]) => ({ replicas: nodes.map(replicaOf), complete: nodes as NodeId[] })
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)

export class History {
  readonly log: Entry[] = []
  readonly backups = new Map<number, Backup>()
  partition = createPartition({ replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false })
  /** 0 lets the second round of compaction remove a tombstone. Null for a topic that is not compacted. */
  deleteRetentionMs: number | null = null
  isStateLog = false
  nextSegmentId = 1
  /** The offsets that each rewritten segment has kept. */
  readonly #kept = new Map<number, readonly number[]>()
  readonly #erased = new Set<number>()
  #cleanedTo = 0
  readonly #given = new Set<number>()
  readonly #finished = new Set<number>()

  constructor(nodes: readonly number[]) {
    this.#open(nodes)
  }

  /** Appends `a` as a value of key a, `-a` as its tombstone, `?a` as an aborted value, and `!` as the marker. */
  write(...words: string[]): this {
    const kinds = { '-': 'tombstone', '?': 'aborted', '!': 'abort' } as Record<string, Entry['kind']>
    for (const word of words) this.log.push({ kind: kinds[word[0] as string] ?? 'value', key: word.replace(/^\W/, '') })
    return this
  }

  roll(nodes: readonly number[]): this {
    const open = this.partition.chain.at(-1) as Segment
    const complete = open.replicas.map(({ nodeId }) => nodeId)
    const sealed = { ...open, state: 'sealed', end: this.log.length as Offset, complete, checksum: 1 } as const
    this.#set([...this.partition.chain.slice(0, -1), ...(sealed.end > open.base ? [sealed] : [])])
    this.#open(nodes)
    return this
  }

  move(index: number, nodes: readonly number[]): this {
    const segment = this.partition.chain[index]
    if (segment?.end != null) this.#set(this.partition.chain.with(index, { ...segment, ...on(nodes) }))
    return this
  }

  trim(start: number): this {
    this.partition = { ...this.partition, logStartOffset: start as Offset }
    this.#set(this.partition.chain.filter(({ end }) => end === null || end > start))
    return this
  }

  erase(): this {
    const { chain, logStartOffset } = this.partition
    const [first] = chain as [Segment]
    if (first.end === null || first.base >= logStartOffset) return this
    const isOriginal = !this.#kept.has(first.id) || this.#erased.has(first.id)
    const made = this.#replace([first], offset => offset >= logStartOffset)
    if (isOriginal) this.#erased.add(made)
    return this
  }

  /** One round, with a new segment for each `group` old ones. `between` runs after each swap. */
  compact(group = Number.POSITIVE_INFINITY, between = () => {}): this {
    const undecided = this.log.findIndex(({ kind }, at) => kind === 'aborted' && this.#markerOf(at) < 0)
    const run = this.partition.chain.filter(({ end }) => end !== null && (undecided < 0 || end <= undecided))
    const end = run.at(-1)?.end ?? 0
    const isKept = (offset: number) => {
      const { kind, key } = this.log[offset] as Entry
      if (kind === 'aborted' || kind === 'abort') return false
      if (kind === 'tombstone' && offset < this.#cleanedTo && this.deleteRetentionMs === 0) return false
      return !this.log.slice(offset + 1, end).some(one => one.key === key && one.kind !== 'aborted')
    }
    for (let from = 0; from < run.length; from += group) {
      this.#replace(run.slice(from, from + group), isKept)
      between()
    }
    this.#cleanedTo = Math.max(this.#cleanedTo, end)
    return this
  }

  backUp(...nodes: number[]): this {
    const { partition, nextSegmentId } = this
    for (const node of nodes) this.backups.set(node, { partition, nextSegmentId, logEnd: this.log.length })
    return this
  }

  /** Begins the new generation from the metadata of this node's backup, by default the newest. */
  restore(source = [...this.backups.keys()].at(-1) as number): this {
    const { partition } = this.backups.get(source) as Backup
    this.partition = { ...partition, leaderEpoch: 5000 as Partition['leaderEpoch'] }
    this.nextSegmentId += 1_000_000
    return this
  }

  giveUpNode(node: number): this {
    this.#given.add(node)
    return this
  }

  /** The node has settled all its partitions, and no longer tells of its backup. */
  finish(node: number): void {
    this.#finished.add(node)
  }

  /** Plans without the `absent` nodes, and applies the change. */
  async settle(...absent: number[]): Promise<Plan['kind']> {
    const present = [...this.backups].filter(([node]) => !absent.includes(node) && !this.#given.has(node))
    const inventories = await Promise.all(present.map(([node, backup]) => this.#inventory(node, backup)))
    const { partition, isStateLog, deleteRetentionMs } = this
    const about = { partition, inventories, isStateLog, deleteRetentionMs, nodes: this.#nodes, nowMs: 1 }
    const plan = planRestore({ ...about, absent: absent as NodeId[] })
    if (plan.kind !== 'change') return plan.kind
    const metadata = { nodes: this.#nodes, nextSegmentId: this.nextSegmentId } as MetadataState
    const changed = restoreChain(metadata, partition, {
      do: 'restoreChain',
      topicId: id(1),
      partition: 0,
      ...plan.command,
    })
    assert.ok(changed.ok, changed.ok ? '' : changed.message)
    this.partition = changed.partition
    this.nextSegmentId = metadata.nextSegmentId
    return plan.kind
  }

  /** The offsets of the records that a consumer of committed records gets once all gaps are given up. */
  read(): number[] {
    const { chain, logStartOffset } = this.partition
    const offsets = chain.flatMap(segment => {
      const holders = (segment.complete ?? segment.replicas.map(({ nodeId }) => nodeId)).filter(
        one => !this.#given.has(one),
      )
      const ends = holders.map(node => this.#endAt(node, segment.id) ?? segment.base)
      if (segment.end !== null) for (const end of ends) assert.equal(end, segment.end, 'a complete replica is whole')
      return this.#offsetsOf(segment, Math.max(segment.base, ...ends))
    })
    return offsets.filter(at => at >= logStartOffset && this.log[at]?.kind !== 'abort' && !this.#isHidden(at))
  }

  /** The offsets that some backup holds. */
  get held(): Set<number> {
    const ofNode = ([node, { partition }]: [number, Backup]) =>
      partition.chain.flatMap(segment => this.#offsetsOf(segment, this.#endAt(node, segment.id) ?? segment.base))
    return new Set([...this.backups].filter(([node]) => !this.#given.has(node)).flatMap(ofNode))
  }

  get gaps(): string[] {
    const lost = (segment: Segment) => isLost(segment, { nodes: this.#nodes })
    const gaps = this.partition.chain.filter(one => isGivenUp(one) || lost(one))
    return gaps.map(one => `${one.base} to ${one.end} ${lost(one) ? 'lost' : 'given up'}`)
  }

  /** An aborted record shows if the log goes on, without a gap, to a compacted segment in place of its marker. */
  #isHidden(offset: number): boolean {
    if (this.log[offset]?.kind !== 'aborted') return false
    const marker = this.#markerOf(offset)
    const segments = range(offset, Math.max(marker, offset) + 1).map(at => segmentAt(this.partition, at as Offset))
    const last = segments.at(-1)
    if (marker < 0 || last == null || segments.some(one => one?.complete?.length === 0)) return true
    return !this.#kept.has(last.id) || this.#erased.has(last.id)
  }

  #markerOf(offset: number): number {
    return this.log.findIndex(({ kind }, at) => at > offset && kind === 'abort')
  }

  get #nodes() {
    const nodeIds = [...this.backups.keys()].filter(node => !this.#given.has(node))
    const entries = nodeIds.map(node => [node, { ...replicaOf(node), state: 'active', role: 'both' }])
    return new Map(entries as never) as MetadataState['nodes']
  }

  #offsetsOf({ id: segment, base }: Segment, end: number): readonly number[] {
    return (this.#kept.get(segment) ?? range(base, end)).filter(offset => offset < end)
  }

  #heldAt(node: number, segment: number): Segment | undefined {
    const { chain } = (this.backups.get(node) as Backup).partition
    return chain.find(one => one.id === segment && one.replicas.some(({ nodeId }) => nodeId === node))
  }

  #endAt(node: number, segment: number): number | undefined {
    const held = this.#heldAt(node, segment)
    return held && (held.end ?? this.backups.get(node)?.logEnd)
  }

  async #inventory(node: number, backup: Backup) {
    const find = (segment: SegmentId) => {
      const held = this.#heldAt(node, segment)
      const nextOffset = this.#endAt(node, segment) ?? 0
      const isOpen = (at: number) =>
        this.log[at]?.kind === 'aborted' && !(this.#markerOf(at) > 0 && this.#markerOf(at) < nextOffset)
      const transactions = async () => ({ open: range(0, nextOffset).filter(isOpen) })
      const state = { nextOffset, holes: [], progress: {}, facts: { sealedEnd: held?.end }, transactions }
      const log = { summaryOf: async () => ({ bytes: 1, maxTimestamp: 0, checksum: 1 }) }
      return held && { log, replica: { ...state, holding: (task: () => unknown) => task() } }
    }
    const sources = {
      node: { peer: replicaOf(node), metadata: { nodes: this.#nodes, partition: () => this.partition } },
      replicas: { find, staged: new Set() },
      own: this.#finished.has(node) ? null : { nextSegmentId: backup.nextSegmentId, partition: () => backup.partition },
    } as unknown as InventorySources
    return {
      ...(await inventoryOf(sources, { topicId: id(1), index: 0 }, !this.#finished.has(node))),
      node: replicaOf(node),
    }
  }

  #open(nodes: readonly number[]): void {
    const ackQuorum = Math.floor(nodes.length / 2) + 1
    const next = { writer: nodes[0] as NodeId, writerIncarnation: 1, replicas: nodes.map(replicaOf), ackQuorum }
    const about = { id: this.nextSegmentId++ as SegmentId, base: this.log.length as Offset, writeEpoch: 1, nowMs: 0 }
    this.#set([...this.partition.chain, openSegment({ ...about, leaderEpoch: this.partition.leaderEpoch, next })])
  }

  #replace(old: readonly Segment[], isKept: (offset: number) => boolean): number {
    const made = this.nextSegmentId++ as SegmentId
    this.#kept.set(made, old.flatMap(one => this.#offsetsOf(one, one.end as number)).filter(isKept))
    const [first] = old as [Segment]
    const segment = { ...(old.at(-1) as Segment), id: made, base: first.base, sealReason: 'compaction' } as const
    const { chain } = this.partition
    this.#set(chain.toSpliced(chain.indexOf(first), old.length, segment))
    return made
  }

  #set(chain: readonly Segment[]): void {
    this.partition = { ...this.partition, chain }
  }
}
