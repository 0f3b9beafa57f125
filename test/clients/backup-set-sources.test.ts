/** `tidelog backup --all-nodes` of the previous release, of a standalone broker and of a stateless cluster. */
import assert from 'node:assert/strict'
import { existsSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import {
  assertComplete,
  assertFails,
  backUp,
  FourNodes,
  filesIn,
  flipByte,
  offline,
  setsIn,
  small,
  waitMs,
  words,
} from '../support/backup-sets.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { isHistoryMissing } from '../support/released-program.ts'
import { quick } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

describe('a set of nodes that run release 0.9.0', { skip: isHistoryMissing('e36d1f0') }, () => {
  const nodes = new FourNodes()
  before(() => nodes.start('e36d1f0'))
  after(nodes.stop)

  it('is complete, and restores the cluster', () => nodes.assertRoundTrip(nodes.at('sets')))
})

describe('a set of a standalone broker', () => {
  it('needs the object store for released segments, and `inspect --check` lists it', async () => {
    await using dir = await tempDir()
    const store = join(dir.path, 'store')
    const options = { dataDir: join(dir.path, 'data'), set: { ...small, ...quick }, flags: ['--store', store] }
    await using broker = await Tidelog.start(options)
    await using client = await KafkaClient.connect(broker.port)
    const cli = new Cli(broker.address)
    const configs = { 'remote.storage.enable': 'true', 'local.retention.ms': 1, 'tidelog.segment.records': 1 }
    await client.createTopic('clicks', 1, { ...configs, 'file.delete.delay.ms': 0 })
    for (const value of ['one', 'two', 'three']) await cli.text(words(`produce clicks -v ${value}`))
    await eventually(waitMs, 'local retention', async () => (await client.earliestLocal('clicks', 0)) >= 1)
    const hasFirst = () => filesIn(options.dataDir, '.log').some(path => path.includes('0'.repeat(20)))
    await eventually(waitMs, 'the deletion of the first segment', () => !hasFirst())
    const { path, stderr } = await backUp(cli, join(dir.path, 'sets'))
    assert.match(stderr, /only the object store has \d segments?: clicks-0 at offsets 0 to 0/)
    await broker.stop()
    await assertComplete(path)
    const moved = join(dir.path, 'moved')
    renameSync(store, moved)
    await assertFails(`inspect --check ${path}`, 1, /the object store/)
    assert.ok(!existsSync(store))
    await offline.text(words(`inspect --check ${path} --store ${moved}`))
    for (const object of filesIn(moved, '').filter(key => /\/p\/[^/]+\/\d/.test(key))) rmSync(join(moved, object))
    const gone = /neither a part nor the object store .* has \d segments?: clicks-0 at offsets 0 to 0/
    await assertFails(`inspect --check ${path} --store ${moved}`, 1, gone)
  })

  it('is incomplete for as long as the broker has a corrupt file, and then gets the repaired one', async () => {
    await using dir = await tempDir()
    const dataDir = join(dir.path, 'data')
    const folder = join(dir.path, 'sets')
    await using broker = await Tidelog.start({ dataDir, set: small })
    const cli = new Cli(broker.address)
    await cli.text(words('topic create orders --config tidelog.segment.records=1'))
    for (const value of ['one', 'two']) await cli.text(words(`produce orders -v ${value}`))
    const seal = await eventually(waitMs, 'a seal file', () => filesIn(dataDir, '.seal')[0] ?? null)
    const log = join(dataDir, seal.replace('.seal', '.log'))
    flipByte(log)
    for (let run = 0; run < 2; run++)
      assert.match((await backUp(cli, `${folder} --keep 1`, 1)).stderr, /has 1 corrupt file/)
    await assertFails(`restore ${folder} -D ${join(dir.path, 'none')}`, 5, /no set is complete/)
    flipByte(log)
    assert.equal(setsIn(folder).length, 1)
    assert.equal((await backUp(cli, `${folder} --keep 1`)).removed.length, 1)
    await assertComplete(folder)
    await offline.text(words(`restore ${folder} -D ${join(dir.path, 'restored')}`))
  })
})

it('a stateless cluster has no sets, and the error names the backup of its store', async () => {
  await using dir = await tempDir()
  const flags = ['--stateless', '--store', join(dir.path, 'store')]
  await using broker = await Tidelog.start({ dataDir: join(dir.path, 'data'), flags })
  const cli = new Cli(broker.address)
  await cli.text(words('produce orders -v first --create'))
  const { code, stderr } = await cli.run(words(`backup ${join(dir.path, 'sets')} --all-nodes`))
  assert.equal(code, 2, stderr)
  await offline.text(words(`backup ${join(dir.path, 'sets')} --store ${/--store '(.*)'/.exec(stderr)?.[1]}`))
})
