/** The queue's client and the command line of today and of the previous release work with the other's broker. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { previousRelease } from '../released/releases.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000

describe('the queue client and the command line', { skip: isHistoryMissing(previousRelease) }, () => {
  for (const older of ['broker', 'client'])
    it(`add, work on, cancel and retry jobs if the ${older} is of the previous release`, async () => {
      await using source = await tempDir()
      await using dir = await tempDir()
      const programs = [programOf(previousRelease, source.path), join(root, 'src', 'cli', 'main.ts')]
      const [ofBroker, ofClient] = (older === 'broker' ? programs : programs.toReversed()) as [string, string]
      await using broker = await Tidelog.start({
        dataDir: dir.path,
        httpPort: 0,
        program: ofBroker,
        under: [process.execPath],
      })
      const run = async (line: string) =>
        (await promisify(execFile)(process.execPath, [ofClient, ...line.split(' '), '-b', broker.address])).stdout
      const client = pathToFileURL(join(dirname(ofClient), '..', 'queue.ts'))
      const { connect } = (await import(client.href)) as typeof import('../../src/queue.ts')
      await using connection = connect(`127.0.0.1:${broker.httpPort}`)
      const settings = { partitions: 1, deadLetters: 'dlq.mail', keepResultsMs: 600_000 }
      const mail = await connection.queue<string>('mail', settings)

      await mail.add({ id: 'rejected', value: 'rejected' })
      const [taken] = await mail.take({ waitMs })
      await taken?.reject()
      await eventually(waitMs, 'the dead letter', async () => (await mail.info()).deadLettersWaiting === 0)
      await mail.add({ value: 'cancelled' }, { delayMs: 600_000 })
      assert.match(await run('queue cancel mail mail/0/1 --yes'), /^cancelled/)
      assert.match(await run('queue retry mail --job mail/0/0'), /^retried 1 record/)
      assert.equal((await mail.add({ id: 'new', value: 'new' })).isStored, true)
      assert.equal((await mail.add({ id: 'new', value: 'again' })).isStored, false)

      await using _worker = mail.work(({ value }) => value.toUpperCase())
      assert.equal(await mail.result('new'), 'NEW')
      await eventually(waitMs, 'both jobs', async () => (await mail.info()).completed === 2)
      assert.match(await run('queue ls'), /^mail /m)
      assert.match(await run('cluster health --wait 1m'), /^healthy/)
      assert.match(await run('topic segments mail'), /^partition 0/m)
    })
})
