/** A deploy starts a whole fleet of programs at once, and each has a connection of its own to the HTTP port. The broker has 256 MiB. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { ask, open } from '../support/http.ts'
import { MemoryGroup } from '../support/memory-group.ts'
import { avroOf, registryAt } from '../support/registry.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: localhost\r\nAccept-Encoding: gzip\r\n\r\n`
const post = (path: string, body: object, json = JSON.stringify(body)) =>
  `POST ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: ${json.length}\r\n\r\n${json}`

/** Every response here is short, and arrives in one piece. */
function statusOf(socket: Socket, request: string): Promise<string> {
  if (socket.destroyed) return Promise.resolve('closed')
  return new Promise(resolve => {
    const onClose = () => resolve('closed')
    socket.once('close', onClose).once('data', bytes => {
      socket.off('close', onClose)
      resolve(String(bytes).slice(9, 12))
    })
    socket.write(request)
  })
}

describe('a deploy', () => {
  let dir: TempDir
  let tidelog: Tidelog
  const group = MemoryGroup.make(256 << 20)
  const ids: number[] = []
  const proto = { schemaType: 'PROTOBUF', schema: 'syntax = "proto3";\nmessage Order { uint64 id = 1; }\n' }
  before(async () => {
    dir = await tempDir()
    tidelog = await Tidelog.start({ dataDir: dir.path, httpPort: 0, ...(group && { under: group.under }) })
    const registry = registryAt(`http://127.0.0.1:${tidelog.httpPort}`)
    for (const name of ['a', 'b', 'c', 'd']) ids.push(await registry.add(`${name}-value`, avroOf(name)))
    ids.push(await registry.add('orders-value', proto))
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await group?.[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  /** All programs connect before the first sends a request. Returns how often each status was seen. */
  async function deploy(programs: number, requests: readonly string[]) {
    const sockets = await Promise.all(Array.from({ length: programs }, () => open(tidelog.httpPort)))
    const counts: Record<string, number> = {}
    const start = async (socket: Socket) => {
      for (const request of requests) {
        const status = await statusOf(socket, request)
        counts[status] = (counts[status] ?? 0) + 1
      }
    }
    await Promise.all(sockets.map(start))
    await Promise.all(sockets.map(socket => socket.destroyed || once(socket.end(), 'close')))
    return counts
  }

  it('of 2,000 consumers looks up five schemas each without a failure, and the console keeps its connection', async () => {
    const page = await open(tidelog.httpPort)
    assert.equal(await statusOf(page, get('/api/v1/topics')), '200')
    const lookups = ids.toReversed().map(id => get(`/schemas/ids/${id}?format=serialized`))
    assert.deepEqual(await deploy(2_000, lookups), { 200: 10_000 })
    assert.equal(await statusOf(page, get('/api/v1/topics')), '200')
    page.destroy()
  })

  it('of 2,000 producers registers a known schema without a failure', async () => {
    const saved = { schema: avroOf('a').schema.replaceAll(',', ', ') }
    assert.deepEqual(await deploy(2_000, [post('/subjects/a-value/versions', saved)]), { 200: 2_000 })
  })

  it('of 1,000 readers of tables asks the catalog without a failure', async () => {
    const requests = [get('/iceberg/v1/config'), get('/iceberg/v1/namespaces/topics/tables/none')]
    assert.deepEqual(await deploy(1_000, requests), { 200: 1_000, 404: 1_000 })
  })

  it('of 1,000 programs adds jobs without a failure', async () => {
    const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"name":"jobs"}' }
    assert.equal((await ask(tidelog.httpPort, '/api/v1/topics', options)).status, 201)
    const add = post('/api/v1/topics/jobs/records', { records: [{ value: 'job' }] })
    assert.deepEqual(await deploy(1_000, [add]), { 200: 1_000 })
  })

  it('that floods the registry from more connections than it allows leaves the console and health checks theirs', async t => {
    const page = await open(tidelog.httpPort)
    assert.equal(await statusOf(page, get('/api/v1/topics')), '200')
    const sockets: Socket[] = []
    let responses = 0
    for (let i = 0; i < 3_000; i++) {
      const socket = await open(tidelog.httpPort)
      const request = get(i % 10 === 0 ? '/subjects' : `/schemas/ids/1?unused=${'x'.repeat(2_000)}`)
      socket.write(request)
      socket.on('data', () => {
        responses++
        socket.write(request)
      })
      sockets.push(socket)
    }
    await tidelog.logs(/the limit of \d+ connections is reached/)
    await eventually(60_000, 'a lasting flood', () => responses > 5_000)
    assert.equal(await statusOf(page, get('/api/v1/topics')), '200')
    assert.equal((await ask(tidelog.httpPort, '/readyz')).status, 200)
    if (group === null) t.diagnostic('memory is not checked: this user may not make a memory cgroup')
    else assert.equal(group.kills, 0)
    for (const socket of [page, ...sockets]) socket.destroy()
  })
})
