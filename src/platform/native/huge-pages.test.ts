import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { Tidelog } from '../../../test/support/tidelog.ts'
import { skipWithout } from '../../../test/support/tools.ts'

const modePath = '/sys/kernel/mm/transparent_hugepage/enabled'
const isOffered = existsSync(modePath) && !readFileSync(modePath, 'latin1').includes('[never]')
const quoted = (path: string) => JSON.stringify(new URL(path, import.meta.url).href)

describe('huge pages', { skip: isOffered ? skipWithout('cc') : 'needs transparent huge pages' }, () => {
  it('can be enabled between reads of a file, without changing the bytes that are read', async () => {
    await using dir = await tempDir()
    const program = `
      import assert from 'node:assert/strict'
      import { readFileSync } from 'node:fs'
      import { Prng } from ${quoted('../../base/prng.ts')}
      import { takeMemory } from ${quoted('../disk/aligned-memory.ts')}
      import { nodeDisk } from ${quoted('../disk/disk.ts')}
      import { useHugePages } from ${quoted('huge-pages.ts')}
      const advised = () => readFileSync('/proc/self/smaps', 'latin1').match(/^VmFlags:.* hg/gm)?.length ?? 0
      const [bytes, half] = [new Prng(1).bytes(12_000_000), 6_000_000]
      const file = await nodeDisk(process.argv[1], { readersGoneMs: 0 }).open('log', 'create')
      const read = async (from, to) => {
        for (let at = from, target = Buffer.alloc(500_000); at < to; at += target.length) {
          await file.read(target, at)
          assert.ok(target.equals(bytes.subarray(at, at + target.length)), 'at ' + at)
        }
      }
      await file.write([bytes.subarray(0, half)], 0)
      await read(0, 1_500_000)
      const before = advised()
      assert.ok(await useHugePages({ cache: process.argv[1], tell: assert.fail }))
      await file.write([bytes.subarray(half)], half)
      await read(1_500_000, bytes.length)
      await file.close()
      assert.ok(takeMemory() !== null && advised() > before)`
    // In a process of its own, so that the other tests keep ordinary pages.
    const { stderr, status } = spawnSync(process.execPath, ['--input-type=module', '-e', program, dir.path], {
      encoding: 'utf8',
    })
    assert.deepEqual({ stderr, status }, { stderr: '', status: 0 })
  })

  it('are used by a broker unless its config turns them off', async () => {
    await using dir = await tempDir()
    await using on = await Tidelog.start({ dataDir: `${dir.path}/on` })
    await using off = await Tidelog.start({ dataDir: `${dir.path}/off`, set: { 'tidelog.huge.pages': 'false' } })
    await on.logs(/add-ons in use: [^;]*huge pages/)
    await off.logs(/huge pages \(tidelog\.huge\.pages=false\)/)
  })
})
