/** `connect()` with a list of URLs, of which one is wrong or silent. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, before, it, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { startBroker } from '../../src/index.ts'
import { connect } from '../../src/queue.ts'
import { Link } from '../support/link.ts'
import { steadyPort } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const owned = new AsyncDisposableStack()
const ports = { broker: 0, site: 0, closed: 0 }
const urlOf = (port: number) => `http://127.0.0.1:${port}`

before(async () => {
  ports.broker = Number(owned.use(await startBroker({ http: true })).http?.split(':')[1])
  const site = createServer(({ url = '' }, response) => response.writeHead(Number(url.split('/')[1])).end('<html>'))
  await once(owned.use(site).listen(0, '127.0.0.1'), 'listening')
  ports.site = (site.address() as AddressInfo).port
  ports.closed = await steadyPort()
})
after(() => owned.disposeAsync())

function connectToFirst(t: TestContext, urls: readonly string[]) {
  const { mock } = t.mock.method(Math, 'random', () => 0)
  const connection = connect(urls)
  mock.restore()
  return connection
}

const wrongUrls = {
  scheme: () => `https://127.0.0.1:${ports.site}`,
  path: () => `${urlOf(ports.broker)}/jobs`,
  port: () => urlOf(ports.closed),
  page: () => `${urlOf(ports.site)}/200`,
  redirect: () => `${urlOf(ports.site)}/301`,
  login: () => `${urlOf(ports.site)}/401`,
}

for (const [name, wrong] of Object.entries(wrongUrls)) {
  it(`a worker with several broker URLs skips one with a wrong ${name}, and reports it only once`, async t => {
    await using link = await Link.to(ports.broker)
    await using connection = connectToFirst(t, [wrong(), urlOf(link.port)])
    const errors: string[] = []
    const ran: unknown[] = []
    const queue = await connection.queue(name, { onError: error => void errors.push(String(error)) })
    const worker = queue.work(job => job.accept().then(() => ran.push(job.value)))
    for (const value of [1, 2, 3]) {
      link.cut('broken')
      link.heal()
      await queue.add({ value })
      await Promise.race([worker.done, eventually(60_000, 'that the job runs', () => ran.includes(value))])
    }
    assert.deepEqual(
      errors.map(error => error.includes(wrong())),
      [true],
      errors.join(),
    )
  })
}

it("a queue client's call fails with REFUSED if all its broker URLs are wrong", async t => {
  await using connection = connectToFirst(t, [wrongUrls.scheme(), wrongUrls.path(), wrongUrls.login()])
  await assert.rejects(connection.queue('none'), { code: 'REFUSED', message: /status 401/ })
})

const lockMs = 4_000
for (const [what, runMs] of [
  ['acknowledgement', 0],
  ['renewal', lockMs * 1.1],
] as const) {
  it(`a worker sends a job's ${what} to another node before the lock expires if its node stops responding`, async t => {
    await using link = await Link.to(ports.broker)
    await using connection = connectToFirst(t, [urlOf(link.port), urlOf(ports.broker)])
    const queue = await connection.queue(what, { lockMs })
    await queue.add({ value: 1 })
    const errors: string[] = []
    const worker = queue.work(
      ({ signal }) => {
        link.cut('silent')
        void worker.stop()
        return sleep(runMs, null, { signal })
      },
      { onError: error => void errors.push(String(error)) },
    )
    await worker.done
    assert.partialDeepStrictEqual(await queue.info(), { ready: 0, locked: 0 })
    assert.deepEqual(
      errors.map(error => error.includes(`${link.port} did not respond`)),
      [true],
      errors.join(),
    )
  })
}
