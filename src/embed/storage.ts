/**
 * The storage of an embedded broker: memory or a directory. Its contents can be snapshotted, restored and cleared. The
 * engine must be closed during these operations, except for `snapshot` in memory.
 */
import * as fs from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeId, TopicId } from '../base/ids.ts'
import { newIdentity, saveIdentity } from '../cluster/identity.ts'
import type { Disk } from '../io/disk.ts'
import type { Random } from '../io/random.ts'
import { nodeDisk } from '../platform/disk/disk.ts'
import { syncFolder } from '../platform/disk/folder-sync.ts'
import { copyFile, rm, syncFile } from '../platform/disk/held-files.ts'
import { type DiskImage, MemoryDisk } from './memory-disk.ts'

export interface EmbeddedStorage {
  readonly disk: Disk
  /** The data directory; null for storage in memory. */
  readonly dir: string | null
  /** Whether `snapshot` may be called while the engine is open. */
  readonly isLive: boolean
  /** Saves the current contents and returns a handle for `restore`. */
  snapshot(): Promise<StorageSnapshot>
  restore(kept: StorageSnapshot): Promise<Disk>
  /** Deletes all data. The new node keeps the cluster id, so that clients accept it as the cluster they knew. */
  clear(clusterId: TopicId): Promise<Disk>
  /** Deletes the snapshots. */
  close(): Promise<void>
}

/** A saved snapshot. */
export type StorageSnapshot =
  | { readonly kind: 'image'; readonly image: DiskImage }
  | { readonly kind: 'folder'; readonly path: string }

const nodeIdDefault = 1 as NodeId

export function memoryStorage(bytesMax: number, random: Random, nodeId = nodeIdDefault): EmbeddedStorage {
  let disk = new MemoryDisk(bytesMax)
  return {
    get disk() {
      return disk
    },
    dir: null,
    isLive: true,
    snapshot: async () => ({ kind: 'image', image: disk.snapshot() }),
    async restore(kept) {
      disk = new MemoryDisk(bytesMax, kept.kind === 'image' ? kept.image : undefined)
      return disk
    },
    async clear(clusterId) {
      disk = new MemoryDisk(bytesMax)
      await saveIdentity(disk, { ...newIdentity(random, nodeId), clusterId })
      return disk
    },
    close: async () => {},
  }
}

export function directoryStorage(dir: string, random: Random, nodeId = nodeIdDefault): EmbeddedStorage {
  const disk = nodeDisk(dir)
  const kept: string[] = []
  return {
    disk,
    dir,
    isLive: false,
    async snapshot() {
      const path = await fs.mkdtemp(join(tmpdir(), 'tidelog-snapshot-'))
      kept.push(path)
      await copyOwn(dir, path)
      return { kind: 'folder', path }
    },
    async restore(from) {
      await removeOwn(dir)
      if (from.kind === 'folder') await copyOwn(from.path, dir)
      return disk
    },
    async clear(clusterId) {
      await removeOwn(dir)
      await saveIdentity(disk, { ...newIdentity(random, nodeId), clusterId })
      return disk
    },
    async close() {
      for (const path of kept.splice(0)) await rm(path, { recursive: true, force: true })
    },
  }
}

/** The entries that tidelog creates in a data directory. Other files there are left alone. */
const ownNames = /^(?:identity|metadata|checkpoint\.\d+|journal|topics|.+\.tmp)$/

async function namesIn(dir: string): Promise<string[]> {
  return (await fs.readdir(dir)).filter(name => ownNames.test(name))
}

async function removeOwn(dir: string): Promise<void> {
  for (const name of await namesIn(dir)) await rm(join(dir, name), { recursive: true, force: true })
}

/**
 * Copies tidelog's files from one directory to another. Fsyncs every copy, because writes that are acknowledged later
 * depend on the copied data.
 */
async function copyOwn(from: string, to: string): Promise<void> {
  for (const name of await namesIn(from)) await copy(join(from, name), join(to, name))
  await syncFolder(to)
}

async function copy(from: string, to: string): Promise<void> {
  if (!(await fs.stat(from)).isDirectory()) {
    await copyFile(from, to, fs.constants.COPYFILE_FICLONE)
    return syncFile(to)
  }
  await fs.mkdir(to, { recursive: true })
  for (const name of await fs.readdir(from)) await copy(join(from, name), join(to, name))
  await syncFolder(to)
}
