/** A journal on a disk of its own, and several data disks, with real processes. */
import assert from 'node:assert/strict'
import { rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { refusal } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { runTidelog, steadyPort, steadyPorts, Tidelog } from '../support/tidelog.ts'

const addressesOf = ({ stdout }: Tidelog) => /kafka=(\S+)/.exec(stdout)?.[1] ?? ''

async function succeed(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runTidelog(words)
  assert.equal(code, 0, stderr)
  return stdout
}

const produce = (tidelog: Tidelog, value: string) =>
  succeed('produce', 't', '--create', '-v', value, '-b', addressesOf(tidelog))
const consume = (tidelog: Tidelog) => succeed('consume', 't', '-b', addressesOf(tidelog))

it('records that are only in the journal survive `move-journal` to another disk and back, and a backup', async () => {
  await using folder = await tempDir()
  const [dataDir = '', fast = '', backup = '', restored = ''] = ['data', 'fast', 'backup', 'restored'].map(name =>
    join(folder.path, name),
  )
  const flags = ['--journal-dir', fast]
  await using first = await Tidelog.start({ dataDir })
  await produce(first, 'one')
  assert.match((await runTidelog(['move-journal', '-D', dataDir, '--to', fast])).stderr, /uses it/)
  await first.kill()
  await succeed('move-journal', '-D', dataDir, '--to', fast)
  assert.match(await refusal({ dataDir }), /start with --journal-dir/)
  await using second = await Tidelog.start({ dataDir, flags })
  await produce(second, 'two')
  await succeed('backup', backup, '-b', addressesOf(second))
  await second.kill()
  await succeed('move-journal', '-D', dataDir, '--to', dataDir)
  await succeed('restore', backup, '--data-dir', restored)
  for (const one of [dataDir, restored]) {
    await using again = await Tidelog.start({ dataDir: one })
    assert.equal(await consume(again), 'one\ntwo\n')
  }
})

it('three `--data-dir` flags start three nodes, and two still start when the first disk has failed', async () => {
  await using folder = await tempDir()
  const [a = '', b = '', c = '', fast = ''] = ['a', 'b', 'c', 'fast'].map(name => join(folder.path, name))
  const options = { dataDir: a, flags: ['--data-dir', b, '--data-dir', c, '--journal-dir', fast] }
  await using whole = await Tidelog.start(options)
  assert.equal(addressesOf(whole).split(',').length, 3)
  await produce(whole, 'one')
  await whole.stop()
  assert.match(await refusal({ dataDir: b }), /is disk 2 of 3/)
  assert.match(await refusal({ dataDir: a, flags: ['--data-dir', c, '--data-dir', b] }), /is disk 3 of 3.*same order/)
  await rename(a, `${a}.failed`)
  await writeFile(a, '')
  await using rest = await Tidelog.start(options)
  assert.equal(addressesOf(rest).split(',').length, 2)
  await produce(rest, 'two')
  assert.equal(await consume(rest), 'one\ntwo\n')
})

it('a machine with two disks joins a cluster, and each disk is a node of it', async () => {
  await using folder = await tempDir()
  const [first = '', a = '', b = '', secret = ''] = ['first', 'a', 'b', 'secret'].map(name => join(folder.path, name))
  await writeFile(secret, 'a secret of sixteen bytes and more')
  const contact = await steadyPort()
  const own = await steadyPorts([0, 100])
  const peerFlags = (port: number) => ['--peer-port', String(port), '--cluster-secret-file', secret]
  await using founder = await Tidelog.start({ dataDir: first, flags: peerFlags(contact) })
  await produce(founder, 'one')
  const flags = ['--data-dir', b, '--rack', 'cellar', '--join', `localhost:${contact}`, ...peerFlags(own)]
  await using machine = await Tidelog.start({ dataDir: a, flags })
  await using client = await KafkaClient.connect(founder.port)
  const { brokers } = await client.call(apis.metadata, 9, { topics: [] })
  assert.deepEqual(
    brokers.map(({ nodeId, rack }) => `${nodeId} ${rack}`),
    ['1 null', '2 cellar', '3 cellar'],
  )
  assert.equal(await consume(machine), 'one\n')
  await machine.stop()
  assert.match(await refusal({ dataDir: a, flags: ['--data-dir', b] }), /start with --join/)
})

it("several --data-dir flags are refused if the last one has a standalone broker's data", async () => {
  await using folder = await tempDir()
  const dataDir = join(folder.path, 'used')
  await using first = await Tidelog.start({ dataDir, flags: ['--rack', 'cellar'] })
  await produce(first, 'one')
  await first.stop()
  const said = await refusal({ dataDir: join(folder.path, 'new'), flags: ['--data-dir', dataDir] })
  assert.match(said, /has the data of a node: give only that directory/)
  await using second = await Tidelog.start({ dataDir })
  assert.equal(await consume(second), 'one\n')
})
