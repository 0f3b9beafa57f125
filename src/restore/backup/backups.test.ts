import assert from 'node:assert/strict'
import { beforeEach, describe, it } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { FileSystem } from '../../io/testing/file-system.ts'
import { BackgroundIoQueue } from '../../log/disk/background-throttle.ts'
import type { FileNow } from '../../log/files-now.ts'
import { BackupService, type BackupSnapshot, type Piece, type Refusal } from './backups.ts'
import { keptFolder, SnapshotDisk } from './snapshot-disk.ts'

const log = 'topics/t-0/0.1.log'
const other = 'topics/t-0/9.2.log'
const mib = 1 << 20

describe('a backup', () => {
  let files: FileSystem
  let disk: SnapshotDisk
  let clock: ManualClock
  let backups: BackupService
  let now: FileNow[]
  let randoms: number
  /** Groups in the journal. */
  let groups: number

  beforeEach(() => {
    files = new FileSystem({ capacityBytes: 100_000 })
    files.makeFolder('topics/t-0')
    files.poke('metadata', Buffer.from('topics'))
    files.poke(log, Buffer.from('records'))
    files.poke(other, Buffer.alloc(30_000))
    disk = new SnapshotDisk(new MemoryDisk({ files }))
    clock = new ManualClock()
    randoms = 0
    groups = 0
    now = [
      { path: log, end: 7, bytes: 7 },
      { path: other, end: null, bytes: 30_000 },
    ]
    backups = new BackupService({
      disk,
      clock,
      random: { bytes: length => Buffer.alloc(length, ++randoms) },
      turns: new BackgroundIoQueue(clock, () => groups),
      files: () => now,
    })
  })

  const begin = async () => {
    const moment = await backups.begin()
    assert.ok(!('refusal' in moment))
    return moment
  }
  const refusalOf = (answer: object) => ('refusal' in answer ? (answer as Refusal).refusal : null)
  const read = async ({ id, files: listed }: BackupSnapshot, path: string) => {
    const file = listed.findIndex(each => each.path === path)
    const pieces = await backups.read(id, [{ file, position: 0 }])
    assert.ok(!('refusal' in pieces), refusalOf(pieces) ?? '')
    return (pieces as readonly Piece[])[0]?.bytes.toString()
  }

  it('reads files as they were at its start, even if they are extended, deleted or replaced', async () => {
    const moment = await begin()
    const file = await disk.open(log, 'write')
    await file.write([Buffer.from(', and more')], 7)
    await file.close()
    assert.equal(await read(moment, log), 'records')
    await disk.remove(log)
    assert.equal(files.exists(log), false)
    files.poke(log, Buffer.from('another'))
    files.poke('metadata', Buffer.from('other topics'))
    assert.equal(await read(moment, log), 'records')
    assert.equal(await read(moment, 'metadata'), 'topics')
    await disk.remove(log)
    assert.equal(files.exists(log), false, 'the new one is not kept')
    await backups.end(moment.id)
    assert.deepEqual(files.walk(keptFolder), [])
  })

  it('reads less at once, and pauses, while clients produce', async () => {
    const long = 'topics/t-0/20.3.log'
    files = new FileSystem({ capacityBytes: 2 * mib })
    files.makeFolder('topics/t-0')
    files.poke(long, Buffer.alloc(1.5 * mib))
    const turns = new BackgroundIoQueue(clock, () => groups)
    const random = { bytes: (length: number) => Buffer.alloc(length, ++randoms) }
    const kept = new SnapshotDisk(new MemoryDisk({ files }))
    const all: FileNow[] = [{ path: long, end: null, bytes: 1.5 * mib }]
    backups = new BackupService({ disk: kept, clock, random, turns, files: () => all })
    const { id } = await begin()
    const bytesOf = async () => {
      const pieces = await backups.read(id, [{ file: 0, position: 0 }])
      assert.ok(!('refusal' in pieces))
      return (pieces as readonly Piece[])[0]?.bytes.length
    }
    assert.equal(await bytesOf(), 1.5 * mib)
    groups++
    // The client has taken so long to write what he got.
    clock.advance(4)
    const next = bytesOf()
    assert.equal(await Promise.race([next, clock.run(3).then(() => 'rests')]), 'rests')
    await clock.run(1)
    assert.equal(await next, mib)
  })

  it('is aborted if the deleted files that it keeps take too much disk space', async () => {
    const moment = await begin()
    await disk.remove(other)
    assert.match(refusalOf(await backups.read(moment.id, [])) ?? '', /could not keep the files .*30000 bytes/)
    await new Promise(setImmediate)
    while (files.walk(keptFolder).length > 0) await new Promise(setImmediate)
    assert.notEqual((await begin()).id, moment.id, 'another one may begin')
  })

  it('blocks other backups, and is abandoned after a minute without a request', async () => {
    const moment = await begin()
    assert.equal(refusalOf(await backups.begin()), 'another backup is in progress')
    await clock.run(40_000)
    assert.equal(refusalOf(backups.files(moment.id)), null)
    await clock.run(59_000)
    assert.equal(refusalOf(await backups.begin()), 'another backup is in progress')
    await clock.run(2_000)
    assert.match(refusalOf(backups.files(moment.id)) ?? '', /abandoned this backup/)
    await begin()
  })

  it('resends a file from its start if the part that the client has does not match', async () => {
    const { id, files: listed } = await begin()
    const file = listed.findIndex(each => each.path === log)
    const positions = []
    for (const checksumBefore of [null, 1]) {
      const pieces = await backups.read(id, [{ file, position: 3, checksumBefore }])
      positions.push((pieces as readonly Piece[])[0]?.position)
    }
    assert.deepEqual(positions, [3, 0])
  })
})
