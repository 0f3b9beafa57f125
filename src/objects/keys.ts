/**
 * The keys of objects in the store (docs/formats/objects.md). A name is used only once: the metadata gives each start
 * of a node its own incarnation, and the node numbers its objects from 0 within it. So no name ever stands for two
 * contents, and a late or repeated put overwrites nothing else.
 *
 * Ids are in hex, because some file systems are case-insensitive.
 */

import { crc32c } from '../base/crc32c.ts'
import type { DiskId, NodeId, Offset, TopicId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { PartitionId } from '../chain/segment.ts'
import { folderOfJournal } from '../cluster/diskless-journals.ts'
import { folderOfShared, isShared } from '../cluster/uploaded-segments.ts'

/** 32 hex digits, as in the identity file. */
export type ClusterId = string

/**
 * In each incarnation, objects that replace corrupt ones are numbered from here on. The metadata accepts any other
 * object only at the offset up to which its partition is uploaded. So an unreferenced object with a lower number below
 * that offset is an orphan, even while its uploader is still running (`orphans.ts`).
 */
export const firstRepairNumber = 1e12

export interface ObjectName {
  readonly nodeId: NodeId
  readonly incarnation: number
  readonly number: number
}

/**
 * How the metadata refers to an object: the letter of its kind and its name (`p1-42-7`). The rest of the key follows
 * from the segment's metadata.
 */
export type ObjectRef = string

export interface PartitionObject {
  readonly clusterId: ClusterId
  readonly partition: PartitionId
  readonly base: Offset
  readonly object: ObjectRef
}

/** The fields of a metadata snapshot's key. Keys sort by era, and then by the number of applied commands. */
export interface MetadataSnapshotName extends ObjectName {
  readonly era: number
  readonly applied: number
}

export type MetadataKey =
  | ({ readonly kind: 'copy' } & MetadataSnapshotName)
  | { readonly kind: 'claim'; readonly era: number; readonly diskId: DiskId }

const numberDigits = 16
const offsetDigits = 20

export function partitionRef({ nodeId, incarnation, number }: ObjectName): ObjectRef {
  return `p${nodeId}-${incarnation}-${number}`
}

/** Returns null if `ref` does not name a partition's object. */
export function parsePartitionRef(ref: ObjectRef): ObjectName | null {
  const [, nodeId, incarnation, number] = /^p(\d{1,10})-(\d{1,16})-(\d{1,16})$/.exec(ref) ?? []
  if (nodeId === undefined) return null
  const name = { nodeId: Number(nodeId) as NodeId, incarnation: Number(incarnation), number: Number(number) }
  return partitionRef(name) === ref ? name : null
}

/** Ends with a slash, like all folders in this file. */
export function partitionFolder(clusterId: ClusterId, { topicId, index }: PartitionId): string {
  return spreadKey(clusterId, `p/${topicId}-${index}/`)
}

/**
 * Builds the full key for an entry of the metadata's list of things to delete: a partition's folder, which ends with a
 * slash, or an object in it. The key starts with two hex digits of the folder's checksum, which spreads the load over
 * the store.
 */
export function spreadKey(clusterId: ClusterId, entry: string): string {
  const path = `${clusterId}/${entry}`
  const folder = path.slice(0, path.lastIndexOf('/') + 1)
  const spread = (crc32c(Buffer.from(folder)) & 0xff).toString(16).padStart(2, '0')
  return `${spread}/${path}`
}

export function partitionObjectKey({ clusterId, partition, base, object }: PartitionObject): string {
  if (isShared({ object })) return sharedObjectKey(clusterId, object)
  invariant(parsePartitionRef(object) !== null, 'an object of a partition has a name of that kind')
  return `${partitionFolder(clusterId, partition)}${digits(base, offsetDigits)}.${object.slice(1)}`
}

/** Returns null for a key that is not a partition object of tidelog. Such objects are left alone. */
export function parsePartitionKey(key: string): PartitionObject | null {
  const parts = /^[0-9a-f]{2}\/([0-9a-f]{32})\/p\/([0-9a-f]{32})-(\d{1,10})\/(\d{20})\.([\d-]+)$/.exec(key)
  if (parts === null) return null
  const [, clusterId = '', topicId, index, base, name] = parts
  if (!areExact([base])) return null
  const partition = { topicId: topicId as TopicId, index: Number(index) }
  const found = { clusterId, partition, base: Number(base) as Offset, object: `p${name}` }
  return parsePartitionRef(found.object) !== null && partitionObjectKey(found) === key ? found : null
}

/** How the metadata refers to a shared object. */
export const sharedRef = (journal: number, { nodeId, incarnation, number }: ObjectName): ObjectRef =>
  `b${journal}-${nodeId}-${incarnation}-${number}`

export function sharedObjectKey(clusterId: ClusterId, ref: ObjectRef): string {
  const [, journal, name] = /^b(\d+)-(\d+-\d+-\d+)$/.exec(ref) ?? []
  invariant(name !== undefined, 'a shared object has a name of that kind')
  return spreadKey(clusterId, `${folderOfShared(Number(journal))}${name}`)
}

export const disklessJournalFolder = (clusterId: ClusterId, journal: number): string =>
  spreadKey(clusterId, folderOfJournal(journal))

export const journalObjectKey = (clusterId: ClusterId, journal: number, number: number): string =>
  `${disklessJournalFolder(clusterId, journal)}${digits(number, numberDigits)}`

export interface DisklessJournalKey {
  readonly clusterId: ClusterId
  readonly journal: number
  /** The object's sequence number in the journal. Null for a shared object, which has none. */
  readonly number: number | null
}

/** Returns null for a key that is neither a numbered nor a shared object of a journal. */
export function parseJournalKey(key: string): DisklessJournalKey | null {
  const parts = /^[0-9a-f]{2}\/([0-9a-f]{32})\/(?:j\/(\d{1,16})\/(\d{16})|b\/(\d{1,16})\/\d+-\d+-\d+)$/.exec(key)
  if (parts === null) return null
  const [, clusterId = '', ofNumbered, number, ofShared] = parts
  if (!areExact([ofNumbered ?? ofShared, number ?? '0'])) return null
  return { clusterId, journal: Number(ofNumbered ?? ofShared), number: number === undefined ? null : Number(number) }
}

/**
 * Whether a journal object of this size is a seal, the marker that ends a journal. A seal consists only of a header.
 */
export const isSealSize = (size: number): boolean => size === 64

/**
 * Whether this object is the marker that ends a journal. Seals are never deleted, because the writer that a seal has
 * fenced may resume at any time.
 */
export const isSeal = ({ key, size }: { readonly key: string; readonly size: number }): boolean =>
  isSealSize(size) && parseJournalKey(key)?.number != null

/** Whether the key is that of a partition's object or of a journal's. */
export const isRecordsKey = (key: string): boolean => (parsePartitionKey(key) ?? parseJournalKey(key)) !== null

/** Whether the key lies where a cluster keeps its metadata snapshots, its metadata log or its heartbeat. */
export const isClusterKey = (key: string): boolean => /^[0-9a-f]{32}\/[mlh]\/\w[\w.-]*$/.test(key)

/** The topic to which an object or a partition's folder belongs. Null if the key belongs to no topic. */
export function topicOfKey(key: string): TopicId | null {
  return (/^[0-9a-f]{2}\/[0-9a-f]{32}\/p\/([0-9a-f]{32})-\d+\//.exec(key)?.[1] ?? null) as TopicId | null
}

/** The folder with all metadata snapshots and era claims. */
export function metadataFolder(clusterId: ClusterId): string {
  return `${clusterId}/m/`
}

export function metadataSnapshotKey(clusterId: ClusterId, name: MetadataSnapshotName): string {
  const { era, applied, nodeId, incarnation, number } = name
  const numbers = [era, applied, nodeId, incarnation, number].map(one => digits(one, numberDigits))
  return `${metadataFolder(clusterId)}${numbers.join('-')}`
}

/**
 * The key of the object with which a disk claims an era, and so ownership of the store. It sorts after that era's
 * snapshots and before those of the next.
 */
export function claimKey(clusterId: ClusterId, era: number, diskId: DiskId): string {
  return `${metadataFolder(clusterId)}${digits(era, numberDigits)}-claim.${diskId}`
}

/** The key of a stateless cluster's heartbeat (`heartbeat.ts`), the only object that is overwritten. */
export const heartbeatKey = (clusterId: ClusterId, era: number): string => `${clusterId}/h/${digits(era, numberDigits)}`

/** Parses a key in a cluster's metadata folder. Returns null for a key that tidelog did not write. */
export function parseMetadataKey(key: string): MetadataKey | null {
  const name = /^[0-9a-f]{32}\/m\/(.+)$/.exec(key)?.[1] ?? ''
  const claim = /^(\d{16})-claim\.([0-9a-f]{32})$/.exec(name)
  if (claim !== null && areExact([claim[1]]))
    return { kind: 'claim', era: Number(claim[1]), diskId: claim[2] as DiskId }
  if (!/^\d{16}(?:-\d{16}){4}$/.test(name) || !areExact(name.split('-'))) return null
  const [era = 0, applied = 0, nodeId, incarnation = 0, number = 0] = name.split('-').map(Number)
  return { kind: 'copy', era, applied, nodeId: nodeId as NodeId, incarnation, number }
}

/** Whether a key's numbers are ones that tidelog can have written. */
export const areExact = (numbers: readonly (string | undefined)[]): boolean =>
  numbers.every(text => Number.isSafeInteger(Number(text)))

function digits(value: number, count: number): string {
  invariant(Number.isSafeInteger(value) && value >= 0, 'keys are made of whole numbers from 0 on')
  return String(value).padStart(count, '0')
}
