/** A power loss may follow any command. What it wrote must be synced before it succeeds, or deletes an older backup. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { type Backup, listBackups } from '../../src/cli/backup-folder/folder.ts'
import { readPart } from '../../src/cli/backup-folder/part.ts'
import { append, create, offline, small, untilFlushed } from '../support/advice.ts'
import { Command } from '../support/cli.ts'
import { site } from '../support/stateless-site.ts'
import { withoutStrace } from '../support/strace.ts'
import { program, type Tidelog } from '../support/tidelog.ts'

describe('on a volume without hard links', { skip: withoutStrace }, () => {
  let at: Awaited<ReturnType<typeof site>>
  let node: Tidelog

  before(async () => {
    at = await site(small)
    await mkdir(at.pathOf('volume'))
    node = await at.start('node')
    await create(node, 'orders', 1)
    for (const value of ['one', 'two']) await append(node, 'orders', value)
    await untilFlushed(node.dataDir)
  })
  after(() => at[Symbol.asyncDispose]())

  const on = (name: string) => at.pathOf(`volume/${name}`)
  const backUp = (name: string) => ['backup', on(name), '--keep', '1', '--brokers', node.address]
  const restore = (name: string) => ['restore', on(name), '--data-dir', on(`${name}-restored`)]

  const findBackup = async (folder: string) => readPart(((await listBackups(folder)).backups[0] as Backup).path)

  /** Runs a command that must succeed, and returns its system calls on the volume. */
  async function traced(words: readonly string[]): Promise<string[]> {
    const filters = ['-e', 'trace=/^(mkdir|open|rename|link|unlink|fsync|fdatasync)', '-e', 'inject=/^link:error=EPERM']
    const flags = ['-f', '-qq', '-y', '-z', '-o', at.pathOf('calls'), ...filters]
    const { code, stderr } = await new Command(spawn('strace', [...flags, program, ...words])).ended()
    assert.equal(code, 0, stderr)
    return (await readFile(at.pathOf('calls'), 'utf8')).split('\n').filter(line => line.includes(at.pathOf('volume')))
  }

  async function assertReplaced(words: readonly string[]): Promise<void> {
    await offline.text(words)
    const calls = await traced(words)
    const deletion = calls.findIndex(line => /rename.*removed-set/.test(line))
    assert.ok(deletion > 0)
    assert.deepEqual(unsynced(calls.slice(0, deletion)), [])
  }

  it('a backup is synced before the older one is deleted', () => assertReplaced(backUp('replaced')))

  it('a set is synced before the older one is deleted', () => assertReplaced([...backUp('sets'), '--all-nodes']))

  it('a backup of the object store is synced before the older backup is deleted', async () => {
    const stateless = await at.start('stateless', ...at.stateless())
    await create(stateless, 'orders')
    await append(stateless, 'orders', 'one')
    await stateless.stop()
    await assertReplaced([...backUp('objects'), '--store', at.pathOf('store')])
    assert.deepEqual(unsynced(await traced(['restore', on('objects'), '--store', on('other/store')])), [])
  })

  it('the folders of a first backup are synced', async () => {
    assert.deepEqual(unsynced(await traced(backUp('new/backups'))), [])
  })

  it('the folders of new certificates are synced', async () => {
    assert.deepEqual(unsynced(await traced(['certs', 'client', 'alice', '--dir', on('tls/certs')])), [])
  })

  it('`restore` syncs its files, and creates the node identity file atomically', async () => {
    await offline.text(backUp('marked'))
    const calls = await traced(restore('marked'))
    assert.deepEqual(unsynced(calls), [])
    const changes = calls.filter(line => line.includes('-restored/identity"') && !line.includes('O_RDONLY'))
    assert.match(changes.join('\n'), /^\d+ +rename.*$/)
  })

  it('a file that a power loss has damaged in the older backup is downloaded again', async () => {
    await offline.text(backUp('damaged'))
    const { path, manifest } = await findBackup(on('damaged'))
    for (const file of manifest.files.filter(one => /\.(log|journal)$/.test(one.path)))
      await writeFile(join(path, file.path), Buffer.alloc(file.bytes))
    await traced(backUp('damaged'))
    await offline.text(restore('damaged'))
  })

  it('a resumed backup downloads a file again if it is listed as copied but is missing', async () => {
    await offline.text(backUp('resumed'))
    const { manifest } = await findBackup(on('resumed'))
    const noted = manifest.files.find(one => one.isFinal && one.path.endsWith('.log'))
    await mkdir(on('resumed/unfinished'))
    await writeFile(on('resumed/unfinished/backup.part'), `${JSON.stringify(noted)}\n`)
    await traced(backUp('resumed'))
    await offline.text(restore('resumed'))
  })

  it('--keep retains the new backup even if an earlier one is dated in the future', async () => {
    await offline.text(backUp('clock'))
    await rename((await findBackup(on('clock'))).path, on('clock/2999-01-01T00-00-00Z'))
    const { path } = (await offline.json([...backUp('clock'), '-o', 'json'])) as { path: string }
    assert.deepEqual(
      (await listBackups(on('clock'))).backups.map(backup => backup.path),
      [path],
    )
  })
})

/** The new files that were not synced, and the folders that were not synced after they got a name that is still there. */
function unsynced(calls: readonly string[]): string[] {
  assert.ok(calls.length > 0)
  const files = new Set<string>()
  const names = new Set<string>()
  for (const line of calls.filter(one => !/\/\.?lock\b/.test(one))) {
    const [path = '', to = ''] = Array.from(line.matchAll(/"([^"]+)"/g), match => match[1])
    const synced = /sync\(\d+<([^>]+)>/.exec(line)?.[1]
    if (synced !== undefined) {
      files.delete(synced)
      for (const name of names) if (dirname(name) === synced) names.delete(name)
    } else if (/^\d+ +(rename|unlink)/.test(line)) {
      names.delete(path)
      if (files.delete(path) && to !== '') files.add(to)
      if (to !== '') names.add(to)
    } else if (/^\d+ +mkdir/.test(line)) names.add(path)
    else if (line.includes('O_CREAT')) for (const set of [files, names]) set.add(path)
  }
  return [...files, ...new Set(Array.from(names, dirname))]
}
