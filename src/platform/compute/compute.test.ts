import assert from 'node:assert/strict'
import { after, describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import type { Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { codecs } from '../../io/compute.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { batchHeaderBytes, readBatchHeader } from '../../wire/record-batch.ts'
import { nodeClock } from '../clock.ts'
import { CpuWorkerThreads } from './compute.ts'

describe('the worker threads', () => {
  const compute = new CpuWorkerThreads(nodeClock)
  after(() => compute.close())

  it('decompress input that is split across several buffers', async () => {
    const packed = gzipSync(Buffer.from('ebb and flow'))
    const rope = ropeOf(packed.subarray(0, 7), packed.subarray(7))
    assert.equal((await compute.decompress('gzip', rope, 100)).toString(), 'ebb and flow')
  })

  it("leave the caller's input buffers intact", async () => {
    const packed = gzipSync(Buffer.from('ebb and flow'))
    await compute.decompress('gzip', ropeOf(packed), 100)
    assert.equal((await compute.decompress('gzip', ropeOf(packed), 100)).toString(), 'ebb and flow')
  })

  it('reject malformed input and decompression bombs, and keep working', async () => {
    await assert.rejects(compute.decompress('gzip', ropeOf(Buffer.from('no gzip')), 100), { code: 'CORRUPT' })
    const bomb = ropeOf(gzipSync(Buffer.alloc(1_000_000)))
    await assert.rejects(compute.decompress('gzip', bomb, 1000), { code: 'TOO_LARGE' })
    assert.equal((await compute.decompress('none', ropeOf(Buffer.from('plain')), 100)).toString(), 'plain')
  })

  it('compress chunked input with every codec, and decompress the result', async () => {
    for (const codec of codecs) {
      const packed = await compute.compress(codec, null, ropeOf(Buffer.from('ebb '), Buffer.from('and flow')))
      assert.equal((await compute.decompress(codec, ropeOf(packed), 100)).toString(), 'ebb and flow', codec)
    }
  })

  it('return the lowest and highest timestamp of a compressed batch', async () => {
    const batch = buildBatch([{ timestampMs: 5000 }, { timestampMs: 9000 }, { timestampMs: 7000 }])
    const records = ropeOf(gzipSync(batch.subarray(batchHeaderBytes)))
    const stated = readBatchHeader(batch)
    assert.deepEqual(await compute.timesOf('gzip', records, stated, 1000), { min: 5000, max: 9000 })
    assert.equal(await compute.timesOf('gzip', records, { ...stated, recordCount: 2 }, 1000), null)
    await assert.rejects(compute.timesOf('gzip', records, stated, 10), { code: 'TOO_LARGE' })
  })

  it('return the right result for each of many concurrent jobs', async () => {
    const texts = Array.from({ length: 50 }, (_, i) => `record ${i}`)
    const results = await Promise.all(
      texts.map(text => compute.decompress('gzip', ropeOf(gzipSync(Buffer.from(text))), 100)),
    )
    assert.deepEqual(
      results.map(result => result.toString()),
      texts,
    )
  })
})

describe('the worker thread for compaction', () => {
  const batch = buildBatch([{ key: 'a', value: 'ebb' }])
  const file = { path: 'x.log', base: 0 as Offset, end: 1 as Offset, leaderEpoch: -1, bytes: batch.length }

  it('detects a corrupt batch in shared memory, and rejects tasks after it is closed', async () => {
    const compute = new CpuWorkerThreads(nodeClock)
    const shared = Buffer.from(new SharedArrayBuffer(batch.length))
    batch.copy(shared)
    const one = compute.fileSum()
    const other = compute.fileSum()
    assert.equal((await one.add({ file, position: 0, bytes: shared })).bytes, batch.length)
    shared[batch.length - 1] = 1
    await assert.rejects(other.add({ file, position: 0, bytes: shared }), { code: 'CORRUPT' })
    one.close()
    other.close()
    await compute.close()
    await assert.rejects(compute.fileSum().add({ file, position: 0, bytes: shared }), { code: 'CLOSED' })
  })
})

describe('a worker thread', () => {
  it('stops when it is idle, and restarts for the next job', async () => {
    const timers: (() => void)[] = []
    const clock: Clock = {
      ...nodeClock,
      setTimer: (_delayMs, task): Timer => {
        timers.push(task)
        return { cancel: () => void timers.splice(timers.indexOf(task), 1) }
      },
    }
    const compute = new CpuWorkerThreads(clock)
    const plain = ropeOf(Buffer.from('plain'))
    await compute.decompress('none', plain, 100)
    assert.equal(timers.length, 1)
    timers.pop()?.()
    assert.equal((await compute.decompress('none', plain, 100)).toString(), 'plain')
    await compute.close()
  })

  it('rejects pending and later jobs when it is closed', async () => {
    const compute = new CpuWorkerThreads(nodeClock)
    const waiting = compute.decompress('none', ropeOf(Buffer.from('plain')), 100)
    const rejected = assert.rejects(waiting, { code: 'CLOSED' })
    await compute.close()
    await rejected
    await assert.rejects(compute.decompress('none', ropeOf(Buffer.from('plain')), 100), { code: 'CLOSED' })
  })
})
