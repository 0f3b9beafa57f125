/** Schedules over HTTP and on the command line, with a real broker process that is killed. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { startBroker } from '../../src/index.ts'
import type { ScheduleDescription } from '../../src/services/queues/schedules/api.ts'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'
import { eventually } from '../support/waiting.ts'

interface Responded {
  readonly code?: string
  readonly nextMs?: number
  readonly removed?: boolean
  readonly schedules?: readonly ScheduleDescription[]
  readonly records?: readonly { readonly headers: readonly string[][] }[]
}

it('a schedule keeps adding jobs after a broker kill, and an operator can list and remove it', async () => {
  await using folder = await tempDir()
  const start = () => Tidelog.start({ dataDir: folder.path, httpPort: 0, set: { 'offsets.topic.num.partitions': '1' } })
  await using first = await start()
  let broker = first
  const post = async (path: string, body: object) => {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    const response = await fetch(`http://localhost:${broker.httpPort}/api/v1/${path}`, request)
    return { status: response.status, ...((await response.json()) as Responded) }
  }
  const list = async () => (await post('topics/mail/schedules', {})).schedules ?? []
  const ticksAfter = (ms: number) =>
    eventually(30_000, 'a tick', async () => ((await list())[0]?.last?.tickMs ?? 0) > ms, 100)
  const job = { key: 'ada', value: { base64: '/w==' }, headers: { kind: 'digest' } }
  await post('groups/senders/setup', { topic: 'mail', partitions: 1 })

  const refused = await Promise.all([
    post('topics/mail/schedule', { name: 'x', cron: '0 0 31 4 *', job }),
    post('topics/mail/schedule', { name: 'x', cron: '0 9 * * *', timeZone: 'Berlin', job }),
    post('topics/mail/schedule', { name: 'x', everyMs: 1000, job: { ...job, delayMs: 5 } }),
    post('topics/mail/schedule', { name: 'x', everyMs: 1000, job: { value: 'x'.repeat(70_000) } }),
    post('topics/male/schedule', { name: 'x', everyMs: 1000, job }),
  ])
  assert.deepEqual(
    refused.map(({ code }) => code),
    ['BAD_REQUEST', 'BAD_REQUEST', 'BAD_REQUEST', 'RECORD_TOO_LARGE', 'UNKNOWN_TOPIC'],
  )
  assert.deepEqual(await list(), [])

  const digest = { name: 'digest', cron: '* * * * * *', timeZone: 'Europe/Berlin', job }
  const { nextMs = 0 } = await post('topics/mail/schedule', digest)
  assert.equal((await post('topics/mail/schedule', { name: 'weekly', everyMs: 7 * 86_400_000, job })).status, 200)
  await ticksAfter(nextMs)
  await first.kill()
  await using second = await start()
  broker = second
  await ticksAfter(Date.now())

  const cli = new Cli(second.address)
  const [table, preview, typo] = await Promise.all([
    cli.text(['queue', 'schedules']),
    cli.run(['queue', 'unschedule', 'mail', 'weekly']),
    cli.run(['queue', 'unschedule', 'mail', 'weakly', '--yes']),
  ])
  assert.match(table, /^mail +digest +\* \* \* \* \* \* \(Europe\/Berlin\) +\S+Z +\S+Z$/m)
  assert.deepEqual([preview.code, /nothing was removed/.test(preview.stderr)], [0, true])
  assert.deepEqual([typo.code, /there is no schedule weakly/.test(typo.stderr)], [5, true])
  await cli.text(['queue', 'unschedule', 'mail', 'digest', '--yes'])
  assert.deepEqual(await cli.json(['queue', 'schedules', 'mail', '--json']), await list())
  assert.equal((await post('topics/mail/unschedule', { name: 'weekly' })).removed, true)
  assert.deepEqual(await list(), [])

  const { records = [] } = await post('groups/senders/take', { topic: 'mail', max: 1000, waitMs: 30_000 })
  const headers = [
    ['kind', 'digest'],
    ['tidelog-schedule', 'digest'],
    ['tidelog-tick', String(nextMs)],
  ]
  assert.partialDeepStrictEqual(records[0], { key: 'ada', value: job.value, headers })
  const ticks = records.map(record => record.headers.slice(1).join())
  assert.ok(ticks.length >= 3)
  assert.deepEqual([...new Set(ticks)], ticks)
})

it('a schedule pauses when the user with a password who set it last is deleted, until it is set again', async () => {
  await using folder = await tempDir()
  const issuer = new TokenIssuer('key')
  const keys = pathToFileURL(join(folder.path, 'keys.json'))
  await writeFile(keys, issuer.keySet)
  await using broker = await startBroker({
    http: true,
    users: { admin: 'secret', ada: 'secret' },
    configs: { 'sasl.oauthbearer.jwks.endpoint.url': keys.href, 'allow.everyone.if.no.acl.found': true },
  })
  await broker.createTopic('mail')
  const [admin, ada] = ['admin', 'ada'].map(user => `Basic ${btoa(`${user}:secret`)}`) as [string, string]
  const send = async (authorization: string, path: string, body?: object) => {
    const headers = { authorization, 'content-type': 'application/json' }
    const request = { headers, ...(body && { method: 'POST', body: JSON.stringify(body) }) }
    const response = await fetch(`http://${broker.http!.replace('http://', '')}/api/v1/${path}`, request)
    assert.equal(response.status, 200)
    return (await response.json()) as Responded
  }
  const hourMs = 3_600_000
  const set = (authorization: string, name: string) =>
    send(authorization, 'topics/mail/schedule', { name, everyMs: hourMs, job: { value: name } })
  const list = async () => (await send(admin, 'topics/mail/schedules', {})).schedules!
  const tickingInAnHour = async () => {
    const nowMs = broker.clock.now()
    await broker.clock.advance(hourMs)
    return (await list()).flatMap(({ name, last }) => ((last?.tickMs ?? 0) > nowMs ? name : []))
  }
  for (const name of ['own', 'taken over']) await set(ada, name)
  await set(admin, 'taken over')
  await set(`Bearer ${issuer.token({ sub: 'ada', exp: 9e9 })}`, 'with a token')
  assert.deepEqual(await tickingInAnHour(), ['own', 'taken over', 'with a token'])

  await broker.removeUser('ada')
  assert.deepEqual(await tickingInAnHour(), ['taken over', 'with a token'])
  const [own] = await list()
  assert.equal(own!.nextMs, null)
  assert.match(own!.problem!, /paused.*set it again/i)
  assert.match(JSON.stringify(await send(admin, 'health')), /SCHEDULES_STUCK.*1 schedule is paused/)

  await broker.addUser('ada', 'secret')
  await broker.reset(await broker.snapshot())
  assert.deepEqual(await tickingInAnHour(), ['taken over', 'with a token'], 'a namesake does not revive it')
  await set(ada, 'own')
  assert.deepEqual(await tickingInAnHour(), ['own', 'taken over', 'with a token'])
})
