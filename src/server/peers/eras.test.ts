/** Stateless nodes connect only within one era: a restart from the store begins a new Raft log, which an older node must not vote on. */
import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { nodeClock } from '../../platform/clock.ts'
import { findCluster } from './founding.ts'
import { clusterId, diskOf, PeerCluster, type TestNode } from './testing/peers.ts'

describe('nodes that run with --stateless', { timeout: 60_000 }, () => {
  let cluster: PeerCluster
  beforeEach(async () => {
    cluster = await PeerCluster.of(1, 2, 3)
  })
  afterEach(() => cluster.close())

  /** `era`: null for an ordinary node. All have the same cluster id. */
  async function start(nodeId: number, era: number | null): Promise<TestNode> {
    const node = await cluster.listen(nodeId)
    if (era !== null) node.peers.describe({ era, phase: 'led', isOverdue: false })
    node.open({ clusterId, diskId: diskOf(nodeId), incarnation: 1 })
    return node
  }

  function addressOf(node: TestNode, from: TestNode) {
    const address = from.peers.addresses.find(({ nodeId }) => nodeId === node.peers.facts.nodeId)
    assert.ok(address !== undefined)
    return address
  }

  /** Why each kind of connection is refused, dialled from either side. */
  async function refusalsBetween(one: TestNode, other: TestNode): Promise<Set<string>> {
    const refusals = new Set<string>()
    for (const [from, to] of [
      [one, other],
      [other, one],
    ] as const) {
      to.peers.onJoin = ({ stream }) => stream.destroy()
      from.peers.onJoin = to.peers.onJoin
      for (const channel of ['control', 'data', 'calls', 'join'] as const) {
        const greeting = await from.peers.greetAt(addressOf(to, from), channel)
        if (greeting.is === 'agreed') greeting.stream.destroy()
        refusals.add(greeting.is === 'refused' ? greeting.why : `${channel}: ${greeting.is}`)
      }
    }
    return refusals
  }

  it('do not connect if one is from before a restore from the object store and the other from after it', async () => {
    const old = await start(1, 1)
    const second = await start(2, 2)
    const third = await start(3, 2)
    await Promise.all([second.heard('up 3'), third.heard('up 2')])
    assert.deepEqual(await refusalsBetween(old, second), new Set(['not ready']))
    assert.equal((await old.peers.ask(addressOf(second, old)))?.stateless?.era, 2)
    assert.equal((await second.peers.ask(addressOf(old, second)))?.stateless?.era, 1)
    assert.deepEqual([old.events, second.events, third.events], [[], ['up 3'], ['up 2']])

    await old.peers.close()
    const emptied = await start(1, 2)
    await Promise.all([emptied.heard('up 2'), emptied.heard('up 3')])
  })

  it('do not connect with a node that runs without --stateless', async () => {
    const stateless = await start(1, 1)
    const ordinary = await start(2, null)
    assert.deepEqual(await refusalsBetween(stateless, ordinary), new Set(['other mode']))
    assert.deepEqual([stateless.events, ordinary.events], [[], []])
  })

  it('cannot be joined by a new node that runs without --stateless', async () => {
    await start(1, 1)
    const { peers } = await cluster.listen(3)
    const finding = findCluster(peers, { clock: nodeClock, onWait: () => {} })
    await assert.rejects(finding, { code: 'CONFIG', message: /node 1 .* start this node with --stateless/ })
  })

  it('do not form a new cluster with a node that runs without --stateless', async () => {
    for (const id of [2, 3]) (await cluster.listen(id)).peers.describe({ era: 0, phase: 'empty', isOverdue: false })
    const { peers } = await cluster.listen(1)
    const stop = new AbortController()
    const onWait = (until: string) => void (/node 2 runs with --stateless/.test(until) && stop.abort())
    assert.equal(await findCluster(peers, { clock: nodeClock, onWait, signal: stop.signal }), null)
  })
})
