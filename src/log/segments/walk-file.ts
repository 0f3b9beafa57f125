/** Visits the batches of a segment file one by one, for work that needs each header, such as recovery and lookups. */
import type { Offset, Position } from '../../base/ids.ts'
import { type Rope, ropeOf } from '../../base/rope.ts'
import { type BatchHeader, batchCrcMatches } from '../../wire/record-batch.ts'
import { BufferedFileReader } from '../disk/read-window.ts'
import type { FileDescriptorCache } from './descriptors.ts'
import { endOf, headerAt, pointAfterCorruptHeader, type ScannedReplica } from './scan.ts'

export interface BatchInFile {
  readonly header: BatchHeader
  readonly position: Position
}

/**
 * Visits the batch headers of a segment file in `[from, to)`, until `visit` returns false. With `isChecked`, it
 * also gets each batch's bytes, or null if they fail their checksum.
 */
export async function walkFile(
  replica: ScannedReplica,
  descriptors: FileDescriptorCache,
  range: { readonly from: Position; readonly fromOffset: Offset; readonly to: Position; readonly isChecked?: boolean },
  visit: (found: BatchInFile, bytes: Rope | null) => boolean,
): Promise<void> {
  await descriptors.use(replica.logPath, 'read', async file => {
    const window = BufferedFileReader.growing(file, range.to)
    for (let at = { position: range.from, offset: range.fromOffset }; at.position < range.to; ) {
      const { position } = at
      const header = await headerAt(replica, window, position, at.offset)
      if (header === null) {
        descriptors.onUnreadable(replica.logPath)
        // One corrupt header must not hide the rest of the segment.
        at = await pointAfterCorruptHeader(replica, window, at)
        if (at.position <= position) return
        continue
      }
      const loaded = range.isChecked === true ? await window.load(position, header.bytes) : null
      const bytes = loaded !== null && batchCrcMatches(ropeOf(loaded), header) ? ropeOf(loaded) : null
      if (range.isChecked === true && bytes === null) descriptors.onUnreadable(replica.logPath)
      if (!visit({ header, position }, bytes)) return
      at = { position: (position + header.bytes) as Position, offset: endOf(header) }
    }
  })
}

/** Reads and verifies the whole batch at a position that `walkFile` found. Returns null if it fails its checksum. */
export async function readBatchAt(
  replica: ScannedReplica,
  descriptors: FileDescriptorCache,
  found: BatchInFile,
): Promise<Rope | null> {
  return descriptors.use(replica.logPath, 'read', async file => {
    const bytes = Buffer.allocUnsafeSlow(found.header.bytes)
    const count = await file.read(bytes, found.position)
    const rope = ropeOf(bytes)
    if (count === bytes.length && batchCrcMatches(rope, found.header)) return rope
    descriptors.onUnreadable(replica.logPath)
    return null
  })
}
