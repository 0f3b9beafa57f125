/** Reads a node's backup as its start would, but writes nothing: its Raft log, and the segments of which it has a replica. */
import { TidelogError } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import { journalDiskOf, loadIdentity, type NodeIdentity } from '../../cluster/identity.ts'
import { type LoadedRaft, loadRaft } from '../../cluster/raft-storage.ts'
import type { Disk } from '../../io/disk.ts'
import { JournalFindings } from '../../log/crash-recovery/journal-findings.ts'
import { segmentIdOfPath } from '../../log/disk/paths.ts'
import { entryKinds } from '../../log/journal/journal-format.ts'
import { findJournalFiles } from '../../log/journal/journal-replay.ts'
import { loadCheckpointTable } from '../../log/segments/checkpoint.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import type { Part } from './part.ts'

export interface PartContents {
  readonly identity: NodeIdentity
  readonly log: LoadedRaft['restored']
  /** The segments with a segment file and a seal file. */
  readonly sealed: ReadonlySet<SegmentId>
  /** All segments with a replica. The node may have held one as open, with records in its journal. */
  readonly held: ReadonlySet<SegmentId>
}

export async function contentsOf(part: Part): Promise<PartContents> {
  const disk = readOnlyDisk(part)
  const identity = await loadIdentity(disk)
  if (identity === null) throw new TidelogError('CORRUPT', 'it has no identity')
  const { table } = await loadCheckpointTable(disk)
  const findings = new JournalFindings(0)
  findings.takeTable(table)
  const ids = { clusterId: Buffer.from(identity.clusterId, 'hex'), diskId: Buffer.from(journalDiskOf(identity), 'hex') }
  const { live, spares } = await findJournalFiles(disk, ids, table?.fromFileSeq ?? 1)
  const idsOf = (ending: string) =>
    new Set(part.manifest.files.flatMap(({ path }) => (path.endsWith(ending) ? (segmentIdOfPath(path) ?? []) : [])))
  const written = idsOf('.log')
  const sealed = [...idsOf('.seal')].filter(id => written.has(id))
  try {
    await findings.replay(live, table?.durableThrough ?? 0, {
      onEntry: ({ kind, segmentId }) => void (kind === entryKinds.batch && written.add(segmentId as SegmentId)),
      onDamage() {},
      onReplayed() {},
    })
  } finally {
    for (const { file } of [...live, ...spares]) await file.close()
  }
  const kept = (segments: Iterable<SegmentId>) => [...segments].filter(id => !findings.wasDropped(id))
  const { restored } = await loadRaft(disk, findings.raft, [])
  const held = new Set([...kept(written), ...findings.foundReplicas().map(({ id }) => id)])
  // The journal still names a replica whose file the node's disk has lost.
  for (const path of part.manifest.vanished ?? [])
    if (path.endsWith('.log')) held.delete(segmentIdOfPath(path) as SegmentId)
  return { identity, log: restored, sealed: new Set(kept(sealed)), held }
}

/** Lists only the manifest's files, because an unfinished part also has those of earlier attempts. */
function readOnlyDisk({ path, manifest }: Part): Disk {
  const disk = nodeDisk(path)
  const unchanged = async () => {}
  return {
    open: file => disk.open(file, 'read'),
    async list(folder) {
      const prefix = folder === '.' ? '' : `${folder}/`
      const inside = manifest.files.flatMap(({ path }) => (path.startsWith(prefix) ? path.slice(prefix.length) : []))
      return [...new Set(inside.map(name => name.replace(/\/.*/, '')))]
    },
    space: folder => disk.space(folder),
    makeDirectory: unchanged,
    rename: unchanged,
    remove: unchanged,
    removeDirectory: unchanged,
    syncDirectory: unchanged,
  }
}
