/**
 * A folder of backups (docs/formats/backup.md). A backup is a set of parts, one for each node. A set of one may be stored
 * as its only part. A backup gets and loses its name by one rename, so a directory with such a name has all its files.
 */
import { existsSync } from 'node:fs'
import * as fs from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { systemCode } from '../../base/errors.ts'
import { type TopicId, topicIdText } from '../../base/ids.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { rename, rm } from '../../platform/disk/held-files.ts'
import { CliError } from '../terminal/failure.ts'
import type { History } from './coverage.ts'
import { manifestName, type Part, readJson, readPart, unreadable, writeSynced } from './part.ts'

/** `cluster` is meant to have every node. That includes the only node of a standalone broker. */
export type Scope = 'cluster' | 'node' | 'store'

/** What a backup records about itself. Older backups lack the optional fields. */
export interface Summary {
  readonly version: 1
  /** The earliest point in time of a part. */
  readonly takenAtMs: number
  /** Empty if it is unknown. */
  readonly clusterId: string
  readonly program: string
  readonly scope: Scope
  /** `damaged` lists the files that the node had in a corrupt state, or the objects that the store had lost. */
  readonly parts: readonly { readonly nodeId: number; readonly damaged: readonly string[] }[]
  /** Why the backup was not sound when it was taken. Empty if it was. */
  readonly problems?: readonly string[]
  /** The files of the segments that no part has. */
  readonly lost?: readonly string[]
  /** Whether its run read every file, also those that it shares with an earlier backup. */
  readonly isVerified?: boolean
  /** Higher than that of every backup that was in the folder. */
  readonly sequence?: number
  /** The names of the backups without a `sequence` that were in the folder. */
  readonly follows?: readonly string[]
  /** Rises at the first backup after a restore of the cluster. */
  readonly restores?: number
  readonly history?: History | null
  /** The node at `--brokers`, if the command did not ask for all nodes. A restore takes it without `--node-id`. */
  readonly namedNodeId?: number
}

export interface Backup extends Summary {
  readonly path: string
  readonly isSet: boolean
}

export interface Listing {
  /** Newest first. */
  readonly backups: readonly Backup[]
  /** The directories that have the name of a backup but cannot be read. Their cluster is unknown. */
  readonly unreadable: readonly { readonly path: string; readonly why: string }[]
}

const summaryName = (isSet: boolean) => (isSet ? 'set.json' : 'summary.json')
const unfinishedName = (isSet: boolean) => (isSet ? 'unfinished-set' : 'unfinished')
const removedName = 'removed-set'
const removal = { recursive: true, force: true }

const isSingleName = (name: string): boolean => /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(\.\d+)?$/.test(name)

export const isSetName = (name: string): boolean =>
  /^set-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(-incomplete)?(\.\d+)?$/.test(name)

/** A set may have been copied to another name, or may have lost its summary. */
export const isSetFolder = (path: string): boolean =>
  isSetName(basename(resolve(path))) || existsSync(join(path, summaryName(true)))

export const isBackupFolder = (path: string): boolean => isSetFolder(path) || existsSync(join(path, manifestName))

export const partName = (nodeId: number): string => `node-${nodeId}`

export const nodesOf = ({ parts }: Summary): number[] => parts.map(({ nodeId }) => nodeId)

/** The id as the cluster shows it. The backup of a store has it in hexadecimal. */
export const clusterOf = ({ clusterId, scope }: Pick<Summary, 'clusterId' | 'scope'>): string =>
  scope === 'store' ? topicIdText(clusterId as TopicId) : clusterId

export async function listBackups(folder: string): Promise<Listing> {
  const backups: Backup[] = []
  const failed: Listing['unreadable'][number][] = []
  for (const name of (await namesIn(folder)).filter(name => isSetName(name) || isSingleName(name))) {
    const path = join(folder, name)
    try {
      backups.push(await readBackup(path))
    } catch (error) {
      if (!(error instanceof CliError)) throw error
      failed.push({ path, why: error.message })
    }
  }
  return { backups: newestFirst(backups), unreadable: failed }
}

/** Only backups without a sequence number depend on a clock, and only for their order among each other. */
function newestFirst(backups: readonly Backup[]): Backup[] {
  const followedBy = new Map<string, number>()
  for (const { sequence = 0, follows = [] } of backups)
    for (const name of follows) followedBy.set(name, Math.min(sequence, followedBy.get(name) ?? sequence))
  const rankOf = ({ sequence, path }: Backup) => sequence ?? (followedBy.get(basename(path)) ?? 2 ** 50) - 0.5
  return backups.toSorted((a, b) => rankOf(b) - rankOf(a) || b.takenAtMs - a.takenAtMs)
}

