/** What comes back where the store has more than the newest copy of the metadata knows, and not all of it. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { decodeMetadata, fromFile, metadataFile } from '../../cluster/snapshot.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { loadWhole } from '../../log/disk/whole-file.ts'
import { clusterId, StoredCluster } from '../../objects/testing/stored-cluster.ts'
import { restoreDisk } from './restoring.ts'

async function restored(lost: StoredCluster) {
  const warnings: string[] = []
  const disk = new MemoryDisk()
  const warn = (text: string) => warnings.push(text)
  const { topics } = await restoreDisk(
    { store: lost.store, disk, random: new Prng(1), nowMs: 77, warn },
    clusterId,
    null,
  )
  const file = (await loadWhole(disk, 'metadata', metadataFile)) ?? assert.fail('there is a file')
  const chain = decodeMetadata(fromFile(file).state).partition(lost.partition)?.chain ?? []
  const ranges = chain.flatMap(({ archive }) => archive.map(({ base, end, length }) => [base, end, length > 0]))
  assert.deepEqual(
    chain.map(({ archive }) => archive.at(-1)?.end),
    chain.map(({ end }) => end),
  )
  return { topics, ranges, warnings }
}

/** [0, 10) is archived and known to the copy, in which the next segment is open. */
async function copied(): Promise<{ lost: StoredCluster; open: number; younger: number }> {
  const lost = new StoredCluster()
  const first = lost.roll()
  lost.note(first, (await lost.upload(first, 0, 10)).range)
  await lost.copy(30)
  return { lost, open: lost.record.chain.at(-1)?.id as number, younger: lost.cluster.metadata.nextSegmentId }
}

describe('in a restore, uploaded segments that follow a missing segment', () => {
  it('are kept if the missing segment was still open in the newest metadata snapshot', async () => {
    const { lost, younger } = await copied()
    await lost.upload(younger, 20, 30)
    const { topics, ranges, warnings } = await restored(lost)
    assert.deepEqual(ranges, [
      [0, 10, true],
      [10, 20, false],
      [20, 30, true],
    ])
    assert.deepEqual(topics, [{ name: 'topic-7', restored: 20, missing: 10 }])
    assert.match(warnings.join(), /offsets 10 to 19 of partition 0 of topic topic-7 were not uploaded, and are lost/)
  })

  it('are kept if they are all newer than the metadata snapshot', async () => {
    const { lost, open, younger } = await copied()
    await lost.upload(open, 10, 14)
    await lost.upload(younger, 14, 20)
    await lost.upload(younger + 2, 30, 40)
    await lost.upload(younger + 5, 60, 70)
    assert.deepEqual((await restored(lost)).ranges, [
      [0, 10, true],
      [10, 14, true],
      [14, 20, true],
      [20, 30, false],
      [30, 40, true],
      [40, 60, false],
      [60, 70, true],
    ])
  })

  it('are kept if the metadata snapshot lists the missing segment as sealed', async () => {
    const lost = new StoredCluster()
    const segments = [lost.roll(), lost.roll()] as const
    lost.note(segments[0], (await lost.upload(segments[0], 0, 10)).range)
    await lost.copy(30)
    await lost.upload(lost.cluster.metadata.nextSegmentId, 30, 40)
    assert.deepEqual((await restored(lost)).ranges, [
      [0, 10, true],
      [10, 20, false],
      [20, 30, false],
      [30, 40, true],
    ])
  })

  it('are ignored if an outdated node uploaded them under an earlier segment id', async () => {
    const { lost, open } = await copied()
    await lost.upload(open - 1, 20, 30)
    assert.deepEqual((await restored(lost)).ranges, [[0, 10, true]])
  })
})
