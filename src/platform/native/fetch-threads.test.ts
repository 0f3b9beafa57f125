import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs'
import * as net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { type TempDir, tempDir } from '../../../test/support/temp-dir.ts'
import { skipWithout } from '../../../test/support/tools.ts'
import { eventually } from '../../../test/support/waiting.ts'
import { BufferPool, holdMemory } from '../../base/buffer-pool.ts'
import { offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { ropeFrom, ropeOf } from '../../base/rope.ts'
import type { DiskFile, ReadBatches } from '../../io/disk.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { alignedMemory } from '../disk/aligned-memory.ts'
import { nodeDisk, type ThreadReads } from '../disk/disk.ts'
import { descriptorOf, sendByThread, type ThreadSend } from '../sockets/thread-writes.ts'
import { batchWalker, useFastSums } from './fast-sums.ts'
import { type FetchThreadsAddOn, fetchThreadsOf, loadFetchThreads } from './fetch-threads.ts'
import { openAddOn } from './open-add-on.ts'

const mib = 1 << 20
const skip = process.platform === 'linux' && process.arch === 'x64' ? skipWithout('cc') : 'needs Linux on x86-64'
const prng = new Prng(Number(process.env['TEST_SEED'] ?? 1))
const openCount = () => readdirSync('/proc/self/fd').length

describe('the fetch threads', { skip }, () => {
  let dir: TempDir
  let reads: ThreadReads
  let send: ThreadSend
  /** 256 batches of the same size, which is no multiple of a page. */
  const value = prng.bytes(99_999)
  const batches = Array.from({ length: 256 }, (_, baseOffset) =>
    buildBatch([{ value }], { baseOffset, leaderEpoch: 3 }),
  )
  const content = Buffer.concat(batches)
  const batchBytes = batches[0]!.length
  const from = (base: number) => ({ base: offset(base), leaderEpoch: 3 })
  const pool = new BufferPool(16 * mib, true)

  before(async () => {
    dir = await tempDir()
    const options = { tell: assert.fail, cache: join(dir.path, 'cache') }
    await useFastSums(options)
    const threads = await loadFetchThreads(options, batchWalker())
    reads = threads?.reads ?? assert.fail('they read')
    send = threads?.send ?? assert.fail('they send')
  })
  after(() => dir[Symbol.asyncDispose]())

  /** Two ends of a connection; the client reads when it is told to. */
  async function connection(): Promise<{ readonly ours: net.Socket; readonly theirs: net.Socket } & AsyncDisposable> {
    const server = net.createServer().listen(0, '127.0.0.1')
    const accepted = new Promise<net.Socket>(resolve => server.once('connection', resolve))
    await new Promise(resolve => server.once('listening', resolve))
    const theirs = net.connect((server.address() as net.AddressInfo).port, '127.0.0.1').pause()
    const ours = (await accepted).on('error', () => undefined)
    const close = async () => {
      for (const socket of [ours, theirs]) socket.destroy()
      await new Promise(resolve => server.close(resolve))
    }
    return { ours, theirs, [Symbol.asyncDispose]: close }
  }

  const received = async (socket: net.Socket) => Buffer.concat(await socket.toArray())
  const sent = (socket: net.Socket, bytes: Buffer) => sendByThread(socket, ropeOf(bytes), () => undefined, send)

  /** A file that was written past the page cache, where the file system allows that. */
  async function coldFile(name: string): Promise<DiskFile> {
    const file = await nodeDisk(dir.path, { threadReads: () => reads }).open(name, 'create')
    await file.write([content], 0)
    await file.sync()
    return file
  }

  async function readAt(file: DiskFile, base: number, length: number): Promise<ReadBatches> {
    const read = (await file.readBatches?.(base * batchBytes, length, from(base), pool)) ?? assert.fail('no thread')
    const count = Math.min(Math.floor(length / batchBytes), batches.length - base)
    assert.deepEqual([read.run.bytes, read.run.end], [count * batchBytes, base + count])
    assert.ok(read.bytes.subarray(0, read.run.bytes).equals(Buffer.concat(batches.slice(base, base + count))))
    return read
  }

  it('read the valid batches of a damaged or short file, in any pieces, through the page cache and past it', async () => {
    const block = alignedMemory(mib + 4096)?.subarray(0, mib + 4096) ?? assert.fail('there is such memory')
    const path = join(dir.path, 'damaged')
    for (let round = 0; round < 150; round++) {
      const bytes = Buffer.from(content.subarray(0, prng.between(1, 3 * mib)))
      const flipped = prng.chance(0.5) ? prng.between(0, bytes.length) : Number.POSITIVE_INFINITY
      if (flipped < bytes.length) bytes[flipped]! ^= 1 << prng.between(0, 8)
      writeFileSync(path, bytes)
      const base = prng.between(0, 15)
      const position = base * batchBytes
      const length = prng.between(0, mib)
      const limit = base + prng.between(0, 20)
      const inPlace = block.subarray(position % 4096).subarray(0, length)
      const own = Buffer.allocUnsafeSlow(length)
      const buffers = prng.pick([[own], [own, block], [inPlace, block], [own, block.subarray(1)]] as const)
      // What an earlier read has left in the buffer is not taken for the file's contents.
      content.copy(buffers[0], 0, position)
      const fd = openSync(path, 'r')
      const reading = reads.read(fd, buffers, position, prng.pick([4096, 256 << 10, 2 ** 30]), { ...from(base), limit })
      closeSync(fd)
      const end = Math.min(bytes.length, position + length, flipped >= position ? flipped : bytes.length)
      const count = Math.max(Math.min(Math.floor(end / batchBytes), limit) - base, 0)
      const run = await reading
      assert.deepEqual([run?.bytes, run?.end], [count * batchBytes, base + count], `round ${round}`)
      assert.ok(buffers[0].subarray(0, run?.bytes).equals(content.subarray(position).subarray(0, run?.bytes)))
    }
  })

  it('read the file that they were given, although its descriptor is closed and reused at once', async () => {
    const path = join(dir.path, 'given')
    const other = join(dir.path, 'other')
    writeFileSync(path, content.subarray(0, mib))
    writeFileSync(other, '')
    const open = openCount()
    const reused = [] as number[]
    const runs = Array.from({ length: 50 }, () => {
      const fd = openSync(path, 'r')
      const reading = reads.read(fd, [Buffer.alloc(mib)], 0, mib, from(0))
      closeSync(fd)
      reused.push(openSync(other, 'r'))
      return reading
    })
    assert.deepEqual(new Set((await Promise.all(runs)).map(run => run?.end)), new Set([10]))
    for (const fd of reused) closeSync(fd)
    assert.equal(openCount(), open)
  })

  it('verify nothing if the read fails', async () => {
    const fd = openSync(dir.path, 'r')
    assert.equal((await reads.read(fd, [Buffer.from(content.subarray(0, mib))], 0, mib, from(0)))?.bytes, 0)
    closeSync(fd)
  })

  const withoutDirect = [0xef53, 0x58465342].includes(statfsSync(tmpdir()).type)
    ? skipWithout('fincore')
    : 'needs ext4 or XFS'
  it('leave the page cache alone for a first reader, and fill it once for a group of readers', {
    skip: withoutDirect,
  }, async () => {
    const diskBytes = () => Number(/^read_bytes: (\d+)/m.exec(readFileSync('/proc/self/io', 'latin1'))?.[1])
    for (const count of [10, 30]) {
      const file = await coldFile(`alone-${count}`)
      for (let base = 0; base < 210; base += count) (await readAt(file, base, count * batchBytes + 99)).release()
      const cached = spawnSync('fincore', ['-nb', '-o', 'RES', join(dir.path, `alone-${count}`)], { encoding: 'utf8' })
      assert.ok(Number.parseInt(cached.stdout, 10) < mib, `${cached.stdout} bytes are cached`)
      await file.close()
    }
    const file = await coldFile('shared')
    const before = diskBytes()
    for (let step = 0; step < 30; step++) {
      const bases = [0, 1, 2, 3, 4].map(lag => 10 * (step - lag)).filter(base => base >= 0 && base < batches.length)
      for (const read of await Promise.all(bases.map(base => readAt(file, base, mib)))) read.release()
    }
    assert.ok(diskBytes() - before < 1.2 * content.length, `${diskBytes() - before} bytes were read`)
    await file.close()
  })

  it('reuse no block that a response still holds, and read into pooled buffers while all are held', async () => {
    const file = await coldFile('held')
    const held = []
    for (let base = 0; base < 40; base++) {
      const { bytes, release } = await readAt(file, base, mib)
      held.push({ base, bytes, release: holdMemory([bytes]) })
      release()
    }
    assert.equal(pool.lentBytes, 8 * mib)
    for (const { base, bytes, release } of held) {
      assert.ok(bytes.equals(content.subarray(base * batchBytes).subarray(0, mib)))
      release()
    }
    const read = await readAt(file, 0, mib)
    assert.equal(pool.lentBytes, 0)
    read.release()
    await file.close()
  })

  it('send responses of any chunks, in order with what Node writes before and after them', async () => {
    await using both = await connection()
    const all = received(both.theirs)
    const expected: Buffer[] = []
    for (const chunkBytesMax of [100, 5000, 10 * mib]) {
      const chunks = [Buffer.alloc(0)]
      for (let at = 0; at < Math.min(5000 * chunkBytesMax, 20 * mib); at += chunks.at(-1)!.length)
        chunks.push(content.subarray(at, at + prng.between(0, chunkBytesMax)))
      const earlier = content.subarray(7, prng.pick([8, 10 * mib]))
      both.ours.write(earlier)
      assert.equal(await sendByThread(both.ours, ropeFrom(chunks), () => undefined, send), true)
      expected.push(earlier, Buffer.concat(chunks))
    }
    both.ours.end('end')
    assert.ok((await all).equals(Buffer.concat([...expected, Buffer.from('end')])))
  })

  it('serve a client while a hundred others read nothing', async () => {
    await using stack = new AsyncDisposableStack()
    const stalled = await Promise.all(Array.from({ length: 100 }, async () => stack.use(await connection())))
    const sending = stalled.map(({ ours }) => sent(ours, content))
    await eventually(60_000, 'full sockets', () => stalled.every(({ ours }) => ours.writableLength > 0))
    const { ours, theirs } = stack.use(await connection())
    const all = received(theirs)
    assert.equal(await sent(ours, content), true)
    ours.end()
    assert.ok((await all).equals(content))
    for (const { theirs } of stalled) theirs.resetAndDestroy()
    assert.deepEqual(new Set(await Promise.all(sending)), new Set([false]))
  })

  it('write nothing to whatever reuses the descriptor of a socket that is closed during a send', async () => {
    const path = join(dir.path, 'bystander')
    const open = openCount()
    {
      await using stack = new AsyncDisposableStack()
      // More than the add-on takes at once, so that some sends begin after the close.
      const all = await Promise.all(Array.from({ length: 60 }, async () => stack.use(await connection())))
      const bystanders = await Promise.all(all.map(async () => stack.use(await connection())))
      const sending = all.map(({ ours }) => sent(ours, content))
      // The add-on duplicates these descriptors to the numbers that are free by then.
      for (const { ours } of all) ours.destroy()
      const others = bystanders.map(({ ours }) => send(() => descriptorOf(ours), [Buffer.from('own')]))
      for (const _ of all) stack.adopt(openSync(path, 'a'), closeSync)
      assert.deepEqual(new Set(await Promise.all(sending)), new Set([false]))
      await Promise.all(others)
      for (const { ours, theirs } of bystanders) {
        ours.end()
        assert.equal(String(await received(theirs)), 'own')
      }
    }
    assert.deepEqual([readFileSync(path).length, openCount()], [0, open])
  })

  it('send to the socket that they were given, although it is closed at once', async () => {
    for (let round = 0; round < 20; round++) {
      await using both = await connection()
      const sending = send(() => descriptorOf(both.ours), [Buffer.from('last words')])
      both.ours.destroy()
      await once(both.ours, 'close')
      assert.deepEqual([await sending, String(await received(both.theirs))], [10, 'last words'])
    }
  })

  it('leave the work to Node if the add-on gets no thread, and refuse wrong arguments', async () => {
    const name = readdirSync(join(dir.path, 'cache')).find(name => name.startsWith('fetch-threads'))
    const addOn = openAddOn<FetchThreadsAddOn>(join(dir.path, 'cache', name as string))
    const none = fetchThreadsOf(
      { view: addOn.view, read: addOn.read, send: addOn.send, pool: () => addOn.pool(0) },
      batchWalker(),
    )
    await using both = await connection()
    const all = received(both.theirs)
    assert.equal(await sendByThread(both.ours, ropeOf(content.subarray(0, mib)), () => undefined, none.send), true)
    both.ours.end()
    assert.ok((await all).equals(content.subarray(0, mib)))
    assert.equal(await none.reads?.read(0, [Buffer.alloc(1)], 0, mib, from(0)), null)

    const threads = addOn.pool(1)
    const one = [Buffer.alloc(1)]
    const range = { position: 0, pieceBytes: 1, base: 0, leaderEpoch: 0, limit: 0 }
    assert.throws(() => addOn.send(threads, -1, one), /no descriptor/)
    assert.throws(() => addOn.send(threads, -1, []), /wrong arguments/)
    assert.throws(() => addOn.send(threads, -1, Array(1025).fill(one[0])), /wrong arguments/)
    assert.throws(() => addOn.send(threads, -1, ['text' as never]), /wrong buffers/)
    assert.throws(() => addOn.read(threads, -1, one, range, null), /wrong arguments/)
    assert.throws(() => addOn.read(threads, -1, one, { ...range, position: -1 }, batchWalker()), /wrong numbers/)
    assert.throws(
      () => addOn.read(threads, -1, one, { ...range, limit: undefined as never }, batchWalker()),
      /wrong numbers/,
    )
  })
})
