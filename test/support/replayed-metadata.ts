/** Replays the metadata of the data directories, backups and object stores in a folder, without starting a node. */
import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ropeOf } from '../../src/base/rope.ts'
import { journalDiskOf, loadIdentity } from '../../src/cluster/identity.ts'
import type { Metadata } from '../../src/cluster/metadata.ts'
import { loadRaft } from '../../src/cluster/raft-storage.ts'
import { decodeMetadata } from '../../src/cluster/snapshot.ts'
import { JournalFindings } from '../../src/log/crash-recovery/journal-findings.ts'
import { findJournalFiles } from '../../src/log/journal/journal-replay.ts'
import { loadCheckpointTable } from '../../src/log/segments/checkpoint.ts'
import type { ClusterId } from '../../src/objects/keys.ts'
import { decodeCommands, parseLogKey } from '../../src/objects/metadata-log.ts'
import { decodeClusterSnapshot } from '../../src/objects/metadata-snapshot.ts'
import { nodeDisk } from '../../src/platform/disk/disk.ts'
import { metadataAtStart } from '../../src/restore/metadata-at-start.ts'

/** Each state by its path in `folder`: that of a directory, or of a snapshot in a store. */
export async function replayedIn(folder: string): Promise<Map<string, Metadata>> {
  const states = new Map<string, Metadata>()
  for (const path of globSync('**/identity', { cwd: folder }).map(dirname).sort()) {
    const metadata = await ofDirectory(join(folder, path))
    if (metadata !== null) states.set(path, metadata)
  }
  for (const path of globSync('**/m/*-*-*-*-*', { cwd: folder }).sort()) states.set(path, ofStore(join(folder, path)))
  return states
}

/** The snapshot with all commands of the journal, committed or not. */
export async function ofDirectory(path: string): Promise<Metadata | null> {
  const disk = nodeDisk(path)
  const identity = await loadIdentity(disk)
  if (identity === null) return null
  const { table } = await loadCheckpointTable(disk)
  const findings = new JournalFindings(0)
  findings.takeTable(table)
  const ids = { clusterId: Buffer.from(identity.clusterId, 'hex'), diskId: Buffer.from(journalDiskOf(identity), 'hex') }
  const { live, spares } = await findJournalFiles(disk, ids, table?.fromFileSeq ?? 1)
  try {
    await findings.replay(live, table?.durableThrough ?? 0, { onEntry() {}, onDamage() {}, onReplayed() {} })
  } finally {
    for (const { file } of [...live, ...spares]) await file.close()
  }
  return metadataAtStart((await loadRaft(disk, findings.raft, [])).restored, [])
}

/** A snapshot with the commands that follow it in the store's log. */
function ofStore(path: string): Metadata {
  const cluster = dirname(dirname(path))
  const clusterId = cluster.slice(-32) as ClusterId
  const state = decodeMetadata(decodeClusterSnapshot(ropeOf(readFileSync(path)), path, clusterId).saved.state)
  for (const name of globSync('l/*', { cwd: cluster }).sort()) {
    const bytes = readFileSync(join(cluster, name))
    const key = parseLogKey(`${clusterId}/${name}`, bytes.length)
    if (key?.era !== state.era || key.first > state.applied + 1) continue
    for (const command of decodeCommands(bytes, clusterId, key).slice(state.applied + 1 - key.first))
      state.applyEncoded(command)
  }
  return state
}
