/**
 * `tidelog restore`: copies a backup into an empty data directory or object store, and verifies each file's checksum
 * while copying.
 */
import * as fs from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { loadIdentity, ofOlderState, saveIdentity } from '../../cluster/identity.ts'
import { isDesktopFile } from '../../platform/disk/desktop-files.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { open, rm } from '../../platform/disk/held-files.ts'
import { makeDataDir } from '../../server/data-dir/data-dir.ts'
import { lockDataDir } from '../../server/data-dir/lock.ts'
import { BackupChecks } from '../backup-folder/checks.ts'
import { chooseBackup } from '../backup-folder/choose.ts'
import {
  bytesOf,
  disklessNote,
  isBackupPath,
  isIntact,
  type Part,
  type StoredFile,
  syncFolders,
} from '../backup-folder/part.ts'
import { nodeFormats } from '../inspect/backup-set.ts'
import { CliError } from '../terminal/failure.ts'
import { withFolder } from '../terminal/file-errors.ts'
import type { OutputFlags } from '../terminal/options.ts'
import { bytesText, counted, note, show, tableOf } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { restoreStore, tablesNote, volumesNote } from './store-backup.ts'

const zeros = Buffer.alloc(4 << 20)
/** Entries that a directory may contain and still count as empty. */
const ignoredNames: ReadonlySet<string> = new Set(['.lock', 'lock', 'lost+found'])

interface RestoreFlags extends OutputFlags {
  readonly dataDir?: string
  readonly store?: string
  readonly allNodes?: boolean
  readonly nodeId?: number
}

export async function restore(folder: string, flags: RestoreFlags): Promise<void> {
  const { dataDir, store } = flags
  if ((dataDir === undefined) === (store === undefined))
    throw new CliError(exitCodes.usage, 'give either --data-dir DIR or --store URL')
  const { path, manifest } = await chooseBackup(folder, {
    nodeId: flags.nodeId,
    isIntoStore: store !== undefined,
    nowMs: Date.now(),
    checks: new BackupChecks(nodeFormats),
    note,
  })
  if ((manifest.store === undefined) !== (store === undefined)) {
    const wanted = store === undefined ? 'an object store: give --store URL' : 'a data directory: give --data-dir DIR'
    throw new CliError(exitCodes.usage, `${path} is the backup of ${wanted}`)
  }
  if (dataDir === undefined) return intoStore({ path, manifest }, store as string, flags)
  // Restoring one node to an older state could lose acknowledged records, because the other nodes rely on what it has
  // acknowledged since.
  if (manifest.nodes > 1 && flags.allNodes !== true) {
    const whose = `this is the backup of node ${manifest.nodeId} of a cluster of ${manifest.nodes}`
    const instead =
      'if its data directory is lost, start that node with an empty one, and it copies what the other nodes have; do not delete a directory that is left, as it may have the last copy of some records'
    throw new CliError(exitCodes.runtime, `${whose}: ${instead}; if all nodes are lost, restore each with --all-nodes`)
  }
  const target = resolve(dataDir)
  await makeDataDir(target)
  const lock = await lockDataDir(target)
  try {
    const found = (await fs.readdir(target)).filter(name => !ignoredNames.has(name) && !isDesktopFile(name))
    if (found.length > 0)
      throw new CliError(
        exitCodes.runtime,
        `${target} is not empty (${found[0]}); a backup can be restored only into an empty directory`,
      )
    await putBack(path, target, manifest.files).catch(error => {
      throw withFolder(error, target)
    })
  } finally {
    await lock.release()
  }
  if (manifest.hasDisklessTopics === true) note(disklessNote)
  await tell({ path, manifest }, 'dataDir', target, flags)
  const start = `tidelog start --data-dir ${target}`
  note(
    manifest.nodes > 1
      ? `this is node ${manifest.nodeId}, one of ${manifest.nodes}: stop all nodes that still run, restore the others too, then start all within ten seconds, each with a list of them all in --peers (${start} --node-id ${manifest.nodeId} --peers …); start a broker with shards by its usual command instead`
      : `start the broker with ${start}`,
  )
}

