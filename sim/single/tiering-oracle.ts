/**
 * Checks the invariants of tiered storage while a node uses it. The checks inspect the object store and the metadata
 * directly, independently of the code that uploads and deletes.
 *
 * - A1 Named exists: every object that a segment's record or the newest metadata snapshot names is in the store.
 * - A2 Covered stays: the uploaded range of a segment only grows, until the log start offset passes it or its topic
 *   stops using the store.
 * - A3 No last copy: a segment without replicas on disk is fully uploaded, and a metadata snapshot in the store says
 *   so.
 *
 * The simulated store itself checks A6 (one key never has two contents). The other invariants show in what clients
 * read.
 */

import { ropeOf } from '../../src/base/rope.ts'
import { isDiskless, isGivenUp, isUploaded, partitionKey, type Segment, uploadedEnd } from '../../src/chain/segment.ts'
import type { Metadata } from '../../src/cluster/metadata.ts'
import { decodeMetadata } from '../../src/cluster/snapshot.ts'
import type { Topic } from '../../src/cluster/state/topics.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { parseMetadataKey, parsePartitionKey, partitionObjectKey } from '../../src/objects/keys.ts'
import { decodeCommands, parseLogKey } from '../../src/objects/metadata-log.ts'
import { decodeClusterSnapshot } from '../../src/objects/metadata-snapshot.ts'
import type { Scheduler } from '../testing/scheduler.ts'

/** What the oracle needs from a simulation of one node or of a cluster. */
export interface TieringOracleDeps {
  readonly bucket: SimulatedBucket | null
  readonly scheduler: Scheduler
  /** Null while no metadata is available. */
  readonly process: { readonly node: { readonly metadata: () => Metadata } } | null
  count(what: string): void
  broken(kind: string, text: string): void
}

const quietChecks = 50
/** Limit on metadata snapshots in the store: three that are retained, and one that has just been put. */
const copiesMax = 4

export interface ObjectOfRecord {
  readonly key: string
  readonly partition: string
  readonly records: readonly [number, number]
  /** Whether its records also have a replica on disk. */
  readonly isOnDisk: boolean
}

export class TieringOracle {
  /** The metadata from which another node was restored while this node keeps running. A1 must hold for it too. */
  heir: Metadata | null = null
  readonly #world: TieringOracleDeps
  /** The end of the uploaded range, by segment id. */
  readonly #covered = new Map<number, number>()
  /** Each topic at the previous check. */
  readonly #topics = new Map<string, Topic>()
  readonly #restored = new Set<number>()
  #newestKey = ''
  #newest: Metadata | null = null

  constructor(world: TieringOracleDeps) {
    this.#world = world
  }

  /** Runs the checks periodically until the run ends, and less often while nothing seems to change. */
  watch(everyMs: number): void {
    let seen = ''
    let passedOver = 0
    const check = () => {
      const { bucket, process } = this.#world
      const now = `${process?.node.metadata().applied} ${bucket?.objects.size}`
      passedOver = now === seen ? passedOver + 1 : 0
      seen = now
      if (passedOver % quietChecks === 0) this.check()
      this.#world.scheduler.after(everyMs, check)
    }
    this.#world.scheduler.after(everyMs, check)
  }

  /**
   * Call this after all disks were lost and restored. It exempts the existing segments from A3, because they lost their
   * replicas without being released.
   */
  restored(): void {
    const metadata = this.#world.process?.node.metadata()
    for (const { segment } of metadata === undefined ? [] : segmentsOf(metadata)) this.#restored.add(segment.id)
  }

  check(): void {
    const { bucket, process } = this.#world
    if (bucket === null || process === null) return
    const metadata = process.node.metadata()
    const newest = this.newestSnapshot()
    this.#checkNamed(metadata, 'a record')
    if (newest !== null) this.#checkNamed(newest, 'the newest copy of the metadata')
    if (this.heir !== null) this.#checkNamed(this.heir, 'who restored the cluster')
    for (const named of segmentsOf(metadata)) {
      const { segment, name } = named
      const covered = uploadedEnd(segment)
      if (covered < (this.#covered.get(segment.id) ?? 0) && !named.isExpired && !this.#mayHaveLeft(metadata, named))
        this.#world.broken('covered less', `${name} ends at ${covered}`)
      if (segment.sealReason === 'merge' && !isDiskless(segment) && !this.#covered.has(segment.id))
        this.#world.count(`tiered merges ${segment.replicas.length > 0 ? 'with' : 'without'} replicas`)
      this.#covered.set(segment.id, covered)
      const isReleased =
        segment.state === 'sealed' &&
        segment.replicas.length === 0 &&
        segment.end !== segment.base &&
        !isGivenUp(segment) &&
        // A segment with `tidelog.flush=store` may lose its cache copy at any time. The journal holds its records until
        // a trim is stored.
        !isDiskless(segment) &&
        !this.#restored.has(segment.id)
      if (isReleased) this.#checkReleased(named, newest)
    }
    for (const topic of metadata.topics.values()) this.#topics.set(topic.id, topic)
  }

  /**
   * Whether the segment may have left the store: its topic is no longer tiered or diskless, perhaps only between two
   * checks, and enough replicas have it.
   */
  #mayHaveLeft({ topics }: Metadata, { segment, partition }: Named): boolean {
    const topic = [...topics.values()].find(({ id }) => partition.startsWith(id))
    if (topic === undefined || isDiskless(segment)) return false
    const before = this.#topics.get(topic.id) ?? topic
    const settings = [before, topic].map(({ configs }) => [
      configs.get('remote.storage.enable'),
      configs.get('tidelog.flush'),
    ])
    if (settings.flat().every(value => value === undefined)) return false
    // It takes two changes to disable the store and enable it again.
    const wasDisabled =
      settings.some(([isTiered, flush]) => isTiered !== 'true' && flush !== 'store') ||
      topic.version > before.version + 1
    return wasDisabled && (segment.complete?.length ?? 0) >= segment.ackQuorum
  }

  #checkReleased({ segment, name, partition }: Named, newest: Metadata | null): void {
    this.#world.count('looks at released segments')
    if (!isUploaded(segment)) this.#world.broken('last copy', `${name} has no copy and is not archived whole`)
    // The stored metadata may still have the segments that a rewrite has replaced.
    const isPart = (one: Named) =>
      one.partition === partition &&
      one.segment.base < (segment.end ?? 0) &&
      (one.segment.end ?? Infinity) > segment.base
    const isMeant = (one: Named) => (segment.originId === undefined ? one.segment.id === segment.id : isPart(one))
    const told = newest === null ? [] : segmentsOf(newest).filter(isMeant)
    if (told.length === 0 || !told.every(one => isUploaded(one.segment))) {
      this.#world.broken('last copy', `${name} has no copy, and no copy of the metadata says that the store has it`)
    }
  }

  #checkNamed(metadata: Metadata, who: string): void {
    const { objects, lost } = this.#world.bucket as SimulatedBucket
    for (const { segment, name, keys } of segmentsOf(metadata, this.#clusterId)) {
      for (const key of keys) {
        if (!objects.has(key) && !lost.has(key))
          this.#world.broken('missing object', `${who} names ${key} of ${name} in ${segment.state}`)
      }
    }
  }

  /** The cluster id, taken from the prefix of the newest metadata snapshot's key. */
  get #clusterId(): string {
    return this.#newestKey.slice(0, Math.max(this.#newestKey.indexOf('/'), 0))
  }

