/** The folder as an object store. */
import assert from 'node:assert/strict'
import { renameSync } from 'node:fs'
import fs, { mkdir, readdir, rename, rmdir, utimes, writeFile } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import type { Clock } from '../../src/io/clock.ts'
import { ManualClock } from '../../src/io/testing/clock.ts'
import { nodeClock } from '../../src/platform/clock.ts'
import { FolderStore } from '../../src/platform/store/folder.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { defaultTimeLimits } from '../../src/platform/store/time-limit.ts'
import { tempDir } from '../support/temp-dir.ts'
import { put, storeContract } from './contract.ts'

const open = async (path: string) => {
  const store = await openStore(path, {})
  assert.ok(store !== null)
  return store
}

storeContract('a folder', {
  async open() {
    const folder = await tempDir()
    const store = await open(join(folder.path, 'new', 'store'))
    return {
      store,
      async close() {
        await store.close()
        await folder[Symbol.asyncDispose]()
      },
    }
  },
})

describe('a folder as an object store', () => {
  it('is not recreated when it disappears, and is used again when it is back', async () => {
    await using folder = await tempDir()
    const path = join(folder.path, 'volume')
    const store = await open(path)
    await put(store, 'a/b', 'x')
    await rename(path, `${path}-away`)
    await assert.rejects(put(store, 'a/c', 'x'), { code: 'STORE_UNFIT', message: /the folder is gone/ })
    await assert.rejects(store.get('a/b', { last: 1 }), { code: 'STORE_UNFIT' })
    await assert.rejects(store.list('', ''), { code: 'STORE_UNFIT' })
    await assert.rejects(store.remove(['a/b']), { code: 'STORE_UNFIT' })
    assert.deepEqual(await readdir(folder.path), ['volume-away'])
    await rename(`${path}-away`, path)
    assert.equal((await store.get('a/b', { last: 1 })).size, 1)
  })

  it('times out when one file system call hangs, but not when many are slow', async test => {
    await using folder = await tempDir()
    const clock = new ManualClock()
    const store = await FolderStore.open(folder.path, clock, defaultTimeLimits)
    await store.found()
    const keys = Array.from({ length: 8 }, (_, i) => `a/${i}/b/c/d`)
    for (const i of keys.keys()) await writeFile(join(folder.path, '.unfinished', String(i)), '')
    let callMs = 2000
    for (const name of ['open', 'readdir', 'stat', 'unlink'] as const) {
      const real = fs[name] as (...args: unknown[]) => unknown
      test.mock.method(fs, name, (...args: unknown[]) => {
        clock.advance(callMs)
        return real(...args)
      })
    }
    syncBuiltinESMExports()
    test.after(() => {
      test.mock.restoreAll()
      syncBuiltinESMExports()
    })

    for (const key of keys) await put(store, key, 'x')
    assert.equal((await store.list('a/', '')).entries.length, keys.length)
    assert.deepEqual(await store.remove(keys), [])
    await store.removeDrafts(0)
    callMs = defaultTimeLimits.baseMs
    await assert.rejects(store.list('a/', ''), { code: 'STORE_UNKNOWN', message: /did not respond within 10000 ms/ })
  })

  it('counts as unavailable, not as empty, while its volume is unmounted', async () => {
    await using folder = await tempDir()
    const path = join(folder.path, 'volume')
    const store = await open(path)
    await put(store, 'a/b', 'x')
    await rename(path, `${path}-away`)
    await mkdir(path)
    await assert.rejects(store.list('', ''), { code: 'STORE_UNFIT', message: /the folder is gone/ })
    await assert.rejects(store.remove(['a/b']), { code: 'STORE_UNFIT' })
    await assert.rejects(store.get('a/b', { last: 1 }), { code: 'STORE_UNFIT' })
    await assert.rejects(put(store, 'a/c', 'x'), { code: 'STORE_UNFIT' })
    assert.deepEqual(await readdir(path), [])
    await rmdir(path)
    await rename(`${path}-away`, path)
    assert.equal((await store.list('', '')).entries.length, 1)
  })

  it('is not created by a broker that starts while its volume is missing, and is used once it is back', async () => {
    await using folder = await tempDir()
    const path = join(folder.path, 'volume')
    await put(await open(path), 'a/b', 'x')
    await rename(path, `${path}-away`)
    for (const isMountPoint of [false, true]) {
      if (isMountPoint) await mkdir(path)
      const store = (await openStore(path, {}, { isKnown: true })) ?? assert.fail('it is a store')
      await assert.rejects(store.list('', ''), { code: 'STORE_UNFIT', message: /the folder is gone/ })
      assert.deepEqual(await readdir(folder.path), isMountPoint ? ['volume', 'volume-away'] : ['volume-away'])
      if (!isMountPoint) continue
      assert.deepEqual(await readdir(path), [])
      await rmdir(path)
      await rename(`${path}-away`, path)
      assert.equal((await store.list('', '')).entries.length, 1)
    }
  })

  it('is not recreated by puts that are in flight when it disappears', async () => {
    await using folder = await tempDir()
    const path = join(folder.path, 'volume')
    const store = await open(path)
    for (let round = 0; round < 25; round++) {
      const puts = Array.from({ length: 20 }, (_, i) => put(store, `${round}/${i}/x`, 'x').catch(() => 'refused'))
      // Another step of them each time.
      for (let turns = 0; turns < round; turns++) await turn()
      await rename(path, `${path}-away`)
      await Promise.all(puts)
      assert.deepEqual(await readdir(folder.path), ['volume-away'])
      await rename(`${path}-away`, path)
    }
  })

  it('does not report an object as missing if the folder only appears during the request', async () => {
    await using folder = await tempDir()
    const path = join(folder.path, 'volume')
    await put(await open(path), 'a/b', 'x')
    let isAway = false
    // A request cancels its time limit after the system's error, and before it looks whether the folder is there.
    const cancel = () => {
      if (isAway) renameSync(`${path}-away`, path)
      isAway = false
    }
    const clock: Clock = { ...nodeClock, setTimer: () => ({ cancel }) }
    const store = await FolderStore.open(path, clock, defaultTimeLimits)
    const takeAway = async () => {
      await rename(path, `${path}-away`)
      isAway = true
    }
    await takeAway()
    await assert.rejects(put(store, 'a/c', 'x'), { code: 'STORE_BUSY' })
    await takeAway()
    assert.equal((await store.get('a/b', { last: 1 })).size, 1)
    await assert.rejects(store.get('a/c', { last: 1 }), { code: 'STORE_MISSING' })
  })

  // Nodes that share a store try it when they start: each puts objects there and removes its own.
  it('allows concurrent removals in one subfolder, which is deleted with its last object', async () => {
    await using folder = await tempDir()
    const store = await open(folder.path)
    const keys = ['a/b/1', 'a/b/2', 'a/b/3', 'a/b/4', 'a/b/5']
    // They meet so that it matters once in a hundred rounds.
    for (let round = 0; round < 300; round++) {
      await mkdir(join(folder.path, 'a/b'), { recursive: true })
      await Promise.all(keys.map(key => writeFile(join(folder.path, key), 'x')))
      const left = await Promise.all(keys.map(key => store.remove([key])))
      assert.deepEqual(left.flat(), [])
      assert.deepEqual(await readdir(folder.path), ['.unfinished'])
    }
  })

  it('fails a put whose draft is removed, so that its writer can retry', async () => {
    await using folder = await tempDir()
    const store = await open(folder.path)
    const left = join(folder.path, '.unfinished')
    let outcome: unknown = null
    // A put may win the race against the removal.
    for (let n = 0; outcome === null; n++) {
      let isOver = false
      const putting = put(store, 'a/b', String(n).repeat(1 << 20), false)
        .then(
          () => null,
          error => error.code,
        )
        .finally(() => {
          isOver = true
        })
      while (!isOver) await store.removeDrafts?.(-1)
      outcome = await putting
    }
    assert.equal(outcome, 'STORE_BUSY')
    assert.equal(await put(store, 'a/b', 'whole', false), 'stored')
    assert.equal((await store.get('a/b', { last: 9 })).size, 5)
    for (const name of ['old', 'young', 'from-the-future']) await writeFile(join(left, name), 'half')
    await utimes(join(left, 'old'), 1, 1)
    await utimes(join(left, 'from-the-future'), 2 ** 31 - 1, 2 ** 31 - 1)
    await store.removeDrafts?.(3_600_000)
    assert.deepEqual(await readdir(left), ['young'])
  })

  for (const days of [-9, 9]) {
    it(`keeps the drafts of running puts, although the node's clock is ${days} days from the file system's`, async () => {
      await using folder = await tempDir()
      await open(folder.path)
      const left = join(folder.path, '.unfinished')
      for (const name of ['old', 'running']) await writeFile(join(left, name), 'half')
      await utimes(join(left, 'old'), 1, 1)
      const clock: Clock = { ...nodeClock, nowMs: () => Date.now() + days * 86_400_000 }
      const store = await FolderStore.open(folder.path, clock, defaultTimeLimits)
      await store.removeDrafts(3_600_000)
      assert.deepEqual(await readdir(left), ['running'])
    })
  }

  it('lists no unfinished uploads, and deletes old ones that a killed process left', async () => {
    await using folder = await tempDir()
    await open(folder.path)
    const left = join(folder.path, '.unfinished')
    for (const name of ['old', 'young']) await writeFile(join(left, name), 'half')
    await utimes(join(left, 'old'), 1, 1)
    const store = await open(folder.path)
    assert.deepEqual(await readdir(left), ['young'])
    assert.deepEqual((await store.list('', '')).entries, [])
  })
})
