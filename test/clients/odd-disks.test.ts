/** File systems that do not do all that Linux's own do: shared folders of virtual machines, network shares. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { smallDisk, withoutSmallDisk } from '../support/small-disk.ts'
import { lookAtCommits, spawnFailing, spawnTraced, withoutStrace } from '../support/strace.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

describe('a file system that cannot sync directories', { skip: withoutStrace }, () => {
  for (const error of ['EINVAL', 'EOPNOTSUPP', 'EPERM']) {
    it(`(${error}) is still used, with one warning in the log`, async () => {
      await using dir = await tempDir()
      // Files are synced by fdatasync, folders by fsync.
      await using tidelog = spawnTraced(dir, 'fsync', [`fsync:error=${error}`])
      await tidelog.ready()
      await using client = await KafkaClient.connect(tidelog.port)
      await client.createTopic('tides')
      const batch = buildBatch([{ value: 'high', timestampMs: Date.now() }])
      assert.equal((await client.produce('tides', 0, batch)).error, 'NONE')
      assert.equal((await tidelog.stop()).code, 0)
      assert.equal(tidelog.stderr.split('does not sync directories').length, 2)
    })
  }
})

describe('a file system without O_DIRECT and fallocate', { skip: withoutSmallDisk }, () => {
  it('stores small and large batches, keeps them through a kill, and causes one warning in the log', async () => {
    await using disk = await smallDisk(0, 'ramfs')
    const options = { dataDir: join(disk.path, 'data') }
    const values = Array.from({ length: 60 }, (_, i) => Buffer.alloc(i % 3 === 0 ? 900_000 : 100, `tide ${i} `))
    {
      await using tidelog = await Tidelog.start(options)
      await using client = await KafkaClient.connect(tidelog.port)
      await client.createTopic('tides')
      for (const value of values) {
        const { error } = await client.produce('tides', 0, buildBatch([{ value, timestampMs: Date.now() }]))
        assert.equal(error, 'NONE')
      }
      assert.equal(tidelog.stderr.split('allows no direct writes').length, 2)
      await tidelog.kill()
    }
    await using tidelog = await Tidelog.start(options)
    await using client = await KafkaClient.connect(tidelog.port)
    const read = (await client.readAll('tides', 0)).flatMap(batch => batch.records).map(({ value }) => value)
    assert.ok(Buffer.concat(read as Buffer[]).equals(Buffer.concat(values)))
  })
})

describe('a disk that reports being full only at sync time', { skip: withoutStrace }, () => {
  const send = async (client: KafkaClient, value: string) => {
    const batch = buildBatch([{ value, timestampMs: Date.now() }])
    const { error } = await client.produce('tides', 0, batch, { timeoutMs: 30_000 })
    assert.equal(error, 'NONE')
    return value
  }
  const read = async (client: KafkaClient) =>
    (await client.readAll('tides', 0)).flatMap(batch => batch.records).map(({ value }) => String(value))

  it('makes producers wait, loses no acknowledged record, and needs no restart', async () => {
    await using dir = await tempDir()
    const sent: string[] = []
    {
      await using tidelog = spawnFailing(dir, await lookAtCommits(), 'EDQUOT', [20, 32])
      await tidelog.ready()
      await using client = await KafkaClient.connect(tidelog.port)
      await client.createTopic('tides')
      for (let i = 0; i < 60; i++) sent.push(await send(client, `value ${i}`))
      await tidelog.logs(/the disk is full \(its quota is used up\)/)
      await tidelog.logs(/the disk has free space again/)
      assert.deepEqual(tidelog.logged('fatal'), [])
      await tidelog.kill()
    }
    // The next one finds it full, too, and waits for room.
    await using tidelog = spawnTraced(dir, 'fdatasync', ['fdatasync:error=ENOSPC:when=1..4'])
    await tidelog.ready()
    await tidelog.logs(/the disk is full/)
    await using client = await KafkaClient.connect(tidelog.port)
    assert.deepEqual(await read(client), sent)
    sent.push(await send(client, 'after'))
    assert.deepEqual(await read(client), sent)
    assert.equal((await tidelog.stop()).code, 0)
  })
})
