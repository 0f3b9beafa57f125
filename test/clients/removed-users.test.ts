/** Who is removed is gone: his connections end with his name, at every door and on every node. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { WebSocket } from 'ws'
import { saltPassword } from '../../src/security/scram.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { LocalCluster } from '../support/cluster.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
import { TextClient } from '../support/text-client.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually, soonMs, within } from '../support/waiting.ts'

const password = 'open sesame'
/** One after the other: whoever was looked for by the clock would go a second after the one before. */
// The last name does not fit into the close reason of a WebSocket.
const users = ['ann', 'ben', 'cleo', 'dan', 'eve'.repeat(50)]
/**
 * For one of them at least, once the answer says that the user is gone: what it takes to remove him is up to the disk, and what it takes to
 * hear of it up to the machine. The first does not count, as he may go just before the clock looks.
 */
const atOnceMs = 500

interface Ports {
  readonly kafka: number
  readonly text: number
  readonly http: number
}

/** Other nodes hear of a user a moment after the one that was asked to make him. */
async function logIn(port: number, user: string): Promise<KafkaClient> {
  const authBytes = Buffer.from(`\0${user}\0${password}`)
  return eventually(30_000, `${user}'s login`, async () => {
    const client = await KafkaClient.connect(port)
    try {
      await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
      if ((await client.call(apis.saslAuthenticate, 2, { authBytes })).errorCode === 0) return client
    } catch {
      // A node that knows of no user at all ends the connection.
    }
    await client[Symbol.asyncDispose]()
    return null
  })
}

async function change(admin: KafkaClient, what: 'add' | 'remove', name: string): Promise<void> {
  const salt = Buffer.from(`the salt of ${name}`)
  const saltedPassword = await saltPassword('SCRAM-SHA-256', password, { salt, iterations: 4096 })
  const { results } = await admin.call(apis.alterUserScramCredentials, 0, {
    deletions: what === 'remove' ? [{ name, mechanism: 1 }] : [],
    upsertions: what === 'add' ? [{ name, mechanism: 1, iterations: 4096, salt, saltedPassword }] : [],
  })
  assert.equal(results[0]?.errorCode, 0)
}

/** Comes in by every door of a node, and gives the ends of those connections. */
async function enter({ kafka, text, http }: Ports, user: string) {
  const client = await logIn(kafka, user)
  const line = await TextClient.connect(text)
  assert.equal(await line.say(`AUTH ${user} ${password}`), 'OK')
  const lineEnds = new Promise(resolve => line.socket.on('close', resolve))
  const authorization = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
  const sockets = [{ authorization }, {}].map(headers => new WebSocket(`ws://127.0.0.1:${http}/text`, { headers }))
  const [, late] = sockets as [WebSocket, WebSocket]
  await Promise.all(sockets.map(socket => new Promise((yes, no) => socket.on('open', yes).on('error', no))))
  const isIn = new Promise(resolve => late.on('message', reply => resolve(String(reply))))
  late.send(`AUTH ${user} ${password}`)
  assert.equal(await isIn, 'OK')
  const codes = sockets.map(socket => new Promise<number>(resolve => socket.on('close', resolve)))
  return {
    ends: [client.closed, lineEnds],
    codes,
    leave() {
      for (const socket of sockets) socket.terminate()
      void client[Symbol.asyncDispose]()
      line.socket.destroy()
    },
  }
}

async function assertEndsAtOnce(admin: KafkaClient, nodes: readonly Ports[]): Promise<void> {
  const times: number[] = []
  for (const user of users) {
    await change(admin, 'add', user)
    const visits = await Promise.all(nodes.map(node => enter(node, user)))
    try {
      const ends = visits.flatMap(visit => visit.ends)
      const codes = visits.flatMap(visit => visit.codes)
      await change(admin, 'remove', user)
      const beganMs = performance.now()
      await within(soonMs, `the end of ${user}'s connections`, Promise.all([...ends, ...codes]))
      times.push(performance.now() - beganMs)
      assert.deepEqual(new Set(await Promise.all(codes)), new Set([1008]))
    } finally {
      for (const visit of visits) visit.leave()
    }
  }
  assert.ok(Math.min(...times.slice(1)) < atOnceMs, `it took ${times.map(ms => ms.toFixed(0)).join(', ')} ms`)
}

describe('a removed user', () => {
  it('is disconnected at once from every listener', async () => {
    await using dir = await tempDir()
    const env = { TIDELOG_FIRST_USER: `admin:${password}` }
    await using tidelog = await Tidelog.start({ dataDir: dir.path, env, textPort: 0, httpPort: 0 })
    await using admin = await logIn(tidelog.port, 'admin')
    await assertEndsAtOnce(admin, [{ kafka: tidelog.port, text: tidelog.textPort, http: tidelog.httpPort }])
  })

  it('is disconnected at once from every node', async () => {
    await using cluster = await LocalCluster.start()
    {
      await using anybody = await KafkaClient.connect(cluster.node(1).kafka)
      await change(anybody, 'add', 'admin')
    }
    await using admin = await logIn(cluster.node(1).kafka, 'admin')
    await assertEndsAtOnce(
      admin,
      [1, 2, 3].map(id => cluster.node(id)),
    )
  })
})
