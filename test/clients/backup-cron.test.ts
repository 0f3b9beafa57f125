/** The first command of docs/backup.md as cron runs it, with real brokers. `test/backup-year.test.ts` combines these faults. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { it } from 'node:test'
import { append, create, healthyValues, offline, small, untilFlushed } from '../support/advice.ts'
import { smallDisk, withoutSmallDisk } from '../support/small-disk.ts'
import { cliAt, site, waitMs } from '../support/stateless-site.ts'
import { pathsIn } from '../support/temp-dir.ts'
import type { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

interface Made {
  readonly path: string
  readonly bytes: number
  readonly storedBytes: number
  readonly removed: readonly string[]
  readonly stderr: string
}

async function cron(node: Tidelog, folder: string, code = 0, ...flags: string[]): Promise<Made> {
  const { stdout, stderr, ...ended } = await cliAt(node).run(['backup', folder, '--keep', '1', '-o', 'json', ...flags])
  assert.equal(ended.code, code, stderr)
  return { ...JSON.parse(stdout), stderr }
}

async function withOrders(node: Tidelog): Promise<Tidelog> {
  await create(node, 'orders', 1)
  for (const value of ['one', 'two']) await append(node, 'orders', value)
  await untilFlushed(node.dataDir)
  return node
}

const sealedIn = (folder: string) =>
  join(
    folder,
    (
      pathsIn(folder)
        .sort()
        .find(path => path.endsWith('.seal')) as string
    ).replace('.seal', '.log'),
  )

function flipBit(path: string): void {
  const bytes = readFileSync(path)
  bytes.writeUInt8(bytes.readUInt8(bytes.length - 2) ^ 1, bytes.length - 2)
  writeFileSync(path, bytes, { flag: 'r+' })
}

const restore = (from: string, dataDir: string) => offline.run(['restore', from, '-D', dataDir, '-o', 'json'])

it('--keep leaves the backups of a lost cluster, and the newest from before a restore', async () => {
  await using at = await site(small)
  const folder = at.pathOf('backups')
  const first = await withOrders(await at.start('node'))
  const good = await cron(first, folder)
  await at.wipe(first)
  const emptied = await at.start('node')
  const empty = await cron(emptied, folder)
  assert.match(empty.stderr, /--keep leaves 1 backup of other or unknown clusters/)
  await at.wipe(emptied)
  const asked = await restore(folder, first.dataDir)
  assert.equal(asked.code, 2)
  for (const { path } of [good, empty])
    assert.ok(asked.stderr.includes(`${path} (the newest of cluster `), asked.stderr)

  await restore(good.path, first.dataDir)
  const restored = await at.start('node')
  assert.deepEqual(await healthyValues(restored), ['one', 'two'])
  const after = await cron(restored, folder)
  const { removed, stderr } = await cron(restored, folder)
  assert.deepEqual(removed, [basename(after.path)])
  assert.ok(
    stderr.includes(`${good.path} stays beyond --keep, as the newest sound backup from before a restore`),
    stderr,
  )
})

it('runs with a corrupt file at the broker keep the sound backup, prune each other, and are not restored', async () => {
  await using at = await site(small)
  const folder = at.pathOf('backups')
  const node = await at.start('node')
  const good = await cron(node, folder)
  flipBit(sealedIn((await withOrders(node)).dataDir))
  const damaged = await cron(node, folder, 1)
  assert.deepEqual((await cron(node, folder, 1)).removed, [basename(damaged.path)])
  const { stdout, stderr } = await restore(folder, at.pathOf('restored'))
  assert.equal(JSON.parse(stdout).backup, good.path)
  assert.match(stderr, /because the newer .* is incomplete or corrupt/)
})

it('a run fetches a file again that is corrupt in the previous backup, and fails if the broker has lost it', async () => {
  await using at = await site(small)
  const folder = at.pathOf('backups')
  const node = await withOrders(await at.start('node'))
  const first = await cron(node, folder)
  const unverified = await cron(node, folder, 0, '--no-verify')
  assert.deepEqual(unverified.removed, [])
  flipBit(sealedIn(first.path))
  const fresh = await cron(node, folder)
  assert.ok(fresh.stderr.includes(`${basename(unverified.path)}, ${basename(first.path)}`), fresh.stderr)
  await offline.text(['inspect', '--check', fresh.path])

  flipBit(sealedIn(fresh.path))
  rmSync(sealedIn(node.dataDir))
  assert.match((await cron(node, folder, 1)).stderr, /no part has 1 segment: orders-0 at offsets 0 to 0/)
})

it('`restore` goes by the order of the runs, and asks for a name if a backup without one is dated in the future', async () => {
  await using at = await site(small)
  const folder = at.pathOf('backups')
  const node = await withOrders(await at.start('node'))
  const ahead = join(folder, '2999-01-01T00-00-00Z')
  renameSync((await cron(node, folder)).path, ahead)
  rmSync(join(ahead, 'summary.json'))
  const manifest = JSON.parse(readFileSync(join(ahead, 'backup.json'), 'utf8'))
  writeFileSync(join(ahead, 'backup.json'), JSON.stringify({ ...manifest, takenAtMs: Date.UTC(2999, 0) }))
  assert.match(
    (await restore(folder, at.pathOf('restored'))).stderr,
    /name the backup to restore: .*dated in the future/,
  )
  const { path } = await cron(node, folder, 0, '--keep', '2')
  assert.ok(existsSync(ahead))
  assert.equal(JSON.parse((await restore(folder, at.pathOf('restored'))).stdout).backup, path)
})

it('a run links an open segment that is unchanged, leaves the old copy of one that has grown, and reports the space', async () => {
  await using at = await site(small)
  const folder = at.pathOf('backups')
  const node = await at.start('node')
  await create(node, 'orders')
  const logOf = (dir: string) => join(dir, pathsIn(dir).find(path => path.endsWith('.log')) ?? 'none')
  // A graceful stop writes the open segment's file.
  const appendAndRestart = async (running: Tidelog, value: string) => {
    await append(running, 'orders', value.repeat(500_000))
    await running.stop()
    return at.start('node')
  }
  const second = await appendAndRestart(node, 'a')
  await eventually(waitMs, 'the segment file', () => existsSync(logOf(node.dataDir)))
  const first = await cron(second, folder)
  const same = await cron(second, folder, 0, '--keep', '3')
  assert.equal(statSync(logOf(same.path)).ino, statSync(logOf(first.path)).ino)
  assert.ok(same.storedBytes <= same.bytes - 500_000, JSON.stringify(same))
  const grown = await cron(await appendAndRestart(second, 'b'), folder, 0, '--keep', '3')
  assert.ok(grown.storedBytes >= 500_000)
  await offline.text(['inspect', '--check', folder])
})

it('a backup or restore onto a full disk names that disk, and exits with 1', { skip: withoutSmallDisk }, async () => {
  await using at = await site(small)
  await using disk = await smallDisk(256 << 10)
  const node = await at.start('node')
  await create(node, 'orders')
  await append(node, 'orders', 'x'.repeat(500_000))
  const { path } = await cron(node, at.pathOf('backups'))
  for (const words of [['restore', path, '-D'], ['backup']]) {
    const target = join(disk.path, words[0] as string)
    const { code, stderr } = await cliAt(node).run([...words, target])
    assert.deepEqual([code, stderr], [1, `tidelog: the disk of ${target} is full (ENOSPC); free some space\n`])
  }
})
