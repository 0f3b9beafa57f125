/** Several data disks: `--data-dir` is repeated, and each directory is the data directory of one shard. */
import { join, resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { loadIdentity } from '../../cluster/identity.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { readLabel, writeLabel } from './labels.ts'

/** Each directory says which of how many it is, so that any one of them may fail. */
export interface DiskLabel {
  /** From 0 on. */
  readonly index: number
  readonly count: number
  readonly nodeId: number
}

const labelFile = 'disks'

const labelOf = (dataDir: string) => readLabel<DiskLabel>(join(dataDir, labelFile), { index: 0, count: 0, nodeId: 0 })

/** Null also for a disk that cannot be read: its own shard reports that. */
export const labelsOf = (dataDirs: readonly string[]) =>
  Promise.all(dataDirs.map(one => labelOf(one).catch(() => null)))

export async function labelDisk(dataDir: string, label: DiskLabel): Promise<void> {
  const known = await labelOf(dataDir)
  if (known?.count !== label.count || known.nodeId !== label.nodeId) await writeLabel(join(dataDir, labelFile), label)
}

/** Throws `CONFIG` where a directory is given in another place than before, or without the others. */
export async function checkDisk(dataDir: string, given: Pick<DiskLabel, 'index' | 'count'>): Promise<void> {
  const known = await labelOf(dataDir)
  if (known === null || (known.index === given.index && known.count <= given.count)) return
  const advice = 'give --data-dir for each of them, in the same order; for a failed disk too'
  throw new TidelogError(
    'CONFIG',
    `data directory ${resolve(dataDir)}: is disk ${known.index + 1} of ${known.count}; ${advice}`,
  )
}

/**
 * Earlier releases used only the last of several `--data-dir`. True where that one has a node's data and nothing ties it to the others,
 * so that such a command line keeps its meaning.
 */
export async function isOnlyLastUsed(dataDirs: readonly string[]): Promise<boolean> {
  if ((await labelsOf(dataDirs)).at(-1) !== null) return false
  const identities = await Promise.all(dataDirs.map(one => loadIdentity(nodeDisk(one)).catch(() => null)))
  const last = identities.pop()
  return last != null && !identities.some(other => other?.clusterId === last.clusterId && other.nodeId !== last.nodeId)
}
