import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { LeaderEpoch, Offset } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { readBatchHeader, stampBatch } from '../wire/record-batch.ts'
import { replicaRows } from './flushing/checkpoint-entry.ts'
import type { SegmentReplica } from './segments/segment-replica.ts'
import { rest, until } from './testing/journal.ts'
import { smallManager, TestPartition, testBatch } from './testing/log.ts'
import { Copies, producer } from './testing/replicas.ts'

describe('segment replicas', () => {
  it('keep their batches in order if their partition gets the priority of offset commits midway', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    const expected = Array.from({ length: 20 }, (_, i) => i)
    for (const i of expected) {
      if (i === 10) first.log.hasCommits = true
      first.append(one)
    }
    const next = await first.restart()
    assert.deepEqual(next.damage, [])
    assert.deepEqual(await next.offsets(next.copy(1)), expected)
  })

  it('record fencing, sealing and deletion in order, even while batches wait for the journal', async () => {
    const first = await Copies.open()
    // Nothing else fits into its group.
    const large = testBatch({ fill: 8000 })
    const one = first.begin(1)
    first.append(one, large, () => first.fence(one, 9))
    first.fence(one, 8)
    const two = first.begin(2, 50)
    first.append(two, large, () => first.dropInPart(two))
    first.seal(two)
    const next = await first.restart()
    assert.equal(next.copy(1).facts.fenceEpoch, 9)
    assert.equal(
      next.log.replicas.find(({ id }) => id === 2),
      undefined,
      'it was given up',
    )
    assert.deepEqual(next.damage, [])
    await next.logManager.close()
  })

  it('know their leader epoch after a restart, even if only the segment file has batches', async () => {
    const first = await Copies.open()
    const one = first.begin(1, 0, [producer], -1)
    const batch = testBatch()
    stampBatch(ropeOf(batch.bytes), 0 as Offset, 7 as LeaderEpoch)
    first.append(one, { ...batch, header: readBatchHeader(batch.bytes) })
    await first.flush()
    const next = await first.restart()
    assert.deepEqual([one.leaderEpoch, next.copy(1).leaderEpoch], [7, 7])
    assert.deepEqual(await next.offsets(next.copy(1)), [0])
    await next.logManager.close()
  })

  it('recover their batches, epochs, fencing and producer state using only the local disk', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    first.append(one)
    first.append(one, testBatch({ records: 3 }))
    first.fence(one, 9)
    const two = first.begin(5, 100, null)
    first.append(two)
    first.learn(two, 6, [producer])
    const next = await first.restart()
    assert.deepEqual(next.damage, [])
    assert.deepEqual(await next.offsets(next.copy(1)), [0, 1])
    assert.deepEqual(await next.offsets(next.copy(5)), [100])
    const { epoch, fenceEpoch, leaderEpoch, sealedEnd, producersAtBase } = next.copy(1).facts ?? assert.fail()
    assert.deepEqual([epoch, fenceEpoch, leaderEpoch, sealedEnd, producersAtBase], [1, 9, 3, null, [producer]])
    assert.deepEqual([next.copy(5).facts?.epoch, next.copy(5).facts?.producersAtBase], [6, [producer]])
    await next.logManager.close()
  })

  it('append at the truncation offset after a truncation, and stay truncated after a restart', async () => {
    for (const isSettled of [true, false]) {
      const first = await Copies.open()
      const one = first.begin(1)
      for (let i = 0; i < 4; i++) first.append(one)
      if (isSettled) await first.settled()
      first.cut(one, 2)
      assert.equal(one.nextOffset, 2)
      first.append(one, testBatch({ records: 5 }))
      await first.settled()
      assert.deepEqual(await first.offsets(one), [0, 1, 2])
      const next = await first.restart()
      assert.deepEqual(await next.offsets(next.copy(1)), [0, 1, 2])
      assert.equal(next.copy(1).nextOffset, 7)
      assert.deepEqual(next.damage, [])
      await next.logManager.close()
    }
  })

  it('are flushed only up to the committed offset', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    for (let i = 0; i < 4; i++) first.append(one)
    first.committed = 2
    await first.flush()
    assert.equal(one.progress.flushedEnd, 2)
    first.cut(one, 3)
    const next = await first.restart()
    assert.deepEqual(await next.offsets(next.copy(1)), [0, 1, 2])
    await next.logManager.close()
  })

  it('get an index file (.seal) once sealed and flushed, and leave the checkpoint table', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    for (let i = 0; i < 3; i++) first.append(one, testBatch({ producerId: 7, sequence: i }))
    first.seal(one)
    await first.flush()
    assert.ok(one.isFlushed)
    const { body } = await one.seal()
    assert.deepEqual([body.end, body.knowsProducers, body.producersAtBase], [3, true, [producer]])
    assert.equal(body.producers[0]?.batches.length, 3)
    assert.equal(replicaRows(first.log).length, 0)
    await first.logManager.close()
  })

  it('get their index file (.seal) even if an older segment is still open', async () => {
    const first = await Copies.open()
    first.append(first.begin(1))
    const two = first.begin(2, 50)
    first.append(two)
    await first.flush()
    first.seal(two)
    await first.settled()
    assert.ok(first.log.flush.needsFlush, 'the flusher is told')
    await first.flush()
    assert.deepEqual([two.isFlushed, first.log.flush.needsFlush], [true, false])
    await first.logManager.close()
  })

  it('stay dropped after a restart, and a new replica of the same segment can begin', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    for (let i = 0; i < 3; i++) first.append(one)
    await first.flush()
    const dropped = first.drop(one)
    const again = first.begin(1)
    first.append(again, testBatch({ records: 2 }))
    await first.settled()
    await dropped
    await first.flush()
    assert.deepEqual(await first.offsets(again), [0])
    const next = await first.restart()
    assert.deepEqual(await next.offsets(next.copy(1)), [0])
    assert.equal(next.copy(1).nextOffset, 2)
    void next.drop(next.copy(1))
    const last = await next.restart()
    assert.deepEqual(last.log.replicas, [])
    await last.logManager.close()
  })

  it('keep their files when those of an earlier replica of the segment are deleted late', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    for (let i = 0; i < 3; i++) first.append(one)
    await first.flush()
    const remove = await first.dropForLater(one)
    const again = first.begin(1)
    first.append(again, testBatch({ records: 2 }))
    first.seal(again)
    await first.flush()
    assert.ok(again.isFlushed)
    await remove()
    const names = await first.logManager.io.disk.list(first.log.folder)
    assert.deepEqual(names.toSorted(), ['00000000000000000000.1.log', '00000000000000000000.1.seal'])
    const next = await first.restart()
    assert.deepEqual(next.damage, [])
    await next.logManager.close()
  })

  it('do not adopt the file of an earlier replica whose deletion was interrupted', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    for (let i = 0; i < 3; i++) first.append(one)
    await first.flush()
    first.dropInPart(one)
    await rest()
    first.append(first.begin(1, 0, null), testBatch({ records: 9 }))
    const next = await first.restart()
    assert.deepEqual(await next.offsets(next.copy(1)), [0])
    assert.equal(next.copy(1).nextOffset, 9)
    assert.deepEqual(next.damage, [])
    await next.logManager.close()
  })

  it('that are sealed do not adopt any files that a crash left of an earlier replica', async () => {
    for (const left of [['log', 'seal'], ['seal'], ['log']]) {
      const first = await Copies.open()
      const one = first.begin(1)
      for (let i = 0; i < 3; i++) first.append(one)
      first.seal(one)
      await first.flush()
      assert.ok(one.isFlushed)
      first.dropInPart(one)
      await rest()
      const again = first.begin(1, 0, null)
      first.append(again, testBatch({ records: 9 }))
      first.seal(again)
      await first.settled()
      for (const ending of ['log', 'seal']) {
        if (!left.includes(ending))
          await first.logManager.io.disk.remove(`${first.log.folder}/00000000000000000000.1.${ending}`)
      }
      const next = await first.restart()
      assert.deepEqual(await next.offsets(next.copy(1)), [0], `with the former ${left}`)
      assert.deepEqual([next.copy(1).end, next.damage], [9, []])
      await next.flush()
      const last = await next.restart()
      assert.deepEqual([await last.offsets(last.copy(1)), last.copy(1).end, last.damage], [[0], 9, []])
      await last.logManager.close()
    }
  })

  it('are not sealed in the checkpoint table until all their entries are durable', async () => {
    const t = await Copies.open()
    const segment = t.begin(1)
    t.append(segment)
    await t.settled()
    t.append(segment)
    t.seal(segment)
    const sealedEnd = () => replicaRows(t.log).map(row => row.sealedEnd)
    assert.deepEqual(sealedEnd(), [-1])
    await t.settled()
    assert.deepEqual(sealedEnd(), [segment.nextOffset])
  })

  it('survive the deletion of the journal files that recorded them', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    const two = first.begin(2, 50)
    first.fence(two, 8)
    for (let i = 0; i < 200; i++) {
      first.append(one, testBatch({ fill: 500 }))
      if (i % 10 === 9) await first.flush()
    }
    await first.flush()
    const { live } = first.logManager.files
    while (first.logManager.files.freeable() > 1) {
      delete (first.logManager.flusher as { kick?: unknown }).kick
      first.logManager.flusher.kick()
      await rest()
    }
    assert.ok((live[0]?.seq ?? 0) > 1, 'the oldest journal files are gone')
    const next = await first.restart()
    assert.equal(next.copy(1).nextOffset, 200)
    assert.deepEqual([next.copy(2).base, next.copy(2).facts?.fenceEpoch], [50, 8])
    assert.deepEqual(next.damage, [])
    await next.logManager.close()
  })

  it('survive the deletion of old journal files even if a later segment was sealed first', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    for (let i = 0; i < 3; i++) first.append(one)
    first.fence(one, 7)
    const two = first.begin(2, 50)
    first.append(two)
    first.seal(two)
    await first.flush()
    assert.ok(two.isFlushed && one.progress.flushedEnd === 3)
    const three = first.begin(3, 100)
    for (let i = 0; i < 200; i++) {
      first.append(three, testBatch({ fill: 500 }))
      if (i % 10 === 9) await first.flush()
    }
    delete (first.logManager.flusher as { kick?: unknown }).kick
    while (first.logManager.files.freeable() > 1) {
      first.logManager.flusher.kick()
      await rest()
    }
    const next = await first.restart()
    assert.deepEqual(next.damage, [])
    assert.deepEqual([next.copy(1).nextOffset, next.copy(1).facts.fenceEpoch], [3, 7])
    assert.deepEqual(await next.offsets(next.copy(1)), [0, 1, 2])
    await next.logManager.close()
  })

  it('flush batches automatically that were committed before they were durable on this disk', async () => {
    const first = await Copies.open()
    const one = first.begin(1)
    first.append(one, testBatch({ fill: 2000 }))
    first.log.advanceTo(1 as Offset)
    // The flusher looks at it before it is durable, and finds nothing to do.
    assert.equal(await first.log.flush.flushNext(1 << 20), false)
    first.logManager.flusher.remove(first.log.flush)
    await first.settled()
    delete (first.logManager.flusher as { kick?: unknown }).kick
    first.logManager.flusher.hurry()
    await until(() => one.progress.flushedEnd === 1, 'the flush')
    await first.logManager.close()
  })

  it('of a formerly standalone broker each keep their own producer state', async () => {
    const alone = await TestPartition.fresh()
    const batch = testBatch({ producerId: 5, sequence: 0 })
    await alone.acknowledged(batch)
    await alone.roll()
    await alone.acknowledged(testBatch())
    const member = { journal: { ...smallManager.journal, recordsReplicas: true } }
    const joined = await alone.restart({ settings: member })
    await joined.logManager.adoptReplicas()
    const [sealed, open] = joined.log.replicas as [SegmentReplica, SegmentReplica]
    await joined.drop([sealed])
    await joined.settled()
    const next = await Copies.open(joined.disk.kill({}))
    const known = next.log.producersOf(next.copy(open.id))
    assert.deepEqual(
      known?.map(({ producerId }) => producerId),
      [5],
    )
    await next.logManager.close()
  })
})
