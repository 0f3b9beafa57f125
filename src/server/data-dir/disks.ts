/** Several data disks: `--data-dir` is repeated, and each directory is the data directory of one shard. */
import { join, resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { loadIdentity } from '../../cluster/identity.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { readLabel, writeLabel } from './labels.ts'

/**
 * The label file in each data directory: its index and the total number of disks. Every directory has one, so that the
 * layout survives the failure of any one disk.
 */
export interface DiskLabel {
  /** The directory's zero-based position among the `--data-dir` options. */
  readonly index: number
  readonly count: number
  readonly nodeId: number
}

const labelFile = 'disks'

const labelOf = (dataDir: string) => readLabel<DiskLabel>(join(dataDir, labelFile), { index: 0, count: 0, nodeId: 0 })

/**
 * Reads each data directory's label. The entry is null if there is no label, or if the disk is unreadable; that disk's
 * shard reports the error.
 */
export const labelsOf = (dataDirs: readonly string[]) =>
  Promise.all(dataDirs.map(one => labelOf(one).catch(() => null)))

export async function labelDisk(dataDir: string, label: DiskLabel): Promise<void> {
  const known = await labelOf(dataDir)
  if (known?.count !== label.count || known.nodeId !== label.nodeId) await writeLabel(join(dataDir, labelFile), label)
}

/** Throws `CONFIG` if a directory is given in a different position than before, or without the others. */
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
 * Whether the last of several directories has a node's data, and nothing links it to the others. New nodes would then
 * start beside that data, which its owner is unlikely to want.
 */
export async function hasStrayLast(dataDirs: readonly string[]): Promise<boolean> {
  if ((await labelsOf(dataDirs)).at(-1) !== null) return false
  const identities = await Promise.all(dataDirs.map(one => loadIdentity(nodeDisk(one)).catch(() => null)))
  const last = identities.pop()
  return last != null && !identities.some(other => other?.clusterId === last.clusterId && other.nodeId !== last.nodeId)
}
