/**
 * Builds the placeholder object for a segment that was never uploaded, from the objects before and after it in the
 * store.
 */

import type { Offset, SegmentId } from '../../base/ids.ts'
import type { PartitionId, Segment, UploadedRange } from '../../chain/segment.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { isShared } from '../../cluster/uploaded-segments.ts'
import { loadDirectory, loadParts } from '../../objects/directory.ts'
import { knownInHole, type Sides } from '../../objects/holes.ts'
import { partitionObjectKey, partitionRef } from '../../objects/keys.ts'
import { orNull } from '../../objects/lost.ts'
import { type ObjectPart, PartitionObjectWriter } from '../../objects/object-format.ts'
import { completePart, endTimesOf } from '../../objects/part-scans.ts'
import { producersAtEnd } from '../../objects/producers-at-end.ts'
import { type FoundObjects, nameOf, type RestoreContext } from './restore-io.ts'
import type { Kept, Upload } from './restored-metadata.ts'

export interface Gap {
  readonly kept: Kept
  readonly lost: Segment & { readonly end: Offset }
  readonly later: readonly Pick<Segment, 'id' | 'base'>[]
  readonly objects: FoundObjects
}

export async function putHole(io: RestoreContext, state: Metadata, id: PartitionId, gap: Gap): Promise<Upload> {
  const { kept, lost } = gap
  const hole = { ...lost, partition: id, base: kept.end }
  const known = await knownInHole(hole, await sidesOf(io, id, gap), io.knownOutcomes)
  const name = io.nextName()
  const writer = new PartitionObjectWriter(io.clusterId, name, hole)
  writer.skip(lost.end)
  const { body, crc32c: sum, part } = writer.finish({ ...known, isAll: false }, true, known.transactions)
  const object = partitionRef(name)
  const key = partitionObjectKey({ clusterId: io.clusterId, partition: id, base: hole.base, object })
  await io.store.put(key, body, sum, false)
  const { committed, aborted } = known
  const ended =
    committed + aborted === 0
      ? ''
      : `; of the transactions that may have ended there ${committed} count as committed, as their coordinators say, and ${aborted} as aborted`
  io.warn(
    `offsets ${hole.base} to ${lost.end - 1} of partition ${id.index} of topic ${nameOf(state, id)} were not uploaded, and are lost${ended}`,
  )
  return { object, part }
}

async function sidesOf(io: RestoreContext, id: PartitionId, { kept, lost, later, objects }: Gap): Promise<Sides> {
  const loaded = new Map<string, Promise<readonly ObjectPart[] | null>>()
  const partsOf = async (key: string) => {
    const loading = loaded.get(key) ?? orNull(loadDirectory(io.store, key).then(({ parts }) => parts))
    loaded.set(key, loading)
    return (await loading) ?? []
  }
  const endedMs = endTimesOf([...kept.chain, lost])
  const completed = new Map<string, Promise<readonly ObjectPart[]>>()
  const inRange = (range: UploadedRange) => {
    const { base, end, object } = range
    const key = partitionObjectKey({ clusterId: io.clusterId, partition: id, base, object })
    if (isShared(range)) return loadParts(io.store, key, range)
    const complete = async (part: ObjectPart) =>
      (await orNull(completePart(io.store, key, part, endedMs.get(end) ?? null))) ?? part
    const parts = completed.get(key) ?? partsOf(key).then(all => Promise.all(all.map(complete)))
    completed.set(key, parts)
    return parts
  }
  const archive = kept.chain.flatMap(segment => segment.archive).reverse()
  const [last] = archive
  const [before = null] = last === undefined ? [] : await inRange(last)
  const producers = await producersAtEnd(archive, kept.end, inRange)
  const isAnyOpen = before !== null && before.open.length > 0
  return { before, producers, behind: isAnyOpen ? await nextOf(later, objects, partsOf) : [] }
}

/**
 * Returns the index entries of the first segment after the lost one that has records, up to its end or its first
 * missing object.
 */
async function nextOf(
  segments: Gap['later'],
  objects: FoundObjects,
  partsOf: (key: string) => Promise<readonly ObjectPart[]>,
): Promise<readonly ObjectPart[]> {
  const partAt = async (base: Offset, id: SegmentId) => {
    for (const key of objects.get(base) ?? []) {
      const [part] = await partsOf(key)
      if (part?.segmentId === id && part.blocks.length > 0) return part
    }
    return null
  }
  for (const { id, base } of segments) {
    const found: ObjectPart[] = []
    for (let part = await partAt(base, id); part !== null; part = await partAt(part.end, id)) found.push(part)
    if (found.length > 0) return found
  }
  return []
}
