/**
 * A cloud volume: a sparse file, served through FUSE with the limits of a small network disk. Any number of operations run at once.
 * A write is durable when it completes, so a flush is free.
 */
import { spawn } from 'node:child_process'
import { fstatSync, openSync, readSync, writeSync } from 'node:fs'
import { serveFuseFile } from '../../test/support/fuse-file.ts'

const latencyMs = 2
const operationsPerSecond = 3000
const bytesPerSecond = 125e6
/** A longer read or write counts as several operations. */
const operationBytesMax = 256 << 10
/** Unused operations and bytes are saved for this long. */
const burstMs = 100

const [path, mountPoint] = process.argv.slice(2) as [string, string]
const image = openSync(path, 'r+')
const paidUntilMs = { operations: 0, bytes: 0 }

serveFuseFile({ path, bytes: fstatSync(image).size, isConcurrent: true }, request => {
  if (request.kind === 'read') {
    const data = Buffer.allocUnsafe(request.bytes)
    setTimeout(() => request.reply(data), waitMsFor(data.length))
    readSync(image, data, 0, data.length, request.at)
  } else if (request.kind === 'write') {
    setTimeout(request.reply, waitMsFor(request.data.length))
    writeSync(image, request.data, 0, request.data.length, request.at)
  } else request.reply()
})
// This also happens if the benchmark is killed. An ordinary exit would wait for the pending read.
process.on('disconnect', () =>
  spawn('umount', ['--lazy', '--quiet', mountPoint, path]).on('exit', () => process.kill(process.pid, 'SIGKILL')),
)
process.send?.('ready')

function waitMsFor(bytes: number): number {
  const nowMs = performance.now()
  const operations = Math.ceil(bytes / operationBytesMax)
  paidUntilMs.operations = Math.max(paidUntilMs.operations, nowMs - burstMs) + (1000 * operations) / operationsPerSecond
  paidUntilMs.bytes = Math.max(paidUntilMs.bytes, nowMs - burstMs) + (1000 * bytes) / bytesPerSecond
  return Math.max(nowMs, paidUntilMs.operations, paidUntilMs.bytes) - nowMs + latencyMs
}
