/** What only the ring does. All that a disk promises is tested on both ways, in `platform/disk/disk.test.ts` and `platform/disk/bulk-writes.test.ts`. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { closeSync, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { openRing, ringAddOn, withoutRing } from '../../../test/support/both-ways.ts'
import { FailingDrive, withoutFailingDrive } from '../../../test/support/failing-drive.ts'
import { smallDisk, withoutSmallDisk } from '../../../test/support/small-disk.ts'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { lockDataDir } from '../../server/data-dir/lock.ts'
import { openDirect } from '../disk/direct-writes.ts'
import { nodeDisk } from '../disk/disk.ts'
import { threadCalls } from '../disk/file-calls.ts'
import { awaitLockFile, tryLockFile } from '../disk/file-lock.ts'
import { IoRing, type RingAddOn } from './io-ring.ts'

const { EPERM, EAGAIN } = constants.errno
const tide = [Buffer.from('low '), Buffer.from('tide')]

describe('an io_uring ring', { skip: withoutRing }, () => {
  const real = ringAddOn as RingAddOn
  const changed = (change: Partial<RingAddOn>): RingAddOn => Object.assign(Object.create(null), members(real), change)

  it('submits concurrent requests in one system call, and queues those that do not fit in the ring', async () => {
    const taken: number[] = []
    const submit: RingAddOn['submit'] = ring => taken[taken.push(real.submit(ring)) - 1] as number
    await using opened = await openRing(changed({ submit }))
    await using file = await newFile()
    const words = Array.from({ length: 1000 }, (_, i) => String(i).padEnd(4))
    // One by itself first, so that a pair meets the last free slot.
    const writes = words.map((word, i) =>
      opened.ring[i % 50 === 0 || i > 200 ? 'write' : 'writeAndSync'](file.fd, [Buffer.from(word)], 4 * i),
    )
    assert.deepEqual(new Set(await Promise.all(writes)), new Set([4]))
    assert.equal(file.text(), words.join(''))
    assert.ok((taken[0] as number) >= 63, `${taken[0]} at first`)
    assert.equal(
      taken.reduce((sum, count) => sum + count),
      1000 + 196,
    )
  })

  it('makes a synced write past the page cache without a request to the ring, also while libuv’s threads are busy', async t => {
    let pushes = 0
    await using opened = await openRing(changed({ push: (...request) => real.push(...request) ?? void pushes++ }))
    await using dir = await tempDir()
    const path = join(dir.path, 'journal')
    writeFileSync(path, Buffer.alloc(3 * 4096))
    const direct = await openDirect(path)
    if (direct === null) return t.skip('this file system has no direct I/O')
    closeSync(direct)
    const file = await nodeDisk(dir.path, { calls: () => opened.ring }).open('journal', 'write')
    const blocks = ['a', 'b', 'c'].map(fill => Buffer.alloc(4096, fill))
    const write = (index: number) => file.writeSynced([blocks[index]!], index * 4096)
    await write(0)
    execFileSync('mkfifo', [join(dir.path, 'pipe')])
    const pipe = openSync(join(dir.path, 'pipe'), 'r+')
    const busy = Array.from({ length: threadCalls.threads }, () => threadCalls.read(pipe, Buffer.alloc(1), -1))
    try {
      await write(0)
      assert.equal(pushes, 0)
      await Promise.all([write(1), write(2)])
      assert.equal(pushes, 1, 'a write goes to the ring instead of waiting for another write')
    } finally {
      writeSync(pipe, Buffer.alloc(busy.length))
      await Promise.all(busy)
      closeSync(pipe)
      await file.close()
    }
    assert.deepEqual(readFileSync(path), Buffer.concat(blocks))
  })

  it('fails with the same errors as Node’s own file calls', async () => {
    await using opened = await openRing()
    const full = openSync('/dev/full', 'w')
    for (const ask of ['read', 'write', 'writeThrough', 'sync', 'writeAndSync'] as const) {
      const what = (ask === 'read' || ask === 'writeThrough' ? Buffer.alloc(1) : tide) as Buffer & Buffer[]
      const failures = [threadCalls, opened.ring].map(calls => calls[ask](full, what, 0).catch(error => error))
      const [expected, found] = await Promise.all(failures)
      assert.ok(expected instanceof Error)
      assert.deepEqual([found.message, { ...found }], [expected.message, { ...expected }])
    }
    closeSync(full)
  })

  it('reports a sync that fails after its write, and does not retry it', {
    skip: withoutFailingDrive,
  }, async t => {
    await using opened = await openRing()
    using drive = new FailingDrive()
    const fd = openSync(join(drive.path, 'file'), 'w')
    await opened.ring.writeAndSync(fd, tide, 0)
    drive.fail()
    const again = [t.mock.method(opened.ring, 'sync'), t.mock.method(threadCalls, 'sync')]
    await assert.rejects(opened.ring.writeAndSync(fd, tide, 0), { code: 'EIO', syscall: 'fdatasync' })
    assert.deepEqual(
      again.map(({ mock }) => mock.callCount()),
      [0, 0],
    )
    closeSync(fd)
  })

  it('reports ENOSPC if the disk fills during a synced write, and works again once space is freed', {
    skip: withoutSmallDisk,
  }, async () => {
    await using opened = await openRing()
    await using disk = await smallDisk(1 << 20)
    writeFileSync(join(disk.path, 'ballast'), Buffer.alloc(600_000))
    const bytes = Buffer.alloc(700_001, 'tide')
    const fd = openSync(join(disk.path, 'bare'), 'w')
    const count = await opened.ring.writeAndSync(fd, [bytes], 0)
    closeSync(fd)
    assert.ok(count > 0 && count < bytes.length, `${count} were written`)
    const file = await nodeDisk(disk.path, { calls: () => opened.ring }).open('bare', 'write')
    await assert.rejects(file.writeSynced([bytes], 0), { code: 'ENOSPC' })
    await disk.free()
    await file.writeSynced([bytes], 0)
    await file.close()
    assert.ok(readFileSync(join(disk.path, 'bare')).equals(bytes))
  })

  for (const [errno, lines] of [
    [EPERM, ['EPERM: operation not permitted, io_uring_enter']],
    [EAGAIN, []],
  ] as const) {
    it(`falls back to threads for writes and syncs that the kernel refuses (errno ${errno})`, async t => {
      const told: string[] = []
      const refusing = changed({ push: () => undefined, submit: () => -errno })
      await using opened = await openRing(refusing, why => told.push(why))
      await using file = await newFile()
      const syncs = t.mock.method(threadCalls, 'sync')
      const writes = Array.from({ length: 100 }, (_, i) => opened.ring.writeAndSync(file.fd, tide, 8 * i))
      await Promise.all(writes)
      assert.equal(file.text(), 'low tide'.repeat(100))
      assert.equal(syncs.mock.callCount(), 100)
      assert.equal(await opened.ring.read(file.fd, Buffer.alloc(1000), 0), 800)
      assert.deepEqual(told, lines)
    })
  }

  it('keeps the data directory locked until it closes, and a starting broker waits for that', async () => {
    await using dir = await tempDir()
    const lock = await lockDataDir(dir.path)
    const { byte } = lock.lasting()!
    const fd = openSync(join(dir.path, '.lock'), 'r+')
    const ring = new IoRing(real, { fd, byte }, assert.fail)
    // As the end of the process would.
    await lock.release()
    assert.equal(await tryLockFile(join(dir.path, '.lock')), 'taken')
    const next = lockDataDir(dir.path)
    assert.equal(await Promise.race([next, awaitLockFile(join(dir.path, '.lock'), 100)]), 'taken')
    await ring.close()
    closeSync(fd)
    await (await next).release()
  })

  it('finishes its pending requests when it is closed, and passes later requests to the thread pool', async () => {
    await using dir = await tempDir()
    await using file = await newFile()
    const lock = await lockDataDir(dir.path)
    const ring = new IoRing(real, lock.lasting()!, assert.fail)
    let ended = 0
    const writing = ring.writeAndSync(file.fd, tide, 0).then(() => ended++)
    const inThread = ring.writeThrough(file.fd, Buffer.from('ebb '), 16).then(() => ended++)
    await null
    await ring.close()
    await Promise.all([writing, inThread])
    await lock.release()
    // On other systems nobody waits for a lock.
    await (await lockDataDir(dir.path, 'darwin')).release()
    await ring.writeAndSync(file.fd, tide, 8)
    await ring.writeThrough(file.fd, Buffer.from('flow'), 20)
    assert.deepEqual([ended, file.text()], [2, 'low tidelow tideebb flow'])
  })
})

function members(addOn: RingAddOn): RingAddOn {
  const { open, keep, push, submit, writeInThread, close } = addOn
  return { open, keep, push, submit, writeInThread, close }
}

async function newFile() {
  const dir = await tempDir()
  const path = join(dir.path, 'file')
  const fd = openSync(path, 'w+')
  return {
    fd,
    text: () => readFileSync(path, 'utf8'),
    async [Symbol.asyncDispose]() {
      closeSync(fd)
      await dir[Symbol.asyncDispose]()
    },
  }
}
