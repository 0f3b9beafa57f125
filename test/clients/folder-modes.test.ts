/** What other accounts of the machine can read of a broker's folders. */
import assert from 'node:assert/strict'
import { chmodSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { openStore } from '../../src/platform/store/open.ts'
import { put } from '../store/contract.ts'
import { cliAt } from '../support/stateless-site.ts'
import { Tidelog } from '../support/tidelog.ts'

/** The files below a folder that an account outside its group can read, if it knows their names. */
function readableIn(folder: string): string[] {
  if ((statSync(folder).mode & 0o001) === 0) return []
  return readdirSync(folder, { withFileTypes: true }).flatMap(entry => {
    const path = join(folder, entry.name)
    return entry.isDirectory() ? readableIn(path) : statSync(path).mode & 0o004 ? [path] : []
  })
}

const skip = process.platform === 'win32' && 'has no modes'

/** Not under TMPDIR, which may be closed itself. */
function openFolder(t: TestContext): string {
  const top = mkdtempSync('/tmp/tidelog-modes-')
  const umask = process.umask(0o002)
  t.after(() => {
    process.umask(umask)
    rmSync(top, { recursive: true })
  })
  chmodSync(top, 0o755)
  return top
}

it('other accounts can read only the tables of a new broker, and a start names the folders that are open to them', {
  skip,
}, async t => {
  const top = openFolder(t)
  const at = (name: string) => join(top, 'new', name)
  const flags = ['--journal-dir', at('journal'), '--store', at('store'), '--journal-store', at('volume')]
  const options = {
    dataDir: at('my data'),
    flags,
    set: { 'tidelog.flush': 'store' },
    env: { TIDELOG_FIRST_USER: 'a:b' },
  }
  {
    await using broker = await Tidelog.start(options)
    await broker.stop()
    assert.doesNotMatch(broker.stderr, /other accounts/)
  }
  const store = await openStore(at('store'), {})
  assert.ok(store !== null)
  for (const key of ['tables/a/b', 'more/a/b', 'alone']) await put(store, key, 'text')
  assert.deepEqual(readableIn(top), [at('store/tables/a/b')])
  const folders = ['my data', 'journal', 'store/more'].map(at)
  for (const folder of folders) assert.equal(statSync(folder).mode & 0o777, 0o770, `${folder} is open to the group`)

  for (const folder of folders) chmodSync(folder, 0o755)
  await using broker = await Tidelog.start(options)
  await broker.logs(new RegExp(`other accounts .* chmod o-rwx '${folders[0]}' ${folders.slice(1).join(' ')}"`))
  assert.equal(statSync(at('my data')).mode & 0o777, 0o755)
})

it('other accounts cannot read a new backup or set in a folder that is open to them', { skip }, async t => {
  const top = openFolder(t)
  await using broker = await Tidelog.start({ dataDir: join(top, 'data') })
  for (const flags of [[], ['--all-nodes']]) {
    const { code, stderr } = await cliAt(broker).run(['backup', top, ...flags])
    assert.equal(code, 0, stderr)
  }
  assert.deepEqual(readableIn(top), [join(top, '.lock')])
})
