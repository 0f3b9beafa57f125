/** Three real nodes register schemas while their controller is killed, and are then restored from older backups, twice. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cli } from '../support/cli.ts'
import { json } from '../support/http.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { avroOf, registryAt } from '../support/registry.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

const kills = Number(process.env['KILLS_CYCLES'] ?? 6)
const at = ({ httpPort }: Machine) => registryAt(`http://127.0.0.1:${httpPort}`)

it(`no schema id is issued for two schemas, through ${kills} kills and two restores`, async t => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false })
  const issued: (readonly [id: number, schema: string])[] = []
  const large = JSON.stringify({ type: 'long', doc: 'x'.repeat(500 * 1024) })
  for (const node of cluster.nodes) issued.push([await at(node).add(`large-${node.nodeId}`, { schema: large }), large])
  let isOver = false
  let serial = 0
  const clients = cluster.nodes.map(async node => {
    for (; !isOver; await sleep(100)) {
      const body = avroOf(`f${serial++}?`)
      const sent = await at(node)
        .send(`POST /subjects/s${serial >> 4}/versions`, body)
        .catch(() => null)
      if (sent?.status === 200) issued.push([sent.json.id, body.schema])
    }
  })
  await using _ = {
    async [Symbol.asyncDispose]() {
      isOver = true
      await Promise.all(clients)
    },
  }
  const progress = (count = issued.length + 5) => eventually(60_000, 'registrations', () => issued.length >= count)
  const assertKept = async (expected: typeof issued) => {
    for (const node of cluster.nodes) {
      const all: { id: number; schema: string }[] = await at(node).ok('GET /schemas')
      const known = new Map(all.map(({ id, schema }) => [id, schema]))
      for (const [id, schema] of expected) assert.ok(known.get(id) === schema, `node ${node.nodeId} lacks schema ${id}`)
    }
  }
  await progress()
  const backedUp = [...issued]
  await assertKept(backedUp)
  const cliOf = ({ port }: Machine) => new Cli(`127.0.0.1:${port}`)
  const backupOf = ({ nodeId }: Machine) => join(dir.path, `backup-${nodeId}`)
  for (const node of cluster.nodes) await cliOf(node).text(['backup', backupOf(node), '--one-node'])

  for (let left = kills; left > 0; left--) {
    const { controller } = await json<{ controller: number | null }>(cluster.node(1).httpPort, '/api/v1/cluster')
    const victim = cluster.node(controller ?? 1)
    await victim.kill()
    await progress()
    await victim.start()
  }
  await assertKept([...issued])

  for (let left = 2; left > 0; left--) {
    for (const node of cluster.nodes) await node.kill()
    for (const node of cluster.nodes) {
      await rm(node.options.dataDir, { recursive: true })
      await cliOf(node).text(['restore', backupOf(node), '--data-dir', node.options.dataDir, '--all-nodes'])
    }
    await cluster.startAll()
    await progress()
    await assertKept(backedUp)
  }
  const meanings = new Map(issued)
  assert.deepEqual(
    issued.filter(([id, schema]) => meanings.get(id) !== schema),
    [],
  )
  t.diagnostic(`${meanings.size} ids`)
})
