import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import { type Fault, MemoryDisk, type Operation } from '../../io/testing/disk.ts'
import { FileSystem } from '../../io/testing/file-system.ts'
import { array, int32, int64, message, string } from '../../wire/messages/schema.ts'
import { onDisk } from '../../wire/on-disk.ts'
import { loadWhole, saveWhole } from './whole-file.ts'

const schema = message({
  name: 'ExampleTable',
  ...onDisk,
  versions: [0, 1],
  body: { name: string, numbers: array(int64) },
})
const otherSchema = message({ name: 'Other', ...onDisk, versions: [0, 0], body: { number: int32 } })

const old = { name: 'old', numbers: [1, 2, 3] }
const young = { name: 'young', numbers: Array.from({ length: 200 }, (_, i) => i * 2 ** 40) }

async function saved(value = old): Promise<MemoryDisk> {
  const disk = new MemoryDisk()
  await saveWhole(disk, 'example', schema, value)
  return disk
}

const isError = (code: string) => (error: unknown) => error instanceof TidelogError && error.code === code

describe('a checksummed file that is saved atomically', () => {
  it('reads back as it was saved, and a missing file reads as null', async () => {
    const disk = await saved(young)
    assert.deepEqual(await loadWhole(disk, 'example', schema), young)
    assert.equal(await loadWhole(disk, 'nothing', schema), null)
    assert.equal(disk.openPaths.length, 0)
  })

  it('is rejected if any bit is flipped', async () => {
    const disk = await saved()
    const { size } = disk.files.file('example')
    for (let bit = 0; bit < size * 8; bit++) {
      disk.files.flip('example', bit >> 3, 1 << (bit & 7))
      await assert.rejects(loadWhole(disk, 'example', schema), isError('CORRUPT'), `bit ${bit & 7} of byte ${bit >> 3}`)
      disk.files.flip('example', bit >> 3, 1 << (bit & 7))
    }
    assert.deepEqual(await loadWhole(disk, 'example', schema), old)
  })

  it('is rejected if it is truncated or extended', async () => {
    const disk = await saved()
    const bytes = disk.files.peek('example')
    for (let length = 0; length < bytes.length; length++) {
      disk.files.poke('example', bytes.subarray(0, length))
      await assert.rejects(loadWhole(disk, 'example', schema), isError('CORRUPT'), `${length} bytes`)
    }
    disk.files.poke('example', Buffer.concat([bytes, Buffer.from([0])]))
    await assert.rejects(loadWhole(disk, 'example', schema), isError('CORRUPT'))
  })

  it('is rejected if it is of another kind or has an unknown version', async () => {
    const disk = await saved()
    await assert.rejects(loadWhole(disk, 'example', otherSchema), isError('FORMAT'))
    const bytes = disk.files.peek('example')
    bytes.writeUInt16BE(2, 16)
    bytes.writeUInt32BE(crc32c(bytes.subarray(32), crc32c(bytes.subarray(0, 24))), 24)
    disk.files.poke('example', bytes)
    await assert.rejects(loadWhole(disk, 'example', schema), (error: Error) => /version 2/.test(error.message))
  })
})

describe('replacing a file atomically', () => {
  it('leaves the complete old or new content after a crash at any operation', async () => {
    for (const end of ['kill', 'losePower'] as const) {
      for (let last = 1, isOver = false; !isOver; last++) {
        const files = (await saved()).files
        const crash = Promise.withResolvers<void>()
        const schedule = ({ number }: Operation, _: number, task: () => void) => {
          if (number > last) return
          setImmediate(() => {
            task()
            if (number === last) setImmediate(crash.resolve)
          })
        }
        const disk = new MemoryDisk({ files, schedule })
        const done = saveWhole(disk, 'example', schema, young).then(() => {
          isOver = true
        })
        await Promise.race([crash.promise, done])
        const next = end === 'kill' ? disk.kill({}) : disk.losePower({}).disk
        const found = await loadWhole(next, 'example', schema)
        assert.ok(found?.name === 'young' || (found?.name === 'old' && !isOver), `${end} after operation ${last}`)
        assert.deepEqual(found, found?.name === 'old' ? old : young)
        await saveWhole(next, 'example', schema, old)
        assert.deepEqual(await loadWhole(next, 'example', schema), old, 'leftovers are in nobody’s way')
        assert.deepEqual(next.files.walk(), ['example'])
      }
    }
  })

  it('leaves valid content and no temporary file if the disk is full', async () => {
    for (let failing = 1; failing <= 7; failing++) {
      const files = (await saved()).files
      const fault = ({ number }: Operation): Fault | null => (number === failing ? { error: 'ENOSPC' } : null)
      const disk = new MemoryDisk({ files, fault })
      await saveWhole(disk, 'example', schema, young).catch(() => {})
      const found = await loadWhole(new MemoryDisk({ files }), 'example', schema)
      assert.ok(found?.name === 'old' || found?.name === 'young')
      assert.deepEqual(files.walk(), ['example'], `operation ${failing}`)
      assert.equal(disk.openPaths.length, 0)
    }
    const full = new FileSystem({ capacityBytes: 200 })
    await assert.rejects(saveWhole(new MemoryDisk({ files: full }), 'example', schema, young), { code: 'ENOSPC' })
    assert.equal(full.usedBytes, 0)
  })

  it('reports DISK_FAILED if a sync fails', async () => {
    for (const kind of ['sync', 'syncDirectory']) {
      const fault = (operation: Operation): Fault | null => (operation.kind === kind ? { error: 'EIO' } : null)
      await assert.rejects(saveWhole(new MemoryDisk({ fault }), 'example', schema, old), isError('DISK_FAILED'))
    }
  })
})
