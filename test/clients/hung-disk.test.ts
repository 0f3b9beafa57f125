/** A disk that neither completes nor fails its writes: a real file system, frozen as for a snapshot. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { withoutRing } from '../support/both-ways.ts'
import { imageHealthcheck } from '../support/dockerfile.ts'
import { FailingDrive, withoutFailingDrive } from '../support/failing-drive.ts'
import { ask, json } from '../support/http.ts'
import { ConnectionClosed, KafkaClient } from '../support/kafka-client.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { healthy, waitMs } from '../support/three-founders.ts'
import { runTidelog, Tidelog } from '../support/tidelog.ts'
import { eventually, slowestMsMax } from '../support/waiting.ts'

const set = { 'tidelog.journal.bytes': 16 << 20 }
/** Large enough to be flushed to its segment file soon. */
const batch = () => buildBatch([{ value: Buffer.alloc(100_000) }], { baseTimestamp: Date.now() })
const healthAt = (port: number) => json<{ status: string; problems: unknown }>(port, '/api/v1/cluster')

describe('a hung disk', { skip: withoutFailingDrive, concurrency: true }, () => {
  const layouts = [
    { name: 'the only disk, with all threads blocked', disk: 'data', isApart: false },
    { name: 'the journal disk', disk: 'journal', isApart: true },
    { name: 'the data disk beside a journal disk', disk: 'data', isApart: true },
  ]
  for (const { name, disk, isApart } of layouts) {
    it(`is reported by a standalone broker, which stays ready and resumes when the disk responds: ${name}`, async () => {
      using drive = new FailingDrive()
      await using other = await tempDir()
      const [data, journal] = disk === 'data' ? [drive, other] : [other, drive]
      await using tidelog = await Tidelog.start({
        dataDir: `${data.path}/data`,
        flags: isApart ? ['--journal-dir', `${journal.path}/journal`] : [],
        httpPort: 0,
        set: { ...set, 'tidelog.io.uring': isApart && !withoutRing ? 'on' : 'off' },
        env: isApart ? {} : { UV_THREADPOOL_SIZE: '1' },
      })
      const { httpPort } = tidelog
      await using client = await KafkaClient.connect(tidelog.port)
      await client.createTopic('tides')
      await using frozen = await drive.freeze()
      const produced = client.produce('tides', 0, batch(), { timeoutMs: waitMs })
      const named = RegExp(`the ${disk} disk.* hangs`)
      await tidelog.logs(named, slowestMsMax)
      const metrics = await ask(httpPort, '/metrics', { headers: { 'accept-encoding': 'gzip' } })
      assert.deepEqual(metrics.text.match(/^tidelog_disk_hung.* 1$/gm), [`tidelog_disk_hung{disk="${disk}"} 1`])
      assert.match(JSON.stringify(await json(httpPort, '/readyz')), named)
      assert.equal((await healthAt(httpPort)).status, 'failing')

      await frozen.thaw()
      assert.equal((await produced).error, 'NONE')
      await tidelog.logs(/disk responds again/)
      assert.deepEqual(await json(httpPort, '/readyz'), { status: 'ready' })
      await healthy(tidelog)
    })
  }

  it('takes only its own node out of service, until the disk responds again', { skip: withoutKcat }, async () => {
    using drive = new FailingDrive()
    await using dir = await tempDir()
    await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, set })
    const well = cluster.node(1)
    const sick = cluster.node(2)
    sick.options = { ...sick.options, dataDir: `${drive.path}/data` }
    await cluster.startAll()
    await using client = await KafkaClient.connect(sick.port)
    await client.createTopic('tides', 1, {}, [2, 1, 3])
    await healthy(well)
    await using frozen = await drive.freeze()
    await client.produce('tides', 0, batch(), { timeoutMs: 1000 })
    await sick.process.logs(/the data disk hangs/, slowestMsMax)
    assert.match((await ask(sick.httpPort, '/readyz')).text, /"not ready","reasons":\[\{"code":"DISK_HUNG"/)
    await json(sick.httpPort, '/livez')
    const check = await runTidelog(imageHealthcheck.replace('8080', String(sick.httpPort)).split(' ').slice(1))
    assert.equal(check.code, 0, check.stderr)
    assert.equal((await runTidelog(['health', '-b', `127.0.0.1:${sick.port}`])).code, 6)

    const isNamed = async () =>
      /the data disk of node 2 hangs.*node 2 is down/.test(JSON.stringify((await healthAt(well.httpPort)).problems))
    await eventually(waitMs, 'that another node names the disk', isNamed, 500)
    await assert.rejects(client.call(apis.metadata, 9, { topics: null }), ConnectionClosed)
    const sent = await kcat(cluster.address, ['-P', '-t', 'tides'], { input: 'meanwhile\n' })
    assert.equal(sent.code, 0, sent.stderr)

    await frozen.thaw()
    await healthy(sick)
    await json(sick.httpPort, '/readyz')
    assert.match((await kcat(`127.0.0.1:${sick.port}`, ['-C', '-e', '-t', 'tides'])).stdout, /meanwhile/)
  })
})
