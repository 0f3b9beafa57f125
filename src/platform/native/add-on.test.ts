import assert from 'node:assert/strict'
import { chmodSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { type TempDir, tempDir } from '../../../test/support/temp-dir.ts'
import { skipWithout } from '../../../test/support/tools.ts'
import type { LoadOptions } from './add-on.ts'
import { loadFetchThreads } from './fetch-threads.ts'

const loadOne = (options: LoadOptions) => loadFetchThreads(options, null)

describe('an add-on', { skip: process.platform === 'linux' ? skipWithout('cc') : 'needs Linux' }, () => {
  let dir: TempDir
  const why: string[] = []
  const tell = (reason: string) => void why.push(reason)

  before(async () => {
    dir = await tempDir()
    // As users have it whose group may write to their new files.
    const umask = process.umask(0o002)
    assert.ok(await loadOne({ tell, cache: join(dir.path, 'cache') }), why.join())
    process.umask(umask)
  })
  after(() => dir[Symbol.asyncDispose]())

  it('is compiled once, and then loaded from the cache', async () => {
    const files = readdirSync(join(dir.path, 'cache'))
    assert.equal(files.length, 1)
    assert.ok(await loadOne({ tell, cache: join(dir.path, 'cache') }))
    assert.deepEqual([readdirSync(join(dir.path, 'cache')), why], [files, []])
  })

  it('is disabled with a one-line reason if it cannot be built or loaded safely', async () => {
    const reasons: string[] = []
    const load = (cache: string) => loadOne({ tell: reason => void reasons.push(reason), cache: join(dir.path, cache) })
    mkdirSync(join(dir.path, 'open', 'cache'), { recursive: true })
    chmodSync(join(dir.path, 'open'), 0o777)
    assert.equal(await load(join('open', 'cache')), null)
    const { PATH } = process.env
    const compilers = join(dir.path, 'compilers')
    mkdirSync(compilers)
    process.env['PATH'] = compilers
    assert.equal(await load('nothing'), null)
    const script = (text: string) => writeFileSync(join(compilers, 'cc'), `#!/bin/sh\n${text}\n`, { mode: 0o700 })
    script('echo "In a file:" >&2; echo "a.c:1: fatal error: no such header" >&2; exit 1')
    assert.equal(await load('nothing'), null)
    script('kill -9 $$')
    assert.equal(await load('nothing'), null)
    // It makes something that does not load.
    script('while [ "$1" != -o ]; do shift; done; echo nothing > "$2"')
    assert.equal(await load('nothing'), null)
    process.env['PATH'] = PATH
    assert.match(reasons[0] ?? '', /^others can write to .*open$/)
    assert.equal(reasons[1], 'there is no C compiler (cc)')
    assert.equal(reasons[2], 'a.c:1: fatal error: no such header')
    assert.equal(reasons[3], 'cc ended with SIGKILL')
    assert.match(reasons[4] ?? '', /^\/.*fetch-threads.*: (file too short|invalid ELF header|Exec format error)/)
    assert.ok(reasons.length === 5 && reasons.every(reason => !reason.includes('\n')), reasons.join('\n'))
    assert.deepEqual(readdirSync(join(dir.path, 'nothing')), [])
  })

  it('is recompiled if the cached build does not load, as after a move to an older system', async () => {
    const [name = ''] = readdirSync(join(dir.path, 'cache'))
    const moved = join(dir.path, 'moved')
    mkdirSync(moved, { mode: 0o700 })
    writeFileSync(join(moved, name), 'nothing that loads', { mode: 0o700 })
    assert.ok(await loadOne({ tell, cache: moved }), why.join())
    assert.deepEqual(readdirSync(moved), [name])
    assert.ok(statSync(join(moved, name)).size > 1000)
  })

  it('can be compiled concurrently into the same cache', async () => {
    const cache = join(dir.path, 'shared')
    const loaded = await Promise.all([1, 2, 3].map(() => loadOne({ tell, cache })))
    assert.deepEqual([why, loaded.includes(null), readdirSync(cache).length], [[], false, 1])
  })

  it('stops compiling when its `AbortSignal` fires, and leaves no files and no message', async () => {
    const signal = AbortSignal.timeout(0)
    const tell = (reason: string) => assert.fail(reason)
    assert.equal(await loadOne({ tell, cache: join(dir.path, 'late'), signal }), null)
    assert.deepEqual(readdirSync(join(dir.path, 'late')), [])
  })
})
