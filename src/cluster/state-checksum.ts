/**
 * A checksum of the whole metadata, to detect nodes whose states have diverged. It is a sum of one digest per topic,
 * partition and remembered outcome, so the order of changes does not matter. A change subtracts the old digest and adds
 * the new one. The cost is therefore proportional to the changes, not to the state's size, and the checksum may be
 * taken often.
 *
 * The digests mix numbers and text with 32-bit arithmetic. They detect bugs, not tampering.
 */

import type { TopicId } from '../base/ids.ts'
import { type Partition, type PartitionId, type PartitionKey, partitionKey, type Segment } from '../chain/segment.ts'
import type { HasBrokerConfigs } from './broker-configs.ts'
import type { DisklessJournal } from './diskless-journals.ts'
import type { MetadataState } from './metadata-state.ts'
import type { Outcome } from './outcome.ts'
import type { StoredRegistry } from './schemas/stored-registry.ts'
import type { Topic } from './state/topics.ts'

interface SummedState extends MetadataState, HasBrokerConfigs {
  readonly registry: StoredRegistry
}

interface Unsummed {
  readonly id: PartitionId
  readonly record: Partition | null
}

/**
 * How many segments one call of `ifQuick` adds while the first checksum is being computed. That takes a few
 * milliseconds.
 */
const backlogSegmentsMax = 10_000

export class MetadataChecksum {
  #sum = 0
  /**
   * Whether a checksum was ever computed. Changes of topics and partitions are tracked only from then on, because the
   * first computation scans everything anyway, and a standalone broker never computes one.
   */
  #wasTaken = false
  /** The topics that changed since the last checksum, with their old values. */
  readonly #topics = new Map<TopicId, Topic | null>()
  /**
   * The partitions that changed since the last checksum, with their new metadata. `#backlog` has the partitions that
   * the first computation has not reached yet.
   */
  readonly #partitions = new Map<PartitionKey, Unsummed>()
  readonly #backlog = new Map<PartitionKey, Unsummed>()
  /** Each partition's current contribution to the sum. */
  readonly #digests = new Map<PartitionKey, number>()

