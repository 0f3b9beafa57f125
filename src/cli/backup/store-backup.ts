/** Backups of an object store, which has all data of a stateless cluster: `tidelog backup` and `tidelog restore` with `--store`. */
import * as fs from 'node:fs/promises'
import { join } from 'node:path'
import { forEachConcurrently } from '../../base/concurrently.ts'
import { crc32c } from '../../base/crc32c.ts'
import { exitCodes, TidelogError } from '../../base/errors.ts'
import { emptyRope, ropeOf } from '../../base/rope.ts'
import { lastRestoreMs } from '../../cluster/broker-configs.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import { type ObjectEntry, type ObjectStore, pagesOf } from '../../io/object-store.ts'
import { claimKey, isClusterKey, isRecordsKey, parseMetadataKey } from '../../objects/keys.ts'
import { nodeClock } from '../../platform/clock.ts'
import { open } from '../../platform/disk/held-files.ts'
import { copyPointInTime } from '../../restore/backup/point-in-time.ts'
import { findCluster } from '../../restore/stateless/store.ts'
import { historyOfStore } from '../backup-folder/checks.ts'
import type { Manifest, Part, StoredFile } from '../backup-folder/part.ts'
import type { Copied, OpenPart, Subject } from '../backup-folder/take.ts'
import { withStore } from '../client/object-store.ts'
import { CliError } from '../terminal/failure.ts'
import { bytesText, counted } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { version } from '../terminal/version.ts'

/**
 * Objects go in a subfolder, so that the backup's own folder is not mistaken for a store and written to by a cluster.
 */
const objectsFolder = 'objects/'
const pieceBytes = 8 << 20
/** Maximum number of concurrent uploads. Each object is held in memory. */
const putsMax = 4

export const volumesNote =
  'this backup lacks the records that were only on --journal-store volumes, usually up to a minute of them, and may have a part of a transaction; after a restore, start the cluster once with --accept-data-loss and without the old volumes'

export const tablesNote =
  "Iceberg tables are not in this backup. In a restored cluster, a table begins again with the records that its topic still has; to keep older rows, copy the store's folder tables/ too (docs/tables.md)"

/** `cluster` may be null if the store has only one cluster. */
export function copyStore(
  openPart: OpenPart,
  url: string,
  cluster: string | null,
  signal: AbortSignal,
): Promise<Copied> {
  return withStore(url, true, signal, async store => {
    const clusterId = await findCluster(store, cluster, null).catch(error => {
      if (!(error instanceof TidelogError && error.code === 'CONFIG')) throw error
      throw new CliError(exitCodes.config, error.message.replaceAll('--restore', '--cluster'))
    })
    if (clusterId === null) throw new CliError(exitCodes.notFound, `${url} has no cluster; correct --store`)
    const subject: Subject = { clusterId, scope: 'store', isSet: false }
    const unfinished = await openPart(subject, -1)
    const files = new Map<string, StoredFile>()
    using progress = new ProgressLine()
    let downloadedBytes = 0
    const copy = async (entry: ObjectEntry) => {
      signal.throwIfAborted()
      const path = objectsFolder + entry.key
      // Compare size and modification time, not just the key: two clusters restored from the same backup produce the
      // same keys.
      let file = unfinished.known(path)?.file
      if (file?.bytes !== entry.size || file.changedMs !== entry.changedMs || !(await unfinished.takeWhole(file))) {
        await unfinished.clear(path)
        file = await download(store, entry, path, unfinished.at(path))
        downloadedBytes += entry.size
        progress.tell(() => `${bytesText(downloadedBytes)} copied, ${counted(files.size, 'object')}`)
        await unfinished.note(file)
      }
      files.set(entry.key, file)
    }
    const { atMs, keys, missing, newestEra, metadata } = await copyPointInTime(
      { store, clock: nodeClock, copy },
      clusterId,
    )
    const journals = [...metadata.journals.records.values()]
    const manifest: Manifest = {
      version: 2,
      takenAtMs: atMs,
      clusterId,
      nodeId: -1,
      nodes: metadata.nodes.size,
      store: {
        newestEra,
        isStateless: metadata.isStateless,
        lacksVolumes: journals.some(journal => journal.store !== '' && journal.state !== 'taken in'),
        ...(metadata.tables.records.size > 0 && { lacksTables: true }),
      },
      program: version(),
      files: keys.toSorted().map(key => files.get(key) as StoredFile),
    }
    await unfinished.removeLeftovers(manifest)
    const storedBytes = manifest.files.reduce((sum, { path, end }) => sum + (unfinished.shared.has(path) ? 0 : end), 0)
    const damaged = missing.map(key => objectsFolder + key)
    const lacking = `${counted(missing.length, 'object')} that the object store has lost: ${missing.slice(0, 5).join(', ')}`
    return {
      subject,
      copies: [{ unfinished, manifest, downloadedBytes, storedBytes, damaged }],
      problems: missing.length > 0 ? [`the backup lacks ${lacking}; earlier backups are kept, and may have them`] : [],
      lost: [],
      history: historyOfStore(lastRestoreMs(metadata)),
    }
  })
}

