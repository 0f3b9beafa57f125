/** Nodes that are far apart, slow, or at a new address. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import type { DiskId } from '../../base/ids.ts'
import { sleep } from '../../io/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { findCluster } from './founding.ts'
import { clusterId, diskOf, PeerCluster } from './testing/peers.ts'

describe('the nodes of a cluster', { timeout: 60_000 }, () => {
  let cluster: PeerCluster
  beforeEach(async () => {
    cluster = await PeerCluster.of(1, 2)
  })
  afterEach(() => cluster.close())

  it('form a new cluster even if a handshake takes longer than the initial timeout', async () => {
    await cluster.listen(2)
    const wire = await cluster.wireTo(2)
    wire.delayMs = 80
    const founder = await cluster.listen(1, { timing: { greetingMs: 100 } })
    assert.deepEqual(await findCluster(founder.peers, { clock: nodeClock, onWait: () => {} }), { do: 'found' })
  })

  it('connect even if a handshake takes longer than the initial timeout', async () => {
    const timing = { greetingMs: 50 }
    const first = await cluster.start(1, { timing })
    const wire = await cluster.wireTo(1)
    wire.delayMs = 30
    const second = await cluster.start(2, { timing })
    await Promise.all([first.heard('up 2'), second.heard('up 1')])
    assert.deepEqual(
      first.logged.filter(line => line.includes('no node')),
      [],
    )
  })

  it('log no warning about a connection that closes without sending a byte', async () => {
    const first = await cluster.start(1)
    await once(connect(first.peers.port, '127.0.0.1').end().resume(), 'close')
    await cluster.start(2)
    await first.heard('up 2')
    assert.deepEqual(
      first.logged.filter(line => line.includes('no node')),
      [],
    )
  })

  for (const [moves, stays] of [
    [1, 2],
    [2, 1],
  ] as const) {
    it(`reconnect each time that node ${moves} restarts at a new address`, async () => {
      const staying = await cluster.start(stays)
      for (let incarnation = 2; incarnation <= 4; incarnation++) {
        const moving = await cluster.start(moves, { identity: { incarnation } })
        await Promise.all([staying.heard(`up ${moves} again`, incarnation - 1), moving.heard(`up ${stays}`)])
        await moving.peers.close()
        await cluster.move(moves)
      }
    })
  }

  it('reconnect after two of them have swapped addresses', async t => {
    const three = await PeerCluster.of(1, 2, 3)
    t.after(() => three.close())
    const seeker = await three.start(2)
    seeker.peers.follow(three.peersOf(2), 'disk')
    three.swap(1, 3)
    for (const nodeId of [3, 1]) {
      const moved = await three.listen(nodeId)
      moved.peers.follow([], 'disk')
      moved.open({ clusterId, diskId: diskOf(nodeId), incarnation: 1 })
      await seeker.heard(`up ${nodeId}`)
    }
  })

  for (const [removed, stays] of [
    [1, 2],
    [2, 1],
  ] as const) {
    it(`refuse the removed node ${removed}, even after a hundred later removals`, async () => {
      const later = Array.from({ length: 100 }, (_, i) => String(i + 1).padStart(32, '0') as DiskId)
      const staying = await cluster.start(stays)
      staying.peers.refuseDisks(new Set([diskOf(removed), ...later]))
      const { peers } = await cluster.start(removed)
      await assert.rejects(peers.whenRefused, {
        code: 'CONFIG',
        message: /continued without this data directory: this node was removed/,
      })
      assert.deepEqual(staying.events, [])
    })
  }

  it("keep using a node's proxy address from --peers, although that node announces its direct address", async () => {
    const timing = { greetingMs: 50, greetingMsMax: 200 }
    await cluster.start(1, { timing })
    const wire = await cluster.wireTo(1)
    const second = await cluster.start(2, { timing })
    await second.heard('up 1')
    wire.cut()
    wire.reset()
    await second.heard('down 1')
    while (!/does not respond/.test(second.peers.status()[0]?.why ?? '')) await sleep(nodeClock, 10)
    assert.deepEqual(second.events, ['up 1', 'down 1'])
  })
})

describe('a node that has moved and has old metadata', { timeout: 60_000 }, () => {
  it('learns the address of an unknown node from a third node that is connected to both', async t => {
    const cluster = await PeerCluster.of(1, 2, 3)
    t.after(() => cluster.close())
    const start = async (nodeId: number, known: readonly number[]) => {
      const node = await cluster.listen(nodeId)
      node.peers.follow(
        cluster.peersOf(nodeId).filter(peer => known.includes(peer.nodeId)),
        'disk',
      )
      node.open({ clusterId, diskId: diskOf(nodeId), incarnation: 1 })
      return node
    }
    await start(1, [2, 3])
    const newcomer = await start(3, [1, 2])
    await newcomer.heard('up 1')
    await cluster.move(2)
    const returned = await start(2, [1])
    await Promise.all([returned.heard('up 3'), newcomer.heard('up 2')])
    assert.deepEqual(returned.events.toSorted(), ['up 1', 'up 3'])
  })
})
