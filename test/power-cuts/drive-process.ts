/**
 * A drive with a volatile write cache: memory, served as one FUSE file to a loop device, whose flushes arrive as fsync.
 * The layouts of the messages are those of `linux/fuse.h`, version 7.31.
 */
import { execFileSync, spawn } from 'node:child_process'
import { openSync, read, writevSync } from 'node:fs'
import { constants } from 'node:os'
import { Prng } from '../../src/base/prng.ts'

export interface DriveSetup {
  readonly file: string
  readonly mountPoint: string
  readonly bytes: number
  /** The unit in which a write can be torn. */
  readonly tornBytes: number
  readonly seed: number
}

/** Which unflushed data a power cut loses: all of it, some whole writes, or some sectors. */
export type Loss = 'all' | 'writes' | 'sectors'

export type Order =
  /** The power fails during a later flush, or with 0 at once. From then on, all I/O hangs. */
  | { readonly do: 'cut'; readonly atFlush: number }
  /** I/O completes, so that processes can end and the file system can be unmounted. None of it will last. */
  | { readonly do: 'drain' }
  | { readonly do: 'restore'; readonly loss: Loss }
  | { readonly do: 'report' }

export interface DriveState {
  power: 'on' | 'off' | 'draining'
  openCount: number
}

const opcodes = { getattr: 3, setattr: 4, open: 14, read: 15, write: 16, release: 18, fsync: 20, init: 26 }
/** FORGET, INTERRUPT and BATCH_FORGET. */
const withoutReply = [2, 36, 42]
const writeBytesMax = 1 << 20
const empty = Buffer.alloc(0)

const setup = JSON.parse(process.argv[2] as string) as DriveSetup
const prng = new Prng(setup.seed)
const contents = Buffer.alloc(setup.bytes)
const state: DriveState = { power: 'on', openCount: 0 }
/** `after` is empty for a write that came after the cut. */
const unflushed: { readonly at: number; readonly before: Buffer; readonly after: Buffer }[] = []
const hanging: Buffer[] = []
let flushesLeft = Number.POSITIVE_INFINITY

const fuse = openSync('/dev/fuse', 'r+')
const options = 'fd=3,rootmode=100000,user_id=0,group_id=0'
execFileSync('mount', ['-i', '-n', '-t', 'fuse', '-o', options, 'tidelog-test', setup.file], { stdio: [0, 1, 2, fuse] })
receive(Buffer.alloc(writeBytesMax + 4096))
process.on('message', (order: Order) => {
  obey(order)
  process.send?.(state)
})
// This also happens if the test is killed. An ordinary exit would wait for the pending read.
process.on('disconnect', () => {
  obey({ do: 'drain' })
  spawn('umount', ['--lazy', '--quiet', setup.mountPoint, setup.file]).on('exit', () =>
    process.kill(process.pid, 'SIGKILL'),
  )
})
process.send?.(state)

function obey(order: Order): void {
  if (order.do === 'cut') {
    flushesLeft = order.atFlush
    if (flushesLeft === 0) state.power = 'off'
  } else if (order.do === 'drain') {
    state.power = 'draining'
    flushesLeft = Number.POSITIVE_INFINITY
    for (const request of hanging.splice(0)) serve(request)
  } else if (order.do === 'restore') {
    lose(order.loss)
    state.power = 'on'
  }
}

function lose(loss: Loss): void {
  for (const { at, before } of unflushed.toReversed()) before.copy(contents, at)
  const keptShare = loss === 'all' ? 0 : prng.float()
  for (const { at, after } of unflushed.splice(0)) {
    const unit = loss === 'sectors' ? setup.tornBytes : after.length
    for (let from = 0; from < after.length; from += unit)
      if (prng.chance(keptShare)) after.copy(contents, at + from, from, from + unit)
  }
}

function receive(buffer: Buffer): void {
  read(fuse, buffer, 0, buffer.length, null, (error, count) => {
    if (error?.code === 'ENODEV') return
    if (error !== null) throw error
    serve(Buffer.from(buffer.subarray(0, count)))
    receive(buffer)
  })
}

function serve(request: Buffer): void {
  const opcode = request.readUInt32LE(4)
  if (opcode === opcodes.fsync && --flushesLeft === 0) state.power = 'off'
  if (state.power === 'off' && [opcodes.read, opcodes.write, opcodes.fsync].includes(opcode)) hanging.push(request)
  else if (!withoutReply.includes(opcode)) {
    const body = execute(opcode, request.subarray(40))
    const head = struct(8, { 0: 16 + (body?.length ?? 0), 4: body === null ? -constants.errno.ENOSYS : 0 })
    writevSync(fuse, [head, request.subarray(8, 16), body ?? empty])
  }
}

/** Returns the body of the reply, or null for an unsupported operation. */
function execute(opcode: number, body: Buffer): Buffer | null {
  const range = () => contents.subarray(body.readUIntLE(8, 6)).subarray(0, body.readUInt32LE(16))
  switch (opcode) {
    case opcodes.init: {
      const [bigWrites, maxPages] = [1 << 5, 1 << 22]
      return struct(64, { 0: 7, 4: 31, 12: bigWrites | maxPages, 20: writeBytesMax, 28: writeBytesMax / 4096 })
    }
    case opcodes.getattr:
    case opcodes.setattr: {
      const [inode, size, mode, links] = [16, 24, 76, 80]
      return struct(104, { [inode]: 1, [size]: setup.bytes, [mode]: 0o100600, [links]: 1 })
    }
    case opcodes.open: {
      const directIo = 1
      state.openCount++
      return struct(16, { 8: directIo })
    }
    case opcodes.release:
      state.openCount--
      return empty
    case opcodes.read:
      return range()
    case opcodes.write: {
      const data = body.subarray(40)
      unflushed.push({
        at: body.readUIntLE(8, 6),
        before: Buffer.from(range()),
        after: state.power === 'on' ? data : empty,
      })
      return struct(8, { 0: data.copy(range()) })
    }
    case opcodes.fsync:
      if (state.power === 'on') unflushed.length = 0
      return empty
    default:
      return null
  }
}

/** Zeros, with 32-bit fields at the given offsets. */
function struct(bytes: number, fields: Readonly<Record<number, number>>): Buffer {
  const buffer = Buffer.alloc(bytes)
  for (const [at, value] of Object.entries(fields)) buffer.writeInt32LE(value, Number(at))
  return buffer
}
