import assert from 'node:assert/strict'
import { constants, readFileSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { writeDirect } from './direct-writes.ts'
import { nodeDisk } from './disk.ts'
import { type FileCalls, threadCalls } from './file-calls.ts'

const flagsOf = (fd: number) =>
  Number.parseInt(/^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8'))?.[1] ?? '', 8)

const skip = process.platform !== 'linux' && 'needs Linux'

test('if the file system refuses O_DIRECT writes, a synced write falls back to an ordinary write and a sync', {
  skip,
}, async t => {
  const dir = await mkdtemp(join(tmpdir(), 'tidelog-direct-'))
  t.after(() => rm(dir, { recursive: true }))
  const seen: string[] = []
  const calls: FileCalls = {
    ...threadCalls,
    async write(fd, chunks, position) {
      const isDirect = (flagsOf(fd) & constants.O_DIRECT) !== 0
      seen.push(isDirect ? 'refused' : 'write')
      if (isDirect) throw Object.assign(new Error('invalid argument'), { code: 'EINVAL' })
      return threadCalls.write(fd, chunks, position)
    },
    sync(fd) {
      seen.push('sync')
      return threadCalls.sync(fd)
    },
  }
  let toldCount = 0
  const file = await nodeDisk(dir, { calls: () => calls, onCachedWrites: () => toldCount++ }).open('file', 'create')
  const blocks = [Buffer.alloc(4096, 'a'), Buffer.alloc(4096, 'b')]
  for (const [index, block] of blocks.entries()) await file.writeSynced([block], index * 4096)
  await file.close()
  assert.deepEqual(await readFile(join(dir, 'file')), Buffer.concat(blocks))
  assert.equal(toldCount, 1)
  if (!seen.includes('refused')) return t.skip('this file system has no direct I/O')
  assert.deepEqual(seen, ['refused', 'write', 'sync', 'write', 'sync'])
})

test('a partial O_DIRECT write resumes at a sector boundary, and always releases its buffer once', async () => {
  const bytes = Buffer.concat(['a', 'b', 'c'].map(fill => Buffer.alloc(512, fill)))
  const full = new Error('the disk is full')
  const cases = [
    { results: [1536], seen: ['a at 4096', 'given back'] },
    { results: [700, 1024], seen: ['a at 4096', 'b at 4608', 'given back'] },
    { results: [full], seen: ['a at 4096', 'given back', full] },
    { results: [1024, full], seen: ['a at 4096', 'c at 5120', 'given back', full] },
  ]
  for (const { results, seen: expected } of cases) {
    const seen: unknown[] = []
    const calls: FileCalls = {
      ...threadCalls,
      lend: () => Buffer.alloc(4096),
      release: () => seen.push('given back'),
      async write(_fd, [chunk], position) {
        assert.deepEqual(chunk, bytes.subarray(position - 4096))
        seen.push(`${chunk?.toString('latin1', 0, 1)} at ${position}`)
        const result = results.shift()
        if (typeof result !== 'number') throw result
        return result
      },
    }
    await writeDirect(calls, 0, [bytes], 4096, async error => void seen.push(error))
    assert.deepEqual(seen, expected)
  }
})
