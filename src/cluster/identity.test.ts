import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import type { NodeId, TopicId } from '../base/ids.ts'
import { type Fault, MemoryDisk, type Operation } from '../io/testing/disk.ts'
import { loadIdentity, type NodeIdentity, newIdentity, randomId, saveIdentity } from './identity.ts'

const random = { bytes: (length: number) => Buffer.alloc(length, 0xab) }
const zeros = { bytes: (length: number) => Buffer.alloc(length) }

async function withIdentity(saves = 1): Promise<{ disk: MemoryDisk; identity: NodeIdentity }> {
  const disk = new MemoryDisk()
  let identity = newIdentity(random, 1 as NodeId)
  for (let i = 0; i < saves; i++) identity = await saveIdentity(disk, { ...identity, confirmed: i, attempted: i + 1 })
  return { disk, identity }
}

describe('the identity file of a node', () => {
  it('reads back as it was last saved, and is absent before the first start', async () => {
    assert.equal(await loadIdentity(new MemoryDisk()), null)
    for (const saves of [1, 2, 3, 4]) {
      const { disk, identity } = await withIdentity(saves)
      assert.deepEqual(await loadIdentity(disk), identity)
      assert.equal(identity.attempted, saves)
      assert.deepEqual(disk.openPaths, [])
    }
  })

  it('never contains an all-zero random id', () => {
    assert.notEqual(randomId(zeros), '0'.repeat(32) as TopicId)
    assert.match(randomId(random), /^[0-9a-f]{32}$/)
  })

  it('has either its old or its new content after a crash at any step of a save', async () => {
    for (const saves of [1, 2, 3]) {
      for (const end of ['kill', 'losePower'] as const) {
        for (let last = 1, isOver = false; !isOver; last++) {
          const before = await withIdentity(saves)
          const crash = Promise.withResolvers<void>()
          const schedule = ({ number }: Operation, _: number, task: () => void) => {
            if (number > last) return
            setImmediate(() => {
              task()
              if (number === last) setImmediate(crash.resolve)
            })
          }
          const disk = new MemoryDisk({ files: before.disk.files, schedule })
          const saving = saveIdentity(disk, { ...before.identity, attempted: 99 }).then(() => {
            isOver = true
          })
          await Promise.race([crash.promise, saving])
          const next = end === 'kill' ? disk.kill({}) : disk.losePower({}).disk
          const found = await loadIdentity(next)
          const what = `${saves} saves, ${end} after operation ${last}`
          assert.ok(found !== null, what)
          if (found.attempted !== 99) assert.deepEqual(found, before.identity, what)
          if (isOver) assert.equal(found.attempted, 99, what)
        }
      }
    }
  })

  it('can be saved again on a full disk', async () => {
    const { disk, identity } = await withIdentity(2)
    disk.files.capacityBytes = disk.files.usedBytes
    const saved = await saveIdentity(disk, { ...identity, attempted: 50 })
    assert.deepEqual(await loadIdentity(disk), saved)
  })

  it('falls back to its second copy if one is corrupt, and fails to load if both are', async () => {
    const { disk, identity } = await withIdentity(3)
    const older = (await withIdentity(2)).identity
    const { size } = disk.files.file('identity')
    for (let at = 0; at < size; at++) {
      disk.files.flip('identity', at, 1 << (at % 8))
      const found = await loadIdentity(disk)
      disk.files.flip('identity', at, 1 << (at % 8))
      assert.ok(
        [identity, older].some(one => isDeepStrictEqual(one, found)),
        `byte ${at}`,
      )
    }
    for (const slot of [0, 512]) disk.files.flip('identity', slot + 40, 1)
    await assert.rejects(loadIdentity(disk), { code: 'CORRUPT' })
  })

  it('fails to save with DISK_FAILED if the sync fails', async () => {
    const { disk, identity } = await withIdentity(2)
    const fault = ({ kind }: Operation): Fault | null => (kind === 'sync' ? { error: 'EIO' } : null)
    await assert.rejects(saveIdentity(disk.kill({ fault }), identity), { code: 'DISK_FAILED' })
  })
})
