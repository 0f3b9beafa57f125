/** Real processes that are far apart, come back at another address, or have a wrong clock. */

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { connect } from 'node:tls'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { freeze } from '../support/freeze.ts'
import { ask, json } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000

/** At whichever node leads. Resolves with the high watermark behind the record. */
async function write(cluster: Machines, topic: string): Promise<number> {
  let end = -1
  const isWritten = async () => {
    await using client = await KafkaClient.connect((await cluster.leaderOf(topic, 0)).port)
    const { error, baseOffset } = await client.produce(
      topic,
      0,
      buildBatch([{ value: 'high water' }], { baseTimestamp: Date.now() }),
    )
    end = baseOffset + 1
    return error === 'NONE' && (await client.listOffset(topic, 0, -1)) >= end
  }
  await eventually(waitMs, 'an acknowledgement', () => isWritten().catch(() => false), 200)
  return end
}

async function createTopic(cluster: Machines, name: string): Promise<void> {
  await using client = await KafkaClient.connect(cluster.node(2).port)
  await client.createTopic(name)
}

it('a TLS cluster with 300 ms round trips survives a kill of its controller, which then rejoins', async () => {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const flags = tlsFlags(await authority.files('nodes', { hosts: ['127.0.0.1'] }), authority)
  await using cluster = await Machines.layOut({ dir: dir.path, flags })
  for (const node of cluster.nodes)
    node.options = { ...node.options, env: { TIDELOG_LISTENERS: `PLAINTEXT://:${node.port}` } }
  cluster.setRoundTrip(300)
  await cluster.startAll()
  await createTopic(cluster, 'tides')
  const first = cluster.node(1)
  const second = cluster.node(2)
  for (let end = 1; end <= 3; end++) assert.equal(await write(cluster, 'tides'), end)
  assert.match(second.said, /node 1 is the controller/)
  assert.doesNotMatch(second.said, /is down/)

  await first.kill()
  await second.process.logs(/node [23] is the controller.*node 1 is down/s, waitMs)
  assert.ok((await write(cluster, 'tides')) > 3)
  await first.start()
  await second.process.logs(/node 1 is back/, waitMs)
  assert.match(first.process.stderr, /"topics":1,"msg":"registered with the cluster"/)
  assert.doesNotMatch(first.process.stderr, /"topics":0/)
  for (const { said } of cluster.nodes) assert.doesNotMatch(said, /is not a tidelog node/)
})

it('nodes that are short of CPU reconnect to each other while clients keep opening TLS connections', async () => {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const flags = tlsFlags(await authority.files('nodes', { hosts: ['127.0.0.1'] }), authority)
  const env = { NODE_OPTIONS: `--require=${join(root, 'test', 'support', 'slow-handshakes.cjs')}`, HANDSHAKE_MS: '300' }
  await using cluster = await Machines.start({ dir: dir.path, nodes: 2, canBeCut: false, flags, env })
  const ca = await readFile(authority.caFile)
  let isOver = false
  let handshakes = 0
  const dial = (port: number) => {
    const socket = connect({ port, host: '127.0.0.1', ca }, () => {
      handshakes++
      socket.destroy()
    })
    socket.on('error', () => {}).on('close', () => isOver || dial(port))
  }
  try {
    for (const { port } of cluster.nodes) for (let i = 0; i < 20; i++) dial(port)
    await eventually(waitMs, 'clients that keep the nodes busy', () => handshakes >= 6)
    const first = cluster.node(1).process
    const second = cluster.node(2).process
    await freeze(first.pid)
    await second.logs(/lost the connection with another node/, waitMs)
    first.signal('SIGCONT')
    await second.logs(/lost the connection with another node.*connected with another node/s, waitMs)
    const before = handshakes
    await eventually(waitMs, 'clients that are let in again', () => handshakes >= before + 6)
  } finally {
    isOver = true
  }
})

it('a node that restarts at a new address rejoins without a restart of the other nodes', async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false })
  await createTopic(cluster, 'tides')
  await write(cluster, 'tides')
  const port = await steadyPort()
  const first = cluster.node(1)
  await first.restart({
    flags: (first.options.flags ?? []).map(flag => flag.replace(/^1@[^,]*/, `1@127.0.0.1:${port}`)),
  })
  await cluster.whole()
  assert.equal(await write(cluster, 'tides'), 2)
  for (const id of [2, 3])
    await cluster.node(id).process.logs(new RegExp(`"to":"127.0.0.1:${port}".*has a new address`))
})

it('a node reports that its clock is an hour ahead', async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false })
  const ahead = {
    NODE_OPTIONS: `--require=${join(root, 'test', 'support', 'shifted-clock.cjs')}`,
    CLOCK_AHEAD_MS: '3600000',
  }
  cluster.node(3).options = { ...cluster.node(3).options, env: ahead }
  await cluster.startAll()
  const { process, httpPort } = cluster.node(3)
  await process.logs(/the clock of node 3 is 60 min ahead of the majority/, waitMs)
  const { notes } = await json<{ notes: { code: string; message: string }[] }>(httpPort, '/api/v1/cluster')
  assert.match(notes.find(({ code }) => code === 'CLOCK_SKEW')?.message ?? '', /the clock of node 3 is 60 min ahead/)
  const { text } = await ask(httpPort, '/metrics')
  assert.match(text, /^tidelog_clock_skew_seconds (359\d|360\d)\b/m)
  assert.match(text, /^tidelog_clock_trusted 0$/m)
  await createTopic(cluster, 'tides')
  await write(cluster, 'tides')
  for (const { said } of cluster.nodes) assert.doesNotMatch(said, /lost the connection|a request .*failed/)
})