async function download(store: ObjectStore, entry: ObjectEntry, path: string, to: string): Promise<StoredFile> {
  const { key, size, changedMs } = entry
  await using file = await open(to, 'wx', 0o644)
  let checksum = 0
  for (let from = 0; from < size; from += pieceBytes) {
    const length = Math.min(pieceBytes, size - from)
    const { bytes } = await store.get(key, { from, length })
    if (bytes.length !== length) throw new TidelogError('CORRUPT', `${key} is shorter than the store lists it`)
    const piece = Buffer.concat(bytes.chunks as Buffer[], length)
    checksum = crc32c(piece, checksum)
    await file.writeFile(piece)
  }
  await file.sync()
  return { path, bytes: size, end: size, checksum, isFinal: true, changedMs }
}

/**
 * Restores a backup into an object store that holds no cluster. The claim object, which marks the store as this cluster's, is written
 * first and the metadata snapshot last. So no node starts on a half-filled store or founds a new cluster there. The
 * claim also makes nodes discard the data directories that they still have.
 */
export function restoreStore({ path, manifest }: Part, url: string): Promise<void> {
  return withStore(url, false, new AbortController().signal, async store => {
    const keyOf = (file: StoredFile) => file.path.slice(objectsFolder.length)
    const invalid = manifest.files.find(file => !/^objects(?:\/[\w-][\w.-]*)+$/.test(file.path))
    if (invalid !== undefined)
      throw new CliError(exitCodes.runtime, `the backup lists an invalid file: ${invalid.path}`)
    const claim = claimKey(manifest.clusterId, (manifest.store?.newestEra ?? 0) + 1, noDisk)
    const own = new Set([claim, ...manifest.files.map(keyOf)])
    for await (const { entries } of pagesOf(store, '')) {
      const other = entries.find(
        ({ key }) => !own.has(key) && (isClusterKey(key) || isRecordsKey(key) || isOfTable(key)),
      )
      if (other === undefined) continue
      const advice = 'a backup can be restored only into a bucket, prefix or folder that has no objects of a cluster'
      throw new CliError(exitCodes.runtime, `${url} is not empty (${other.key}); ${advice}`)
    }
    await store.put(claim, emptyRope, 0, false)
    using progress = new ProgressLine()
    let done = 0
    const put = async (file: StoredFile) => {
      const from = join(path, file.path)
      const bytes = await fs.readFile(from).catch(() => null)
      if (bytes?.length !== file.bytes || crc32c(bytes) !== file.checksum) {
        const advice = 'restore another backup into an empty store'
        throw new CliError(exitCodes.runtime, `${from} does not match its checksum; ${advice}`)
      }
      await store.put(keyOf(file), ropeOf(bytes), file.checksum, false)
      progress.tell(() => `${++done} of ${counted(manifest.files.length, 'object')}`)
    }
    const { last = [], first = [] } = Object.groupBy(manifest.files, file =>
      parseMetadataKey(keyOf(file)) === null ? 'first' : 'last',
    )
    for (const some of [first, last]) await forEachConcurrently(putsMax, some, put)
  })
}

const isOfTable = (key: string) => /^tables\/[0-9a-f]{32}\/.+\.metadata\.json$/.test(key)