/** The fields that order a new backup after all of these. */
export const placeAfter = (earlier: readonly Backup[]): Pick<Summary, 'sequence' | 'follows'> => ({
  sequence: earlier.reduce((highest, { sequence = 0 }) => Math.max(highest, sequence), 0) + 1,
  follows: earlier.filter(({ sequence }) => sequence === undefined).map(({ path }) => basename(path)),
})

export async function readBackup(path: string): Promise<Backup> {
  const isSet = isSetFolder(path)
  const file = join(path, summaryName(isSet))
  const stored = (await readJson(file)) as Partial<Summary> | null | undefined
  if (stored === undefined && !isSet) return backupOf(await readPart(path))
  if (stored?.version !== 1 || !Array.isArray(stored.parts) || !Array.isArray(stored.problems)) throw unreadable(file)
  return { clusterId: '', scope: 'cluster', ...stored, path, isSet } as Backup
}

/** Takes a part as a set of one, with no verdict. */
export function backupOf({ path, manifest }: Part): Backup {
  const { takenAtMs, clusterId = '', program, nodeId, nodes, store } = manifest
  const scope = store !== undefined ? 'store' : nodes > 1 ? 'node' : 'cluster'
  return { version: 1, takenAtMs, clusterId, program, scope, parts: [{ nodeId, damaged: [] }], path, isSet: false }
}

/** Returns null if the backup has no readable part of this node. */
export async function partOf(backup: Backup, nodeId: number): Promise<Part | null> {
  const part = await readPart(partPath(backup, nodeId)).catch(() => null)
  return part?.manifest.nodeId === nodeId && (part.manifest.clusterId ?? '') === backup.clusterId ? part : null
}

export const partPath = ({ path, isSet }: Pick<Backup, 'path' | 'isSet'>, nodeId: number): string =>
  isSet ? join(path, partName(nodeId)) : path

/** Leaves out the parts that cannot be read. */
export async function partsOf(backup: Backup): Promise<Part[]> {
  const parts = await Promise.all(nodesOf(backup).map(nodeId => partOf(backup, nodeId)))
  return parts.filter(part => part !== null)
}

/** Where the backup in progress is written. It may have the files of an interrupted run. */
export const unfinishedIn = (folder: string, isSet: boolean) => ({ path: join(folder, unfinishedName(isSet)), isSet })

/** Removes the parts of the set in progress, except those of `nodeIds`. */
export async function dropOtherParts(folder: string, nodeIds: readonly number[]): Promise<void> {
  const { path } = unfinishedIn(folder, true)
  const wanted = new Set(nodeIds.map(partName))
  for (const name of await namesIn(path)) if (!wanted.has(name)) await rm(join(path, name), removal)
}

/** Gives the backup in progress its summary and its name. Its parts must be complete. */
export async function finishBackup(folder: string, isSet: boolean, summary: Summary): Promise<Backup> {
  const { path } = unfinishedIn(folder, isSet)
  if (isSet) await dropOtherParts(folder, nodesOf(summary))
  await writeSynced(join(path, summaryName(isSet)), `${JSON.stringify(summary)}\n`)
  await syncFolder(path)
  const time = nameOfTime(summary.takenAtMs)
  const name = isSet ? `set-${time}${summary.problems?.length ? '-incomplete' : ''}` : time
  const made = { ...summary, path: await renameToFree(path, name), isSet }
  await rm(unfinishedIn(folder, !isSet).path, removal)
  return made
}

export async function removeBackup({ path }: Backup): Promise<void> {
  const folder = dirname(path)
  await rename(path, join(folder, removedName))
  await syncFolder(folder)
  await finishRemoval(folder)
}

/** Also frees the space that an interrupted removal has left. */
export const finishRemoval = (folder: string): Promise<void> => rm(join(folder, removedName), removal)

export const nameOfTime = (atMs: number): string =>
  new Date(atMs)
    .toISOString()
    .replace(/\.\d+Z$/, 'Z')
    .replaceAll(':', '-')

/** Durably renames a directory within its folder, and returns its new path. A name that is taken gets a number. */
async function renameToFree(path: string, name: string): Promise<string> {
  const folder = dirname(path)
  const taken = new Set(await fs.readdir(folder))
  let free = name
  for (let number = 2; taken.has(free); number++) free = `${name}.${number}`
  await rename(path, join(folder, free))
  await syncFolder(folder)
  return join(folder, free)
}

/** A folder that does not exist has no entries. */
const namesIn = (folder: string): Promise<string[]> =>
  fs.readdir(folder).catch(error => {
    if (systemCode(error) === 'ENOENT') return []
    throw error
  })
