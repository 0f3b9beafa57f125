/** Several data disks: `--data-dir` is repeated, and each directory is the data directory of one shard. */
import { join, resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { loadIdentity } from '../../cluster/identity.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { readLabel, writeLabel } from './labels.ts'

/**
 * Each directory records its own index and the total count, so that the layout survives the failure of any one disk.
 */
export interface DiskLabel {
  /** Zero-based. */
  readonly index: number
  readonly count: number
  readonly nodeId: number
}

const labelFile = 'disks'

const labelOf = (dataDir: string) => readLabel<DiskLabel>(join(dataDir, labelFile), { index: 0, count: 0, nodeId: 0 })

/** Gives null for a directory without a label, and also for an unreadable disk, which its own shard reports. */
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
 * Earlier releases used only the last of several `--data-dir`. Returns true if the last has a node's data and nothing
 * links it to the others, so that such a command line keeps its meaning.
 */
export async function isOnlyLastUsed(dataDirs: readonly string[]): Promise<boolean> {
  if ((await labelsOf(dataDirs)).at(-1) !== null) return false
  const identities = await Promise.all(dataDirs.map(one => loadIdentity(nodeDisk(one)).catch(() => null)))
  const last = identities.pop()
  return last != null && !identities.some(other => other?.clusterId === last.clusterId && other.nodeId !== last.nodeId)
}
