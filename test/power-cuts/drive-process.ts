/** A drive with a volatile write cache: memory, served as one FUSE file to a loop device, whose flushes arrive as fsync. */
import { spawn } from 'node:child_process'
import { Prng } from '../../src/base/prng.ts'
import { type FileRequest, serveFuseFile } from '../support/fuse-file.ts'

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

const empty = Buffer.alloc(0)

const setup = JSON.parse(process.argv[2] as string) as DriveSetup
const prng = new Prng(setup.seed)
const contents = Buffer.alloc(setup.bytes)
const state: DriveState = { power: 'on', openCount: 0 }
/** `after` is empty for a write that came after the cut. */
const unflushed: { readonly at: number; readonly before: Buffer; readonly after: Buffer }[] = []
const hanging: FileRequest[] = []
let flushesLeft = Number.POSITIVE_INFINITY

serveFuseFile({ path: setup.file, bytes: setup.bytes, isConcurrent: false }, serve)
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

function serve(request: FileRequest): void {
  if (request.kind === 'fsync' && --flushesLeft === 0) state.power = 'off'
  if (request.kind === 'open' || request.kind === 'release') {
    state.openCount += request.kind === 'open' ? 1 : -1
    request.reply()
  } else if (state.power === 'off') hanging.push(request)
  else if (request.kind === 'read') request.reply(contents.subarray(request.at, request.at + request.bytes))
  else if (request.kind === 'write') {
    const { at, data } = request
    const range = contents.subarray(at, at + data.length)
    unflushed.push({ at, before: Buffer.from(range), after: state.power === 'on' ? data : empty })
    data.copy(range)
    request.reply()
  } else {
    if (state.power === 'on') unflushed.length = 0
    request.reply()
  }
}
