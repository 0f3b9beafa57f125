/**
 * Makes a point-in-time copy of a running cluster's object store: the objects that the cluster would have left if all
 * its nodes had died at one moment. The cluster keeps writing and deleting meanwhile.
 *
 *     choose a moment ──► metadata as of then ──► its journals as of then ──► the objects of its segments ──► one was deleted? a later moment
 *
 * The moment is a whole second on the store's own clock, and has passed before anything is listed. A put that depends
 * on another put's acknowledgement begins after that one has ended. So the copy never has an effect without its cause:
 * no marker without its transaction, no committed offset without its record. Objects never change, so a further attempt
 * copies only new ones.
 */

import { forEachConcurrently } from '../../base/concurrently.ts'
import { TidelogError } from '../../base/errors.ts'
import type { DisklessJournal } from '../../cluster/diskless-journals.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { decodeMetadata } from '../../cluster/snapshot.ts'
import { folderOfShared } from '../../cluster/uploaded-segments.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { ObjectEntry, ObjectStore } from '../../io/object-store.ts'
import { nameOf } from '../../objects/cluster-kinds.ts'
import { listFolder, takeInventory } from '../../objects/inventory.ts'
import {
  type ClusterId,
  disklessJournalFolder,
  isSeal,
  journalObjectKey,
  metadataFolder,
  parseJournalKey,
  sharedObjectKey,
  spreadKey,
} from '../../objects/keys.ts'
import { isAfter, logFolder, parseLogKey, replayLog } from '../../objects/metadata-log.ts'
import { decodeClusterSnapshot } from '../../objects/metadata-snapshot.ts'
import { newestEra, parseMetadataListing } from '../../objects/store-ownership.ts'

export interface PointInTimeIo {
  /** A store that retries requests when that may help. */
  readonly store: Pick<ObjectStore, 'list' | 'get'>
  readonly clock: Clock
  /**
   * Copies one object. Called once per object, for several objects concurrently. Rejects with `STORE_MISSING` if the
   * object is gone.
   */
  readonly copy: (entry: ObjectEntry) => Promise<void>
}

export interface PointInTime {
  /** The moment that the copy represents, by the object store's clock. */
  readonly atMs: number
  /** The copied objects that belong to this point in time. */
  readonly keys: readonly string[]
  /** Objects that the cluster needs and its store lacks. */
  readonly missing: readonly string[]
  readonly newestEra: number
  readonly metadata: Metadata
}

const attemptsMax = 30
const copiesMax = 8
const secondMs = 1000

export async function copyPointInTime(io: PointInTimeIo, clusterId: ClusterId): Promise<PointInTime> {
  const copied = new Map<string, Promise<boolean>>()
  const copy = (entry: ObjectEntry) => {
    const copying = copied.get(entry.key) ?? io.copy(entry).then(() => true, falseIfGone)
    copied.set(entry.key, copying)
    return copying
  }
  let goneBefore: readonly string[] = []
  for (let attempts = 0; attempts < attemptsMax; attempts++) {
    // Wait, so that the chosen moment is after everything that was acknowledged or found missing before this attempt.
    await sleep(io.clock, 1.1 * secondMs)
    const found = await attempt(io.store, clusterId, copy).catch(falseIfGone)
    if (found === false) continue
    // The cluster deletes an object only after the metadata in the store no longer references it. So an object that is
    // missing in two attempts in a row is really lost.
    const known = new Set(goneBefore)
    if (found.missing.every(key => known.has(key))) return found
    goneBefore = found.missing
  }
  throw new TidelogError(
    'TIMED_OUT',
    `the cluster deleted objects before they were copied, ${attemptsMax} times in a row, or its metadata log has a gap; run the command again, nearer to the store or under less load`,
  )
}

function falseIfGone(error: unknown): false {
  if (error instanceof TidelogError && error.code === 'STORE_MISSING') return false
  throw error
}

/**
 * Copies the objects as of one moment. Returns false if the cluster has meanwhile deleted metadata or journal objects
 * that the moment needs.
 */
