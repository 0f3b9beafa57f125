/**
 * Who gets a data directory finds nothing there that the process before still writes. Recovery relies on it. A killed thread ends its call to the
 * disk first, and only then is the lock free; a write through io_uring goes on behind the process, so the ring keeps the lock for so long. This
 * is also how it would be noticed if Node itself ever wrote like that.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { ways } from '../../../test/support/both-ways.ts'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { alignedMemory } from '../../platform/disk/aligned-memory.ts'
import { openDirect } from '../../platform/disk/direct-writes.ts'
import { lockDataDir } from './lock.ts'

/** The disk is busy with it for longer than a process takes to end. */
const writeBytes = 128 << 20
const blockBytes = 4096
const moduleOf = (path: string) => JSON.stringify(new URL(path, import.meta.url).href)

for (const { name, setting, skip } of ways) {
  it(`a killed process that was writing ${name} writes nothing once its data directory is unlocked`, { skip }, t =>
    killWriter(t, setting === 'on'),
  )
}

async function killWriter(t: TestContext, hasRing: boolean): Promise<void> {
  await using dir = await tempDir()
  const path = join(dir.path, 'journal')
  // As files of the journal are: written before.
  fs.writeFileSync(path, Buffer.alloc(writeBytes), { flush: true })
  const fd = await openDirect(path)
  const block = alignedMemory(blockBytes)?.subarray(0, blockBytes)
  if (fd === null || block === undefined) return t.skip('no writes past the page cache here')
  const isWritten = (position: number) => {
    fs.readSync(fd, block, 0, blockBytes, position)
    return block[0] !== 0
  }
  const lastBlock = writeBytes - 2 * blockBytes
  const writer = spawn(process.execPath, ['--input-type=module', '-e', writingFrom(dir.path, path, hasRing)], {
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  t.after(() => writer.kill('SIGKILL'))
  const ended = once(writer, 'exit')
  while (!isWritten(0)) {
    assert.equal(writer.exitCode, null, 'the writer is at work')
    await turn()
  }
  writer.kill('SIGKILL')
  await ended
  const lock = await lockDataDir(dir.path)
  const atFirst = isWritten(lastBlock)
  // The system cuts a file when nobody writes past its cache any more.
  fs.ftruncateSync(fd, writeBytes - blockBytes)
  assert.equal(isWritten(lastBlock), atFirst, 'nothing was written after the directory had become free')
  await lock.release()
  fs.closeSync(fd)
}

function writingFrom(dataDir: string, path: string, hasRing: boolean): string {
  return `
    const { lockDataDir } = await import(${moduleOf('./lock.ts')})
    const { alignedMemory } = await import(${moduleOf('../../platform/disk/aligned-memory.ts')})
    const { openDirect } = await import(${moduleOf('../../platform/disk/direct-writes.ts')})
    const { threadCalls } = await import(${moduleOf('../../platform/disk/file-calls.ts')})
    const { IoRing, loadRing } = await import(${moduleOf('../../platform/native/io-ring.ts')})
    const lock = await lockDataDir(${JSON.stringify(dataDir)})
    const calls = ${hasRing} ? new IoRing(await loadRing({ tell: console.error }), lock.lasting(), console.error) : threadCalls
    const fd = await openDirect(${JSON.stringify(path)})
    calls.write(fd, [alignedMemory(${writeBytes}).fill(1)], 0)
    setInterval(() => {}, 1000)`
}
