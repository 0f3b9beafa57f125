/** Fits the default size of the journal to its volume. */
import { spaceOf } from '../../platform/disk/disk.ts'
import { volumeStats } from '../../platform/disk/volume-stats.ts'
import type { Settings } from '../settings/types.ts'

const mib = 1 << 20
const volumeShare = 1 / 4
const bytesMin = 16 * mib

/** The journal's size limit. The default follows the volume's size, not its free space, so every start agrees on it. */
export async function journalBytesOf({ broker, dataDir, journalDir, disks, shards }: Settings): Promise<number> {
  const { journalBytesMax } = broker.settings
  const path = journalDir ?? dataDir
  const stats = broker.given.has('tidelog.journal.bytes') ? null : await volumeStats(path)
  if (stats === null || stats.blocks === 0) return journalBytesMax
  const journals = disks !== undefined && journalDir === undefined ? 1 : shards
  const share = (spaceOf(path, stats).totalBytes * volumeShare) / journals
  return Math.min(journalBytesMax, Math.max(bytesMin, Math.floor(share / mib) * mib))
}
