import assert from 'node:assert/strict'
import { closeSync, fstatSync, openSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { removalPace, removeSlowly } from './slow-removal.ts'

const mib = 1 << 20

it('removing a large file unlinks it, and then truncates it in steps', {
  skip: process.platform === 'win32',
}, async () => {
  await using dir = await tempDir()
  const path = join(dir.path, 'long')
  writeFileSync(path, Buffer.alloc(4 * mib))
  const fd = openSync(path, 'r')
  const sizes: number[] = []
  const isWaitedFor = () => {
    const { size, nlink } = fstatSync(fd)
    assert.equal(nlink, 0)
    sizes.push(size / mib)
    return sizes.length < 3
  }
  const error = await new Promise(resolve => removeSlowly(path, { isWaitedFor }, resolve))
  closeSync(fd)
  assert.equal(error, null)
  assert.deepEqual([...new Set(sizes)], [3, 2, 1])
})

it('large files are removed one at a time, and a small file does not wait for them', {
  skip: process.platform === 'win32',
}, async () => {
  await using dir = await tempDir()
  const gone: string[] = []
  const steps: string[] = []
  // The long ones rest after each step until the short one is gone, so that it needs no luck to come before their end.
  const isShortLeft = () => !gone.includes('short')
  const remove = async (name: string, bytes: number) => {
    const path = join(dir.path, name)
    writeFileSync(path, '')
    truncateSync(path, bytes)
    const isWaitedFor = () => {
      steps.push(name)
      return isShortLeft()
    }
    const error = await new Promise(resolve => removeSlowly(path, { isWaitedFor }, resolve))
    assert.equal(error, null)
    gone.push(name)
  }
  const long = ['a', 'b', 'c'].map(name => remove(name, 400 * mib))
  await remove('short', 9 * mib)
  assert.deepEqual(gone, ['short'])
  await Promise.all(long)
  assert.deepEqual(gone.toSorted(), ['a', 'b', 'c', 'short'])
  // Whichever was opened first.
  const longSteps = steps.filter(name => name !== 'short')
  assert.deepEqual(longSteps.filter((name, i) => name !== longSteps[i - 1]).toSorted(), ['a', 'b', 'c'])
})

it('an urgent file removal finishes before the removals that began earlier', {
  skip: process.platform === 'win32',
}, async () => {
  await using dir = await tempDir()
  const steps: string[] = []
  const remove = (name: string, bytes: number, isUrgent: boolean) => {
    const path = join(dir.path, name)
    writeFileSync(path, '')
    truncateSync(path, bytes)
    const isWaitedFor = () => steps.push(name) > 0 && !steps.includes('urgent gone')
    return new Promise<void>(resolve =>
      removeSlowly(path, { isWaitedFor, isUrgent }, error => {
        assert.equal(error, null)
        steps.push(`${name} gone`)
        resolve()
      }),
    )
  }
  const others = [1, 2, 3].map(i => remove(`other ${i}`, 400 * mib, false))
  await Promise.all([remove('urgent', 32 * mib, true), ...others])
  assert.equal(
    steps.find(step => step.endsWith(' gone')),
    'urgent gone',
  )
  // After each step it is asked whether to rest, and what to do after the last one.
  assert.ok(steps.filter(step => step === 'urgent').length <= 2 * 8)
})

it('a removed file is truncated in steps of 1 MiB, and in larger or faster steps if it is very large', () => {
  assert.deepEqual(removalPace(16 * mib), { stepBytes: mib, restMs: 25 })
  assert.deepEqual(removalPace(1000 * mib), { stepBytes: mib, restMs: 5 })
  assert.deepEqual(removalPace(2500 * mib), { stepBytes: 2 * mib, restMs: 4 })
  assert.deepEqual(removalPace(1e6 * mib), { stepBytes: 4 * mib, restMs: 4 })
})