async function attempt(
  store: PointInTimeIo['store'],
  clusterId: ClusterId,
  copy: (entry: ObjectEntry) => Promise<boolean>,
): Promise<PointInTime | false> {
  const { storeTimeMs } = await store.list(metadataFolder(clusterId), '')
  const atMs = Math.floor(storeTimeMs / secondMs) * secondMs
  const then = await metadataAt(store, clusterId, atMs)
  if (then === null) return false
  const { metadata } = then
  const journals = [...metadata.journals.records.values()].filter(({ state }) => state !== 'taken in')
  const listed = await Promise.all(journals.map(journal => journalAt(store, clusterId, journal, atMs)))
  const keys = new Set<string>()
  const missing = new Set<string>()
  const take = async (key: string, entry: ObjectEntry | null) => {
    ;(entry !== null && (await copy(entry)) ? keys : missing).add(key)
  }
  // Copy the journals first, because their objects are deleted soonest.
  const first = [...listed.flatMap(({ objects }) => objects), ...then.entries.map(entry => [entry.key, entry] as const)]
  const [now] = await Promise.all([
    metadataAt(store, clusterId, Number.POSITIVE_INFINITY),
    forEachConcurrently(copiesMax, first, ([key, entry]) => take(key, entry)),
  ])
  await takeInventory(store, clusterId, metadata, ({ key }, entry) => take(key, entry))
  // The first object number missing from a journal's listing is the journal's end, unless a trim or a takeover has
  // deleted that object.
  const isWhole = listed.every(({ id, unlisted }) => {
    const journal = now?.metadata.journals.records.get(id)
    return unlisted === null || (journal !== undefined && journal.state !== 'taken in' && journal.from <= unlisted)
  })
  return isWhole && { atMs, keys: [...keys], missing: [...missing], newestEra: then.newestEra, metadata }
}

/** Loads the metadata as of `atMs`. Returns null if a part of it has been deleted. */
async function metadataAt(store: PointInTimeIo['store'], clusterId: ClusterId, atMs: number) {
  const all = await listFolder(store, metadataFolder(clusterId))
  if (parseMetadataListing([...all.values()]).snapshots.length === 0)
    throw new TidelogError('CONFIG', `the object store has no metadata of cluster ${nameOf(clusterId)}`)
  const isOld = ({ changedMs }: ObjectEntry) => changedMs < atMs
  const newest = parseMetadataListing([...all.values()].filter(isOld)).snapshots.at(-1)
  if (newest === undefined) return null
  const { bytes } = await store.get(newest.key, { from: 0, length: newest.size })
  const metadata = decodeMetadata(decodeClusterSnapshot(bytes, newest.key, clusterId).saved.state)
  const log = [...(await listFolder(store, logFolder(clusterId))).values()].filter(isOld).flatMap(entry => {
    const key = parseLogKey(entry.key, entry.size)
    return key !== null && isAfter(key, newest) ? [{ ...key, ...entry }] : []
  })
  await replayLog({ store, warn: () => {} }, clusterId, metadata, log)
  if (log.some(one => isAfter(one, metadata))) return null
  const entries = [all.get(newest.key) as ObjectEntry, ...log]
  return { metadata, entries, newestEra: newestEra(parseMetadataListing([...all.values()])) }
}

/**
 * Lists a journal's objects as of `atMs`. `unlisted` is the first number that the listing lacks, or null if the listing
 * ends at a seal or continues beyond that moment.
 */
async function journalAt(store: PointInTimeIo['store'], clusterId: ClusterId, journal: DisklessJournal, atMs: number) {
  const { id, from } = journal
  const [numbered, shared] = await Promise.all([
    journal.store === '' ? listFolder(store, disklessJournalFolder(clusterId, id)) : null,
    listFolder(store, spreadKey(clusterId, folderOfShared(id))),
  ])
  const objects: (readonly [string, ObjectEntry | null])[] = [
    ...[...(numbered ?? [])].filter(
      ([key, { changedMs }]) => changedMs < atMs && (parseJournalKey(key)?.number ?? -1) >= from,
    ),
    ...journal.shared.map(ref => sharedObjectKey(clusterId, ref)).map(key => [key, shared.get(key) ?? null] as const),
  ]
  for (let number = from; numbered !== null; number++) {
    const entry = numbered.get(journalObjectKey(clusterId, id, number))
    if (entry === undefined) return { id, objects, unlisted: number }
    if (entry.changedMs >= atMs || isSeal(entry)) break
  }
  return { id, objects, unlisted: null }
}
