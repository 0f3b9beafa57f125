/** Data directories of a standalone broker, of which each test damages a copy. Importing this file adds the hooks that make and delete them. */
import assert from 'node:assert/strict'
import { cp, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before } from 'node:test'
import { accept, append, create, healthyValues, lastWords, offline, small, untilFlushed } from '../support/advice.ts'
import { cliAt, site } from '../support/stateless-site.ts'
import type { Tidelog } from '../support/tidelog.ts'

export let at: Awaited<ReturnType<typeof site>>
let copies = 0

/**
 * `stopped` has the record `one` in its journal, and no segment file. `killed` has `one` and `two` in a segment file and in the backup;
 * `newest` and the topics `lately` and `last` are only in its journal.
 */
before(async () => {
  at = await site(small)
  await (await at.start('stranger')).stop()
  const first = await at.start('stopped')
  await create(first, 'orders', 2)
  await append(first, 'orders', 'one')
  await first.stop()
  await cp(at.pathOf('stopped'), at.pathOf('killed'), { recursive: true })
  const node = await at.start('killed')
  await append(node, 'orders', 'two')
  await untilFlushed(node.dataDir)
  await cliAt(node).text(['backup', at.pathOf('backups')])
  await node.stop()
  const last = await at.start('killed')
  await create(last, 'lately')
  await append(last, 'orders', 'newest')
  await create(last, 'last')
  await append(last, 'last', 'end')
  await last.kill()
})
after(() => at[Symbol.asyncDispose]())

export async function copyOf(original: string) {
  const name = `copy-${++copies}`
  const dir = at.pathOf(name)
  await cp(at.pathOf(original), dir, { recursive: true })
  const refusal = (...flags: string[]) => lastWords(at.spawn(name, ...flags))
  /** Starts once with these flags. The broker has these records and takes another, and its next start needs no `--accept-data-loss`. */
  const endsWith = async (values: readonly string[], ...flags: string[]): Promise<void> => {
    const node = await at.start(name, ...flags)
    assert.deepEqual(await healthyValues(node), values)
    await append(node, 'orders', 'after')
    await node.kill()
    await using next: Tidelog = await at.start(name, ...flags.filter(flag => flag !== accept))
    assert.deepEqual(await healthyValues(next), [...values, 'after'])
  }
  return { name, dir, journal: join(dir, 'journal'), refusal, endsWith }
}

export async function restoreInPlaceOf(dir: string): Promise<void> {
  await rename(dir, `${dir}-kept`)
  await offline.text(['restore', at.pathOf('backups'), '--data-dir', dir])
}
