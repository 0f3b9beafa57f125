/**
 * The sets in a directory of backups (docs/formats/backup.md). A set has one ordinary backup for each node, its *part*.
 * No name of a set is that of a single backup, so neither kind counts or deletes the other, also in earlier releases.
 * A set gets and loses its name by one rename, so a directory with such a name always has all its files.
 */
import { existsSync } from 'node:fs'
import * as fs from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { rename, rm } from '../../platform/disk/held-files.ts'
import { CliError } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'
import {
  BackupInProgress,
  type Manifest,
  nameOfTime,
  namesIn,
  parsed,
  readManifest,
  renameToFree,
  type Stored,
  writeSynced,
} from './folder.ts'

export interface SetManifest {
  readonly version: 1
  /** The earliest point in time of a part. */
  readonly takenAtMs: number
  readonly clusterId: string
  readonly program: string
  /** `damaged` lists the files that the node had in a corrupt state. */
  readonly parts: readonly { readonly nodeId: number; readonly damaged: readonly string[] }[]
  /** Why the set was incomplete when it was taken. Empty if it was complete. */
  readonly problems: readonly string[]
}

export interface StoredSet {
  readonly path: string
  readonly manifest: SetManifest
}

const manifestName = 'set.json'
const unfinishedName = 'unfinished-set'
const removedName = 'removed-set'
const removal = { recursive: true, force: true }

export const isSetName = (name: string): boolean =>
  /^set-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(-incomplete)?(\.\d+)?$/.test(name)

/** A set may have been copied to another name, or may have lost its manifest. */
export const isSetFolder = (path: string): boolean =>
  isSetName(basename(resolve(path))) || existsSync(join(path, manifestName))

export const partName = (nodeId: number): string => `node-${nodeId}`

export async function readSet(path: string): Promise<StoredSet> {
  const file = join(path, manifestName)
  const manifest = parsed(await fs.readFile(file, 'utf8').catch(() => '')) as SetManifest | null
  if (manifest?.version === 1 && Array.isArray(manifest.parts) && Array.isArray(manifest.problems))
    return { path, manifest }
  throw new CliError(exitCodes.runtime, `${file} cannot be read: it is missing, corrupt, or from a newer tidelog`)
}

/** Returns the sets in a directory, newest first. One that cannot be read is left out, so it is never deleted. */
export async function setsIn(folder: string): Promise<StoredSet[]> {
  const sets: StoredSet[] = []
  for (const name of (await namesIn(folder)).filter(isSetName)) {
    await readSet(join(folder, name)).then(
      set => sets.push(set),
      error => note(`${(error as Error).message}; that set is ignored`),
    )
  }
  return sets.sort((a, b) => b.manifest.takenAtMs - a.manifest.takenAtMs)
}

/** Returns null if the set has no readable part of this node. */
export async function partOf(set: StoredSet, nodeId: number): Promise<Stored | null> {
  const path = join(set.path, partName(nodeId))
  const manifest = await readManifest(path).catch(() => null)
  return manifest?.nodeId === nodeId && manifest.clusterId === set.manifest.clusterId ? { path, manifest } : null
}

/** Whether the set was complete when it was taken, and still has its parts. Their files are not verified. */
export async function isComplete(set: StoredSet): Promise<boolean> {
  if (set.manifest.problems.length > 0) return false
  for (const { nodeId } of set.manifest.parts) if ((await partOf(set, nodeId)) === null) return false
  return true
}

/**
 * The node's newest part, as a source of unchanged files. Segments with a corrupt file are left out, because the node
 * may have repaired them since, and must be reported again if it has not.
 */
export async function previousPart(sets: readonly StoredSet[], nodeId: number): Promise<Stored | null> {
  const stem = (path: string) => path.replace(/\.(log|seal)$/, '')
  for (const set of sets) {
    const part = await partOf(set, nodeId)
    if (part === null) continue
    const damaged = new Set(set.manifest.parts.find(each => each.nodeId === nodeId)?.damaged.map(stem))
    const files = part.manifest.files.filter(({ path }) => !damaged.has(stem(path)))
    return { path: part.path, manifest: { ...part.manifest, files } }
  }
  return null
}

/** Opens a node's part of the set in progress, with the files that an interrupted run has left. */
export const openPart = (folder: string, nodeId: number): Promise<BackupInProgress> =>
  BackupInProgress.open(join(folder, unfinishedName), partName(nodeId))

/** Completes the set in progress with these parts, and removes those that only an earlier attempt had. */
export async function finishSet(
  folder: string,
  copies: readonly { readonly unfinished: BackupInProgress; readonly manifest: Manifest }[],
  manifest: SetManifest,
): Promise<StoredSet> {
  const path = join(folder, unfinishedName)
  const wanted = new Set(manifest.parts.map(({ nodeId }) => partName(nodeId)))
  for (const name of await fs.readdir(path)) if (!wanted.has(name)) await rm(join(path, name), removal)
  for (const copy of copies) await copy.unfinished.complete(copy.manifest)
  await writeSynced(join(path, manifestName), `${JSON.stringify(manifest)}\n`)
  await syncFolder(path)
  const name = `set-${nameOfTime(manifest.takenAtMs)}${manifest.problems.length > 0 ? '-incomplete' : ''}`
  return { path: await renameToFree(path, name), manifest }
}

/**
 * Keeps the newest `count` complete sets of the cluster, and the incomplete ones between them. Returns the names of
 * the removed sets. `made` is complete and always stays, even if a clock that was ahead has made others look newer.
 */
export async function keepNewestSets(
  folder: string,
  count: number,
  made: StoredSet,
  earlier: readonly StoredSet[],
): Promise<string[]> {
  const removed: string[] = []
  const removing = join(folder, removedName)
  await rm(removing, removal)
  let kept = 1
  for (const set of earlier.filter(({ manifest }) => manifest.clusterId === made.manifest.clusterId)) {
    if (kept < count) {
      if (await isComplete(set)) kept++
      continue
    }
    await rename(set.path, removing)
    await syncFolder(folder)
    await rm(removing, removal)
    removed.unshift(basename(set.path))
  }
  return removed
}