  /**
   * A12 Bounded: once all faults have ended, objects marked for deletion must be deleted, and so must the leftovers of
   * late and repeated puts. Returns null if that is done, and otherwise describes the excess.
   */
  excess(): string | null {
    const { bucket, process } = this.#world
    if (bucket === null || process === null) return null
    const metadata = process.node.metadata()
    this.newestSnapshot()
    const named = new Set<string>()
    const reached = new Map<string, number>()
    for (const { segment, keys, partition } of segmentsOf(metadata, this.#clusterId)) {
      for (const key of keys) named.add(key)
      if (keys.length > 0) reached.set(partition, uploadedEnd(segment))
    }
    const keys = [...bucket.objects.keys()]
    const orphans = keys.filter(key => {
      const object = parsePartitionKey(key)
      return object !== null && !named.has(key) && object.base < (reached.get(partitionKey(object.partition)) ?? 0)
    })
    const copies = keys.filter(key => parseMetadataKey(key)?.kind === 'copy')
    if (metadata.condemned.size === 0 && orphans.length === 0 && copies.length <= copiesMax) return null
    return `${metadata.condemned.size} condemned objects, ${orphans.length} that nobody names (${orphans[0]}), ${copies.length} copies of the metadata`
  }

  /** The objects that the running node's metadata names. */
  objects(): ObjectOfRecord[] {
    const metadata = this.#world.process?.node.metadata()
    this.newestSnapshot()
    return (metadata === undefined ? [] : segmentsOf(metadata, this.#clusterId)).flatMap(
      ({ segment: { archive, replicas }, partition, keys }) =>
        archive.map(({ base, end }, i) => ({
          key: keys[i] ?? '',
          partition,
          records: [base, end] as const,
          isOnDisk: replicas.length > 0,
        })),
    )
  }

  newestSnapshot(): Metadata | null {
    const { objects } = this.#world.bucket as SimulatedBucket
    const keys = [...objects.keys()].filter(key => parseMetadataKey(key)?.kind === 'copy').sort()
    const key = keys.at(-1)
    if (key === undefined) return null
    if (key !== this.#newestKey) {
      this.#newestKey = key
      const bytes = ropeOf(objects.get(key)?.bytes ?? Buffer.alloc(0))
      this.#newest = decodeMetadata(decodeClusterSnapshot(bytes, key, key.slice(0, key.indexOf('/'))).saved.state)
    }
    this.#applyLog(this.#newest as Metadata)
    return this.#newest
  }

  /** A restore applies the metadata log on top of the snapshot. */
  #applyLog(state: Metadata): void {
    const { objects } = this.#world.bucket as SimulatedBucket
    for (const [name, { bytes }] of objects) {
      const key = parseLogKey(name, bytes.length)
      if (key?.era !== state.era || key.first > state.applied + 1 || key.last <= state.applied) continue
      const commands = decodeCommands(bytes, this.#clusterId, key)
      for (const command of commands.slice(state.applied + 1 - key.first)) state.applyEncoded(command)
    }
  }
}

interface Named {
  readonly segment: Segment
  readonly name: string
  readonly partition: string
  readonly keys: readonly string[]
  /** Whether the whole segment is below the log start offset. */
  readonly isExpired: boolean
}

function segmentsOf(metadata: Metadata, clusterId = ''): Named[] {
  return metadata.allPartitions().flatMap(partition => {
    const record = metadata.partition(partition)
    return (record?.chain ?? []).map(segment => ({
      segment,
      name: `segment ${segment.id} of ${partitionKey(partition)}`,
      partition: partitionKey(partition),
      isExpired: segment.end !== null && segment.end <= (record?.logStartOffset ?? 0),
      keys:
        clusterId === ''
          ? []
          : segment.archive.map(({ object, base }) => partitionObjectKey({ clusterId, partition, base, object })),
    }))
  })
}