async function intoStore(backup: Part, url: string, flags: OutputFlags): Promise<void> {
  await restoreStore(backup, url)
  await tell(backup, 'store', url, flags)
  const { isStateless, lacksVolumes, lacksTables } = backup.manifest.store ?? {}
  if (lacksVolumes === true) note(volumesNote)
  if (lacksTables === true) note(tablesNote)
  note(
    isStateless === true
      ? `start the nodes with --stateless --store ${url} and empty data directories`
      : `start one node with --store ${url} --restore and an empty data directory`,
  )
}

function tell({ path, manifest }: Part, field: 'dataDir' | 'store', target: string, flags: OutputFlags) {
  const bytes = bytesOf(manifest)
  const row = { [field]: target, backup: path, files: manifest.files.length, bytes }
  return show(flags.output, {
    data: { ...row, takenAtMs: manifest.takenAtMs },
    names: () => [target],
    table: () =>
      tableOf<typeof row>(
        [
          { title: field === 'store' ? 'store' : 'data directory', of: () => target },
          { title: 'files', of: each => each.files, right: true },
          { title: 'size', of: each => bytesText(each.bytes), right: true },
          { title: 'as of', of: () => new Date(manifest.takenAtMs).toISOString() },
        ],
        [row],
      ),
  })
}

/**
 * Writes the identity, marked as restored to an older state, so that the next start begins a new cluster generation.
 * Clients may have seen data written after the backup, so the ids and epochs allocated since must not be reused. That
 * takes one atomic step, because a broker would start from an identity without the mark.
 */
async function putIdentity(from: string, target: string, file: StoredFile): Promise<void> {
  const path = join(from, file.path)
  const identity = (await isIntact(path, file)) ? await loadIdentity(nodeDisk(from)) : null
  if (identity === null) throw damaged(path)
  await saveIdentity(nodeDisk(target), { ...identity, ...ofOlderState })
}

const damaged = (path: string) =>
  new CliError(exitCodes.runtime, `${path} does not match its checksum; use another backup`)

async function putBack(from: string, target: string, files: readonly StoredFile[]): Promise<void> {
  const folders = new Set<string>([target])
  using progress = new ProgressLine()
  let done = 0
  try {
    // Write `identity` last, because a directory without it is recognized as incomplete.
    const isLast = ({ path }: StoredFile) => Number(path === 'identity')
    for (const file of [...files].sort((a, b) => isLast(a) - isLast(b))) {
      const to = join(target, file.path)
      for (let folder = dirname(to); folder !== target && folder.startsWith(target); folder = dirname(folder))
        folders.add(folder)
      if (isLast(file)) await syncFolders(folders)
      await fs.mkdir(dirname(to), { recursive: true })
      await (isLast(file) ? putIdentity(from, target, file) : copyChecked(join(from, file.path), to, file))
      progress.tell(() => `${++done} of ${counted(files.length, 'file')}`)
    }
    await syncFolders(folders)
  } catch (error) {
    // Remove the restored files, so that a retry finds the directory empty again.
    for (const name of new Set(files.map(({ path }) => path.split('/')[0] as string)))
      await rm(join(target, name), { recursive: true, force: true })
    throw error
  }
}

/**
 * Copies a file and verifies its checksum. Journal files are written at their full length, because the broker
 * overwrites them in place and expects the space to be allocated.
 */
async function copyChecked(from: string, to: string, file: StoredFile): Promise<void> {
  if (!isBackupPath(file.path)) throw new CliError(exitCodes.runtime, `the backup lists an invalid file: ${file.path}`)
  await using target = await open(to, 'wx', 0o644)
  if (!(await isIntact(from, file, piece => target.writeFile(piece)))) throw damaged(from)
  // No checksum covers the backup's own zeros.
  for (let at = file.end; at < file.bytes; at += zeros.length)
    await target.writeFile(zeros.subarray(0, file.bytes - at))
  await target.sync()
}
