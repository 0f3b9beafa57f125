/** Three processes, of which any takes any request: text, HTTP and the command line, also while a node dies and comes back. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { TextClient } from '../support/text-client.ts'
import { eventually } from '../support/waiting.ts'

const ids = [1, 2, 3]

describe('each node of a three-node cluster', () => {
  let cluster: LocalCluster
  before(async () => {
    cluster = await LocalCluster.start([], 0)
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('listens below the ephemeral port range, so that its ports stay free while the node is down', () => {
    for (const id of ids) for (const port of Object.values(portsOf(id))) assert.ok(port > 0 && port < 32_768, `${port}`)
  })

  const portsOf = (id: number) => {
    const { kafka, text, http } = cluster.node(id)
    return { kafka, text, http }
  }
  const say = async (id: number, command: string) => {
    await using client = await TextClient.connect(cluster.node(id).text, 'localhost')
    return await client.say(command)
  }
  const get = async (id: number, path: string) => {
    const answer = await fetch(`http://localhost:${cluster.node(id).http}/api/v1/${path}`)
    return (await answer.json()) as { readonly groups?: unknown; readonly lag?: number }
  }

  it('serves the text protocol, and at once returns records that were written through other nodes', async () => {
    assert.equal(await say(2, 'REGISTER tides'), 'OK')
    for (const id of ids) assert.equal(await say(id, `PUT tides from ${id}`), 'OK')
    for (const id of [3, 2, 1]) assert.equal(await say(id, 'GET tides'), `OK from ${4 - id}`)
    for (const id of ids) {
      assert.equal(await say(id, 'GET tides'), 'EMPTY')
      assert.equal(JSON.parse(await say(id, 'STATE tides')).partitions[0].high_watermark, 3)
      // On a slow machine some node is still reading its part of the groups' log, and says so.
      const groups = await eventually(30_000, 'the groups', async () => (await get(id, 'groups')).groups)
      assert.deepEqual(groups, [{ id: 'text', type: 'classic', state: 'Empty', protocolType: '' }])
      assert.equal((await get(id, 'groups/text')).lag, 0)
    }
  })

  it('works as the only bootstrap address of `consume --follow`, even when the leader is killed', async () => {
    const leader = Number(JSON.parse(await say(1, 'STATE tides')).leader_node)
    const other = (leader % 3) + 1
    const cli = new Cli(`localhost:${cluster.node(other).kafka}`)
    const readers = [[], ['-g', 'harbour']].map(more => cli.start(['consume', 'tides', '--follow', ...more]))
    for (const reader of readers) await eventually(30_000, 'the first records', () => reader.stdout.includes('from 3'))
    cluster.kill(leader)
    // What is sent while nobody leads may be refused and written all the same, and would be there twice when it is sent again.
    await eventually(30_000, 'another leader, or the same again', async () => {
      const state = await say(other, 'STATE tides')
      const now = state.startsWith('{') ? Number(JSON.parse(state).leader_node) : -1
      return (now > 0 && now !== leader) || cluster.recoveries === 1
    })
    const put = (i: number) => eventually(30_000, 'a leader', async () => (await say(other, `PUT tides ${i}`)) === 'OK')
    for (let i = 0; i < 20; i++) await put(i)
    const expected = [...ids.map(id => `from ${id}`), ...Array.from({ length: 20 }, (_, i) => `${i}`)]
    for (const reader of readers) {
      await eventually(30_000, `the last record (${reader.stderr})`, () => reader.stdout.endsWith('\n19\n'))
      reader.child.kill('SIGINT')
      const { code, stdout, stderr } = await reader.ended()
      assert.deepEqual({ code, stderr, lines: stdout.trim().split('\n') }, { code: 0, stderr: '', lines: expected })
    }
    await eventually(30_000, 'the dead node', () => cluster.recoveries === 1)
    const rest = []
    for (let i = 0; i < 20; i++) rest.push(await say(ids[i % 3] as number, 'GET tides'))
    assert.deepEqual(
      rest,
      Array.from({ length: 20 }, (_, i) => `OK ${i}`),
    )
  })
})