  topicChanged(id: TopicId, before: Topic | null): void {
    if (this.#wasTaken && !this.#topics.has(id)) this.#topics.set(id, before)
  }

  partitionChanged(id: PartitionId, record: Partition | null): void {
    if (!this.#wasTaken) return
    const key = partitionKey(id)
    this.#backlog.delete(key)
    this.#partitions.set(key, { id, record })
  }

  remembered(requestId: TopicId, outcome: Outcome): void {
    this.#add(digestOfOutcome(requestId, outcome))
  }

  forgotten(requestId: TopicId, outcome: Outcome): void {
    this.#add(-digestOfOutcome(requestId, outcome))
  }

  /** Updates the checksum for an object that is added to (1) or removed from (-1) the list of objects to delete. */
  condemned(key: string, applied: number, sign: 1 | -1): void {
    this.#add(sign * mix(mixText(5, key), applied))
  }

  /** Accounts for a user, an ACL or a quota that is added (1) or removed (-1). */
  secured(entry: string, sign: 1 | -1): void {
    this.#add(sign * mixText(6, entry))
  }

  /** Accounts for one group's configs being added (1) or removed (-1). */
  groupConfigured(entry: string, sign: 1 | -1): void {
    this.#add(sign * mixText(8, entry))
  }

  /** Accounts for a table's record being added (1) or removed (-1). */
  tableChanged(entry: string, sign: 1 | -1): void {
    this.#add(sign * mixText(10, entry))
  }

  /** Accounts for a part of the schema registry being added (1) or removed (-1). */
  registryChanged(entry: string, sign: 1 | -1): void {
    this.#add(sign * mixText(9, entry))
  }

  /**
   * Returns the checksum, or null while the first computation over a large state is incomplete. Each call advances that
   * computation.
   */
  ifQuick(metadata: SummedState): number | null {
    this.#update(metadata, backlogSegmentsMax)
    return this.#backlog.size === 0 ? this.of(metadata) : null
  }

  of(metadata: SummedState): number {
    this.#update(metadata, Number.POSITIVE_INFINITY)
    return mix(digestOfCounters(metadata), this.#sum) >>> 0
  }

  #update(metadata: SummedState, segmentsMax: number): void {
    for (const topic of this.#wasTaken ? [] : metadata.topics.values()) {
      this.#add(digestOfTopic(topic))
      for (const [index, record] of topic.partitions.entries()) {
        const id = { topicId: topic.id, index }
        this.#backlog.set(partitionKey(id), { id, record })
      }
    }
    this.#wasTaken = true
    for (const [id, before] of this.#topics) {
      const after = metadata.topics.get(id)
      this.#add((after === undefined ? 0 : digestOfTopic(after)) - (before === null ? 0 : digestOfTopic(before)))
    }
    this.#topics.clear()
    for (const [key, changed] of this.#partitions) this.#replace(key, changed)
    this.#partitions.clear()
    let segments = 0
    for (const [key, unsummed] of this.#backlog) {
      if (segments >= segmentsMax) break
      segments += 1 + (unsummed.record?.chain.length ?? 0)
      this.#replace(key, unsummed)
      this.#backlog.delete(key)
    }
  }

  #replace(key: PartitionKey, { id, record }: Unsummed): void {
    const digest = record === null ? 0 : digestOfPartition(id, record)
    this.#add(digest - (this.#digests.get(key) ?? 0))
    if (record === null) this.#digests.delete(key)
    else this.#digests.set(key, digest)
  }

  #add(digest: number): void {
    this.#sum = (this.#sum + digest) | 0
  }
}

/**
 * The digest of the counters, nodes and other small parts of the metadata. Recomputed in full each time, which is cheap
 * because there are few nodes.
 */
function digestOfCounters(metadata: SummedState): number {
  const { nextSegmentId, nextProducerId, featureLevel, applied } = metadata
  let digest = mixAll(1, [nextSegmentId, nextProducerId, featureLevel, applied])
  for (const [nodeId, node] of metadata.nodes) {
    digest = mixAll(digest, [nodeId, node.incarnation, +node.isUp, +node.wasClean, node.featureLevel])
    digest = mixText(mixText(mixText(digest, node.diskId), node.rack), node.registeredBy)
    if (node.state !== 'active') digest = mixText(digest, node.state)
    if (node.role !== undefined && node.role !== 'both') digest = mixText(digest, node.role)
    for (const { name, host, port } of node.addresses) digest = mix(mixText(mixText(digest, name), host), port)
  }
  for (const [nodeId, incarnation] of metadata.removedNodes) digest = mix(mix(digest, nodeId), incarnation)
  for (const [nodeId, { diskId, host, port }] of metadata.peers) {
    digest = mixText(mixText(mixAll(digest, [nodeId, port]), diskId), host)
  }
  for (const diskId of metadata.lostDisks) digest = mixText(digest, diskId)
  if (metadata.retiredDisks > 0) digest = mix(digest, metadata.retiredDisks)
  for (const nodeId of metadata.departedNodes) digest = mix(digest, nodeId)
  for (const journal of metadata.journals.records.values()) digest = mix(digest, digestOfJournal(journal))
  const { version, scopes } = metadata.brokerConfigs
  // Leave out version 0, so that earlier releases compute the same checksum as long as no broker config was ever
  // changed.
  if (version > 0) digest = mix(digest, version)
  for (const [scope, configs] of scopes) {
    digest = mix(digest, scope)
    for (const [name, value] of configs) digest = mixText(mixText(digest, name), value)
  }
  const { revision, segmentMark, restartMark, nextId } = metadata.registry
  if (revision > 0) digest = mixAll(digest, [revision, segmentMark, restartMark, nextId])
  if (metadata.isStateless) digest = mixText(digest, 'stateless')
  // Releases without tiered storage compute the same checksum as long as there is no object store.
  const { storeUrl, era, restoredFrom } = metadata
  return storeUrl === '' && era === 0 ? digest : mixAll(mixText(digest, storeUrl), [era, restoredFrom])
}

const journalDigests = new WeakMap<DisklessJournal, number>()

function digestOfJournal(journal: DisklessJournal): number {
  const { id, nodeId, incarnation, store, state, version, from, shared } = journal
  const digest =
    journalDigests.get(journal) ??
    [store, state, ...shared].reduce(mixText, mixAll(7, [id, nodeId, incarnation, version, from]))
  journalDigests.set(journal, digest)
  return digest
}

function digestOfTopic(topic: Topic): number {
  const { replicas, minInsync, flush, uncleanSeal } = topic.replication
  let digest = mixText(mixText(2, topic.id), topic.name)
  digest = mixAll(digest, [topic.version, +topic.isDeleting, replicas, minInsync, +uncleanSeal])
  digest = mixText(digest, flush)
  for (const [name, value] of topic.configs) digest = mixText(mixText(digest, name), value)
  return digest
}

function digestOfPartition({ topicId, index }: PartitionId, partition: Partition): number {
  const { version, nextEpoch, leaderEpoch, logStartOffset, config, chain, assignment, movedFrom } = partition
  let digest = mixAll(mixText(3, topicId), [index, version, nextEpoch, leaderEpoch, logStartOffset])
  digest = mixText(mixAll(digest, [config.replicas, config.minInsync, +config.uncleanSeal]), config.flush)
  for (const segment of chain) digest = mixSegment(digest, segment)
  // Releases without assignments compute the same checksum as long as there are none.
  if (assignment.length > 0) digest = mixAll(mixAll(digest, assignment), [-1, ...movedFrom])
  for (const cut of partition.cuts ?? []) digest = mixAll(digest, [cut.leaderEpoch, cut.offset])
  if (partition.numbering !== undefined)
    digest = mixAll(mix(digest, partition.numbering.first), partition.numbering.bases)
  return digest
}

function mixSegment(seed: number, segment: Segment): number {
  let digest = mixAll(seed, [segment.id, segment.base, segment.end ?? -1, segment.writer, segment.writerIncarnation])
  digest = mixAll(digest, [segment.writeEpoch, segment.recoveryEpoch ?? -1, segment.leaderEpoch, segment.ackQuorum])
  digest = mixAll(digest, [segment.bytes, segment.maxTimestamp, segment.checksum, segment.createdAtMs])
  digest = mixText(mixText(digest, segment.state), segment.sealReason)
  for (const { nodeId, diskId, incarnation } of segment.replicas) {
    digest = mixText(mix(mix(digest, nodeId), incarnation), diskId)
  }
  for (const nodeId of segment.complete ?? noNodes) digest = mix(digest, nodeId)
  for (const range of segment.archive) {
    digest = mixAll(digest, [range.position, range.length, range.base, range.end, range.crc])
    digest = mixText(mixText(digest, range.object), range.etag)
  }
  if (segment.journal !== undefined) digest = mix(digest, segment.journal)
  if (segment.originId !== undefined) digest = mixAll(digest, [segment.originId, segment.cleanedTo ?? -1])
  return mix(digest, segment.complete?.length ?? -1)
}

const noNodes: readonly number[] = [-1]

function digestOfOutcome(requestId: TopicId, outcome: Outcome): number {
  const digest = mixText(4, requestId)
  return outcome.ok ? mix(digest, outcome.value) : mixText(mixText(digest, outcome.error), outcome.message)
}

function mixAll(seed: number, values: readonly number[]): number {
  let digest = seed
  for (const value of values) digest = mix(digest, value)
  return digest
}

/** Mixes in a safe integer as its lower and upper 32 bits. */
function mix(digest: number, value: number): number {
  const high = Math.floor(value / 0x1_0000_0000)
  return mix32(mix32(digest, value | 0), high | 0)
}

function mix32(digest: number, value: number): number {
  let k = Math.imul(value, 0xcc9e2d51)
  k = Math.imul((k << 15) | (k >>> 17), 0x1b873593)
  const h = digest ^ k
  return (Math.imul((h << 13) | (h >>> 19), 5) + 0xe6546b64) | 0
}

function mixText(digest: number, text: string): number {
  let mixed = mix32(digest, text.length)
  for (let i = 0; i < text.length; i++) mixed = mix32(mixed, text.charCodeAt(i))
  return mixed
}
