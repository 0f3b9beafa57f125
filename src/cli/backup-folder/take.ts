/** The procedure of every backup, of nodes or of a store: lock the folder, copy, verify, give the name, prune. */
import { join } from 'node:path'
import { exitCodes, TidelogError } from '../../base/errors.ts'
import { closedMode } from '../../platform/disk/closed-folders.ts'
import { makeSyncedFolder } from '../../platform/disk/new-folder.ts'
import { lockDataDir } from '../../server/data-dir/lock.ts'
import { CliError } from '../terminal/failure.ts'
import { type BackupChecks, damagedIn, inodeOf } from './checks.ts'
import {
  type Backup,
  finishBackup,
  finishRemoval,
  listBackups,
  nodesOf,
  partOf,
  partPath,
  placeAfter,
  removeBackup,
  type Summary,
  unfinishedIn,
} from './folder.ts'
import { isSameSeries, isVerifiedSound, planPruning, restoresAfter } from './keep.ts'
import { type Manifest, stemOf } from './part.ts'
import { PartInProgress, type PreviousPart } from './part-in-progress.ts'

/** All files of a part, synced in the backup in progress. */
export interface PartCopy {
  readonly unfinished: PartInProgress
  readonly manifest: Manifest
  readonly downloadedBytes: number
  /** The space that the part does not share with an earlier one. */
  readonly storedBytes: number
  readonly damaged: readonly string[]
}

/** What a backup is of. It is known before the first file is copied. */
export interface Subject extends Pick<Summary, 'clusterId' | 'scope' | 'namedNodeId'> {
  readonly isSet: boolean
}

export interface Copied extends Required<Pick<Summary, 'problems' | 'lost' | 'history'>> {
  readonly subject: Subject
  readonly copies: readonly PartCopy[]
}

export type OpenPart = (subject: Subject, nodeId: number) => Promise<PartInProgress>

export interface TakeOptions {
  readonly keep?: number
  /** False to reuse files without reading them. */
  readonly verify: boolean
}

export interface Taken<C extends Copied> {
  readonly made: Backup
  readonly copied: C
  /** The files of earlier parts that were not reused, because they are corrupt, and the backups that share them. */
  readonly corrupt: { readonly files: readonly string[]; readonly backups: readonly Backup[] }
  readonly removed: readonly Backup[]
  readonly spared: ReadonlyMap<Backup, string>
  /** The paths of the backups that `--keep` does not count. */
  readonly others: readonly string[]
}

export async function takeBackup<C extends Copied>(
  folder: string,
  options: TakeOptions,
  checks: BackupChecks,
  copy: (open: OpenPart) => Promise<C>,
): Promise<Taken<C>> {
  await using _ = await lockFolder(folder)
  await finishRemoval(folder)
  const { backups, unreadable } = await listBackups(folder)
  const reuse = new Reuse(backups, options.verify, checks)
  const copied = await copy(async (subject, nodeId) =>
    PartInProgress.open(
      partPath(unfinishedIn(folder, subject.isSet), nodeId),
      await reuse.previousPart(subject, nodeId),
    ),
  )
  const { copies, problems, lost, history } = copied
  const { isSet, ...subject } = copied.subject
  for (const { unfinished, manifest } of copies) await unfinished.complete(manifest)
  const summary: Summary = {
    version: 1,
    takenAtMs: Math.min(...copies.map(({ manifest }) => manifest.takenAtMs)),
    program: (copies[0] as PartCopy).manifest.program,
    ...subject,
    parts: copies.map(({ manifest, damaged }) => ({ nodeId: manifest.nodeId, damaged })),
    problems,
    lost,
    history,
    isVerified: reuse.isVerified,
    ...placeAfter(backups),
  }
  const series = backups.filter(backup => isSameSeries(summary, backup))
  const made = await finishBackup(folder, isSet, { ...summary, restores: await restoresAfter(series, history, checks) })
  const taken = { made, copied, corrupt: await reuse.corrupt() }
  if (options.keep === undefined) return { ...taken, removed: [], spared: new Map(), others: [] }
  const { doomed, spared } = await planPruning(made, series, options.keep, checks)
  for (const backup of doomed) await removeBackup(backup)
  const others = [...backups.filter(backup => !isSameSeries(summary, backup)), ...unreadable].map(({ path }) => path)
  return { ...taken, removed: doomed, spared, others }
}

async function lockFolder(folder: string): Promise<AsyncDisposable> {
  // Backups contain records and credentials.
  await makeSyncedFolder(folder, closedMode)
  const lock = await lockDataDir(folder).catch(error => {
    if (!(error instanceof TidelogError) || error.code !== 'DATA_DIR_IN_USE') throw error
    throw new CliError(exitCodes.runtime, `${folder} is in use, by another backup or as the data directory of a broker`)
  })
  return { [Symbol.asyncDispose]: () => lock.release() }
}

/** Offers the files of earlier backups to a run, and remembers those that are corrupt. */
class Reuse {
  isVerified = true
  readonly #backups: readonly Backup[]
  readonly #mustVerify: boolean
  readonly #checks: BackupChecks
  readonly #corrupt = new Map<string, { readonly nodeId: number; readonly path: string }>()

  constructor(backups: readonly Backup[], mustVerify: boolean, checks: BackupChecks) {
    this.#backups = backups
    this.#mustVerify = mustVerify
    this.#checks = checks
  }

  /**
   * The node's newest part. Segments with a damaged file are left out, because the node may have repaired them since,
   * and they must be reported again if it has not.
   */
  async previousPart({ clusterId, scope }: Subject, nodeId: number): Promise<PreviousPart | null> {
    const ofNode = this.#backups.filter(backup => backup.clusterId === clusterId && nodesOf(backup).includes(nodeId))
    for (const backup of ofNode) {
      const part = await partOf(backup, nodeId)
      if (part === null) continue
      const damaged = new Set(Array.from(damagedIn(backup, part), stemOf))
      const files = part.manifest.files.filter(({ path }) => !damaged.has(stemOf(path)))
      // Unverified backups need a verified one to fall back on, and a stored verdict to go by.
      const hasVerified = ofNode.some(other => other.scope === scope && isVerifiedSound(other))
      const mayTrust = !this.#mustVerify && hasVerified && backup.problems !== undefined
      if (mayTrust) this.isVerified = false
      return {
        path: part.path,
        manifest: { ...part.manifest, files },
        isUsable: async file => {
          if (mayTrust || (await this.#checks.isGoodFile(backup, part, file))) return true
          this.#corrupt.set(join(part.path, file.path), { nodeId, path: file.path })
          return false
        },
      }
    }
    return null
  }

  async corrupt(): Promise<Taken<Copied>['corrupt']> {
    const sharing = new Set<Backup>()
    for (const [place, { nodeId, path }] of this.#corrupt) {
      const inode = await inodeOf(place)
      for (const backup of this.#backups) {
        if (sharing.has(backup)) continue
        if ((await inodeOf(join(partPath(backup, nodeId), path))) === inode) sharing.add(backup)
      }
    }
    return { files: [...this.#corrupt.keys()], backups: [...sharing] }
  }
}
