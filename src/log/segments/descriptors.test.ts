import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import fc from '../../base/testing/fast-check.ts'
import { type Fault, MemoryDisk, type Operation } from '../../io/testing/disk.ts'
import { BufferedFileReader } from '../disk/read-window.ts'
import { Gate, rest, turn, until } from '../testing/journal.ts'
import { FileDescriptorCache } from './descriptors.ts'

const readByte = (descriptors: FileDescriptorCache, path: string) =>
  descriptors.use(path, 'read', async file => {
    const target = Buffer.alloc(1)
    await file.read(target, 0)
    return target[0]
  })

async function diskWith(count: number, options = {}): Promise<MemoryDisk> {
  const disk = new MemoryDisk(options)
  for (let i = 0; i < count; i++) disk.files.poke(`f${i}`, Buffer.from([i]))
  return disk
}

describe('cached file descriptors', () => {
  it('are shared by concurrent readers of a file, and stay open for the next reader', async () => {
    const disk = await diskWith(3)
    const descriptors = new FileDescriptorCache(disk, 10)
    await Promise.all([0, 0, 1, 0].map(i => readByte(descriptors, `f${i}`)))
    await readByte(descriptors, 'f0')
    assert.deepEqual([...disk.openPaths].sort(), ['f0', 'f1'])
    await descriptors.close()
    assert.deepEqual(disk.openPaths, [])
  })

  it('that are dropped from the cache during a read are closed after that read', async () => {
    const disk = await diskWith(1)
    const descriptors = new FileDescriptorCache(disk, 10)
    await readByte(descriptors, 'f0')
    const [byte] = await Promise.all([readByte(descriptors, 'f0'), descriptors.forget('f0')])
    assert.deepEqual([byte, disk.openPaths, disk.violations], [0, [], []])
  })

  it('are not kept while their file is being replaced', async () => {
    const disk = await diskWith(2)
    const descriptors = new FileDescriptorCache(disk, 10)
    await readByte(descriptors, 'f0')
    await descriptors.replace('f0', async () => {
      assert.equal(await readByte(descriptors, 'f0'), 0)
      await until(() => disk.openPaths.length === 0)
      await disk.rename('f1', 'f0')
    })
    assert.equal(await readByte(descriptors, 'f0'), 1)
    assert.deepEqual([disk.openPaths, disk.violations], [['f0'], []])
  })

  it('are closed least recently used first when there are more than the limit', async () => {
    const disk = await diskWith(5)
    const descriptors = new FileDescriptorCache(disk, 3)
    for (const i of [0, 1, 2, 0, 3, 4]) await readByte(descriptors, `f${i}`)
    await rest(3)
    assert.deepEqual([...disk.openPaths].sort(), ['f0', 'f3', 'f4'])
  })

  it('stay open beyond the limit while in use, and are closed afterwards', async () => {
    const disk = await diskWith(4)
    const descriptors = new FileDescriptorCache(disk, 1)
    const done = Promise.withResolvers<void>()
    const users = [0, 1, 2, 3].map(i => descriptors.use(`f${i}`, 'read', () => done.promise))
    await rest(3)
    assert.equal(disk.openPaths.length, 4)
    done.resolve()
    await Promise.all(users)
    await rest(3)
    assert.equal(disk.openPaths.length, 1)
  })

  it('stay open while their file has unsynced writes, so that a write error is not missed', async () => {
    const failing = { is: true }
    const fault = ({ kind, path }: Operation): Fault | null =>
      failing.is && kind === 'write' && path === 'f0' ? { error: 'ENOSPC' } : null
    const disk = await diskWith(4, { fault })
    const descriptors = new FileDescriptorCache(disk, 1)
    await assert.rejects(descriptors.writeSynced('f0', [Buffer.from('abc')], 0), { code: 'ENOSPC' })
    for (const i of [1, 2, 3]) await readByte(descriptors, `f${i}`)
    await rest(3)
    assert.ok(disk.openPaths.includes('f0'), 'dirty')
    failing.is = false
    await descriptors.writeSynced('f0', [Buffer.from('abc')], 0)
    for (const i of [1, 2, 3]) await readByte(descriptors, `f${i}`)
    await rest(3)
    assert.ok(!disk.openPaths.includes('f0'), 'clean again')
  })

  it('are replaced after a sync fails on a full disk; running reads finish with the old one', async () => {
    const full = { is: true }
    const fault = ({ kind }: Operation): Fault | null => (full.is && kind === 'sync' ? { error: 'EDQUOT' } : null)
    const disk = await diskWith(1, { fault })
    const descriptors = new FileDescriptorCache(disk, 10)
    const done = Promise.withResolvers<void>()
    const reading = descriptors.use('f0', 'read', () => done.promise)
    await assert.rejects(descriptors.writeSynced('f0', [Buffer.from('abc')], 0), { code: 'DISK_FULL' })
    assert.deepEqual(disk.openPaths, ['f0'], 'somebody still reads')
    full.is = false
    await descriptors.writeSynced('f0', [Buffer.from('abc')], 0)
    assert.deepEqual(disk.openPaths, ['f0', 'f0'])
    done.resolve()
    await reading
    await rest(3)
    assert.deepEqual(disk.openPaths, ['f0'])
    await descriptors.close()
    assert.deepEqual([disk.openPaths, disk.violations], [[], []])
    assert.equal(disk.losePower().disk.files.peek('f0').toString(), 'abc')
  })

  it('report DISK_FAILED when a sync fails', async () => {
    const fault = ({ kind }: Operation): Fault | null => (kind === 'sync' ? { error: 'EIO' } : null)
    const descriptors = new FileDescriptorCache(await diskWith(1, { fault }), 10)
    await assert.rejects(
      descriptors.writeSynced('f0', [Buffer.from('abc')], 0),
      (error: unknown) => error instanceof TidelogError && error.code === 'DISK_FAILED',
    )
  })

  it('are opened again after a failed open, and do not leak', async () => {
    let refused = 2
    const fault = ({ kind }: Operation): Fault | null => (kind === 'open' && refused-- > 0 ? { error: 'EMFILE' } : null)
    const disk = await diskWith(1, { fault })
    const descriptors = new FileDescriptorCache(disk, 10)
    // The one who asks again does so before the other who was refused has noticed.
    const again = readByte(descriptors, 'f0').catch(() => readByte(descriptors, 'f0'))
    const others = Array.from({ length: 3 }, () => readByte(descriptors, 'f0').catch(error => error.code))
    await assert.rejects(again, { code: 'EMFILE' })
    assert.deepEqual(await Promise.all(others), ['EMFILE', 'EMFILE', 'EMFILE'])
    assert.equal(await readByte(descriptors, 'f0'), 0)
    await descriptors.close()
    assert.deepEqual(disk.openPaths, [], 'none leaks')
  })

  it('do not leak when another reader arrives between a failed open and its retry', async () => {
    for (let delay = 0; delay < 8; delay++) {
      let refused = 1
      const late: Promise<unknown>[] = []
      const fault = ({ kind }: Operation): Fault | null =>
        kind === 'open' && refused-- > 0 ? { error: 'EMFILE' } : null
      const joinLater = async () => {
        for (let i = 0; i < delay; i++) await null
        await readByte(descriptors, 'f0').catch(() => {})
      }
      const disk = await diskWith(1, { fault, onFault: () => late.push(joinLater()) })
      const descriptors = new FileDescriptorCache(disk, 10)
      await readByte(descriptors, 'f0').catch(() => readByte(descriptors, 'f0'))
      await Promise.all(late)
      assert.equal(await readByte(descriptors, 'f0'), 0)
      assert.equal(disk.openPaths.length, 1, `opened once (${delay})`)
      await descriptors.close()
      assert.deepEqual(disk.openPaths, [])
    }
  })

  it('are closed at shutdown only after running reads have finished', async () => {
    const gate = new Gate()
    const disk = await diskWith(1, { schedule: gate.schedule })
    const descriptors = new FileDescriptorCache(disk, 10)
    gate.hold('read')
    const reading = readByte(descriptors, 'f0')
    await until(() => gate.held.length === 1)
    let isClosed = false
    const closing = descriptors.close().then(() => {
      isClosed = true
    })
    await rest(3)
    assert.equal(isClosed, false)
    gate.open()
    assert.equal(await reading, 0)
    await closing
    assert.deepEqual([disk.openPaths, disk.violations], [[], []])
    await assert.rejects(readByte(descriptors, 'f0'), /closed/)
  })

  it('return to their limit and are never used after a close, for random reads and writes', async () => {
    const ask = fc.record({ file: fc.nat(7), write: fc.boolean(), wait: fc.nat(2) })
    await fc.assert(
      fc.asyncProperty(fc.array(ask, { maxLength: 40 }), fc.integer({ min: 1, max: 5 }), async (asks, limit) => {
        const disk = await diskWith(8)
        const descriptors = new FileDescriptorCache(disk, limit)
        const running: Promise<unknown>[] = []
        const writing = new Set<number>()
        for (const { file, write, wait } of asks) {
          if (write && !writing.has(file)) {
            writing.add(file)
            const written = descriptors.writeSynced(`f${file}`, [Buffer.from([file])], 0)
            running.push(written.finally(() => writing.delete(file)))
          } else running.push(readByte(descriptors, `f${file}`).then(byte => assert.equal(byte, file)))
          for (let i = 0; i < wait; i++) await turn()
        }
        await Promise.all(running)
        await rest(3)
        assert.ok(disk.openPaths.length <= limit)
        assert.equal(new Set(disk.openPaths).size, disk.openPaths.length)
        await descriptors.close()
        assert.deepEqual([disk.openPaths, disk.violations], [[], []])
      }),
      { numRuns: 40 },
    )
  })
})

describe('a buffered file reader', () => {
  it('returns the bytes of the file at any position, and never reads past its end', async () => {
    const ask = fc.tuple(fc.nat(320), fc.nat(80))
    await fc.assert(
      fc.asyncProperty(
        fc.array(ask, { maxLength: 20 }),
        fc.nat(300),
        fc.integer({ min: 1, max: 100 }),
        async (asks, end, windowBytes) => {
          const bytes = Buffer.from(Array.from({ length: 300 }, (_, i) => i % 256))
          const file = {
            read: async (target: Buffer, position: number) => {
              assert.ok(position + target.length <= end, 'not behind the end')
              return bytes.copy(target, 0, position)
            },
          }
          const window = new BufferedFileReader(file, end, windowBytes)
          const views: [Buffer, number][] = []
          for (const [position, length] of asks) {
            const view = await window.load(position, length)
            const isThere = position + length <= end
            if (length > 0) assert.equal(view !== null, isThere)
            if (view !== null) views.push([view, position])
            assert.ok(window.loadedFrom(position) >= (view?.length ?? 0))
          }
          for (const [view, position] of views) assert.ok(view.equals(bytes.subarray(position, position + view.length)))
        },
      ),
    )
  })
})
