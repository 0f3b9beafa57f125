/**
 * The promise to those who have data: a directory that a release left behind opens with today's code, whole, however the release
 * ended, and goes on from there. `test/released/write-data.ts` says what is in them.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { openLog } from '../src/index.ts'
import { apis } from '../src/wire/api-keys.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { type Contents, contentsOf } from './released/contents.ts'
import { assertLevel13 } from './released/level-13.ts'
import { validatedTopic } from './released/level-16.ts'
import { finishJobs } from './released/queues.ts'
import { describedSample, folderOf, releases, releasesWith, soonAfter } from './released/releases.ts'
import { unpack } from './support/archive.ts'
import { Cli } from './support/cli.ts'
import { KafkaClient } from './support/kafka-client.ts'
import { tempDir } from './support/temp-dir.ts'
import { TextClient } from './support/text-client.ts'
import { Tidelog } from './support/tidelog.ts'

async function contentsAt(port: number): Promise<Contents> {
  await using client = await KafkaClient.connect(port)
  return await contentsOf(client)
}

/** Of an idempotent producer that the release has met; it has sent 0 to 6. */
async function sendSequence(client: KafkaClient, baseSequence: number) {
  const record = { value: `${baseSequence}`, timestampMs: 1_700_000_000_000 }
  const batch = buildBatch([record], { producerId: 1, producerEpoch: 0, baseSequence })
  const { error, baseOffset } = await client.produce('sequences', 0, batch)
  return [error, baseOffset]
}

/** New records in every partition, a new topic, a commit, the next line. */
async function goOn(tidelog: Tidelog, { topics }: Contents): Promise<void> {
  await using client = await KafkaClient.connect(tidelog.port)
  assert.deepEqual(await sendSequence(client, 6), ['NONE', 6], 'a retry is known')
  assert.deepEqual(await sendSequence(client, 7), ['NONE', 7], 'the next is taken')
  for (const [name, { partitions }] of Object.entries(topics)) {
    for (const [partition, { end }] of partitions.entries()) {
      const batch = buildBatch([{ key: 'k', value: 'by a later release', timestampMs: 1_700_000_000_000 }])
      const { error, baseOffset } = await client.produce(name, partition, batch)
      if (name === 'linked') assert.equal(error, 'POLICY_VIOLATION')
      else if (name === validatedTopic) assert.equal(error, 'INVALID_RECORD')
      else assert.deepEqual([name, error, baseOffset], [name, 'NONE', name === 'sequences' ? end + 1 : end])
    }
  }
  await client.createTopic('new')
  const partitions = [{ partitionIndex: 0, committedOffset: 9, committedMetadata: null }]
  await client.call(apis.offsetCommit, 8, {
    groupId: 'billing',
    memberId: '',
    topics: [{ name: 'codecs', partitions }],
  })
  await using text = await TextClient.connect(tidelog.textPort)
  assert.equal(await text.say('GET lines'), 'OK two')
}

for (const release of releases)
  describe(`a data directory that release ${release} wrote`, () => {
    const folder = folderOf(release)

    for (const name of ['stopped', 'killed'] as const) {
      const { leftAtMs, contents } = describedSample(release, name)

      it(`is complete and writable after the broker was ${name}`, async () => {
        await using dir = await tempDir()
        unpack(join(folder, `${name}.tar.gz`), dir.path)
        const options = { dataDir: dir.path, textPort: 0, env: soonAfter(leftAtMs) }
        let grown: Contents
        {
          await using tidelog = await Tidelog.start(options)
          assert.deepEqual(await contentsAt(tidelog.port), contents)
          await goOn(tidelog, contents)
          grown = await contentsAt(tidelog.port)
          if (name === 'stopped') await tidelog.stop()
        }
        await using tidelog = await Tidelog.start(options)
        assert.deepEqual(await contentsAt(tidelog.port), grown)
      })
    }

    it('opens with openLog(), and keeps the positions of its cursors', async () => {
      await using dir = await tempDir()
      unpack(join(folder, 'log.tar.gz'), dir.path)
      const read = async () => {
        // Its open segment is as old as the release, and would end by that.
        const configs = { 'log.roll.ms': Number.MAX_SAFE_INTEGER }
        await using log = await openLog(dir.path, { name: 'events', configs })
        const records: (string | number)[] = []
        for await (const { offset, key, value } of log.cursor('mailer').read()) records.push(offset, `${key} ${value}`)
        const { start, end, segments } = log.stats()
        await log.append('more')
        return [start, end, segments.length, ...records]
      }
      assert.deepEqual(await read(), [1, 4, 2, 2, 'null three', 3, 'null four'])
      assert.deepEqual(await read(), [1, 5, 2, 2, 'null three', 3, 'null four', 4, 'null more'])
    })
  })

for (const release of releasesWith('backup'))
  it(`the backup of a standalone broker that release ${release} wrote is restored completely, and keeps working`, async () => {
    const { leftAtMs, contents } = describedSample(release, 'backup')
    await using dir = await tempDir()
    const backups = join(dir.path, 'backups')
    const dataDir = join(dir.path, 'data')
    unpack(join(folderOf(release), 'backup.tar.gz'), backups)
    await new Cli('').text(['restore', backups, '--data-dir', dataDir])
    await using tidelog = await Tidelog.start({ dataDir, textPort: 0, httpPort: 0, env: soonAfter(leftAtMs) })
    assert.deepEqual(await contentsAt(tidelog.port), contents)
    await finishJobs(tidelog.httpPort, 'lost')
    await assertLevel13(tidelog)
    await goOn(tidelog, await contentsAt(tidelog.port))
  })
