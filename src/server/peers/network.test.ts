import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as net from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import type { NodeId, Offset, SegmentId, TopicId } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import type { Batch } from '../../chain/messages.ts'
import { batchOf, payloadOf } from '../../chain/payload.ts'
import type { PeerMessage } from '../../node/peer-messages.ts'
import { nodeClock } from '../../platform/clock.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { findCluster } from './founding.ts'
import { diskOf, PeerCluster, type TestNode } from './testing/peers.ts'

const leaving: PeerMessage = { type: 'leaving', incarnation: 1 }
const one = 1 as NodeId
const two = 2 as NodeId

function appendOf(batches: readonly Batch[]): PeerMessage {
  const partition = { topicId: '1a'.repeat(16) as TopicId, index: 0 }
  const place = { partition, segment: 7 as SegmentId, epoch: 3, segmentBase: 0 as Offset, commit: 0 as Offset }
  return { type: 'chain', message: { type: 'append', ...place, batches, producers: null } }
}

function batchAt(baseOffset: number, valueBytes: number): Batch {
  const bytes = buildBatch([{ value: Buffer.alloc(valueBytes, baseOffset) }], { baseOffset })
  return batchOf({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) })
}

describe('nodes connected over sockets', () => {
  let cluster: PeerCluster
  beforeEach(async () => {
    cluster = await PeerCluster.of(1, 2, 3)
  })
  afterEach(() => cluster.close())

  const pair = async (options = {}) => {
    const nodes = [await cluster.start(1, options), await cluster.start(2, options)] as const
    await Promise.all([nodes[0].heard('up 2'), nodes[1].heard('up 1')])
    return nodes
  }

  it("learn a node's new incarnation number even if it changed while they were connecting", async t => {
    const a = await cluster.start(1)
    const gained = t.mock.method(a, 'gainPeer')
    const b = await cluster.start(2)
    b.open({ clusterId: b.peers.facts.clusterId as TopicId, diskId: diskOf(2), incarnation: 2 })
    await a.until(() => gained.mock.callCount() > 0)
    assert.equal(gained.mock.calls[0]?.arguments[0].incarnation, 2)
  })

  it('report a node as having lost its state until that node has registered again', async () => {
    const [a, b] = await pair()
    const identity = { clusterId: b.peers.facts.clusterId as TopicId, diskId: diskOf(2), incarnation: 2 }
    const address = a.peers.addresses.find(({ nodeId }) => nodeId === two) ?? assert.fail()
    b.peers.introduce({ ...identity, hasLostState: true })
    b.open(identity)
    assert.equal((await a.peers.ask(address))?.hasLostState, true)
    b.peers.noteRegistered()
    assert.equal((await a.peers.ask(address))?.hasLostState, undefined)
  })

  it('deliver messages in order, with every byte of a batch', async () => {
    const [a, b] = await pair({ secret: 'open sesame' })
    const sizes = [10, 70_000, 1_000_000, 1, 300]
    for (const [i, size] of sizes.entries()) {
      a.peers.send(two, 'data', appendOf([batchAt(i, size), batchAt(i + 10, 20)]))
      b.peers.send(one, 'control', leaving)
    }
    const received: Buffer[] = []
    b.onMessage = (_from, message) => {
      assert.ok(message.type === 'chain' && message.message.type === 'append')
      // Copied, as its memory is overwritten when this returns.
      for (const batch of message.message.batches) received.push(Buffer.from(flattenRope(payloadOf(batch).bytes)))
    }
    await Promise.all([a.heard('leaving from 2', sizes.length), b.heard('chain from 1', sizes.length)])
    const sent = sizes.flatMap((size, i) => [batchAt(i, size), batchAt(i + 10, 20)])
    assert.deepEqual(
      received,
      sent.map(batch => flattenRope(payloadOf(batch).bytes)),
    )
  })

  it('do not overwrite the buffer of a received batch while the receiver still holds it', async () => {
    const [a, b] = await pair()
    const held: { readonly batch: Batch; readonly release: (() => void) | undefined }[] = []
    b.onMessage = (_from, message) => {
      assert.ok(message.type === 'chain' && message.message.type === 'append')
      const [batch] = message.message.batches as [Batch]
      held.push({ batch, release: payloadOf(batch).hold?.() })
    }
    for (let i = 0; i < 20; i++) a.peers.send(two, 'data', appendOf([batchAt(i, 100_000)]))
    await b.heard('chain from 1', 20)
    for (const [i, { batch, release }] of held.entries()) {
      assert.ok(flattenRope(payloadOf(batch).bytes).equals(flattenRope(payloadOf(batchAt(i, 100_000)).bytes)))
      assert.ok(release !== undefined)
      release()
    }
  })

  it('notice at once that a node has stopped, and reconnect when it returns', async () => {
    const [a, b] = await pair()
    await b.peers.close()
    await a.heard('down 2')
    const again = await cluster.start(2, { identity: { incarnation: 2 } })
    await Promise.all([a.heard('up 2 again'), again.heard('up 1')])
    await a.peers.close()
    await again.heard('down 1')
    await cluster.start(1, { identity: { incarnation: 2 } })
    await again.heard('up 1 again')
  })

  it('reconnect after a link goes silent, is reset or is half-closed', async () => {
    const timing = { aliveMs: 20, silentMsMax: 200, greetingMsMax: 300 }
    const a = await cluster.start(1, { timing })
    const wire = await cluster.wireTo(1)
    const b = await cluster.start(2, { timing })
    await Promise.all([a.heard('up 2'), b.heard('up 1')])
    wire.cut()
    await Promise.all([a.heard('down 2'), b.heard('down 1')])
    wire.heal()
    await Promise.all([a.heard('up 2', 2), b.heard('up 1', 2)])
    wire.reset()
    await Promise.all([a.heard('up 2', 3), b.heard('up 1', 3)])
    wire.halfClose()
    await Promise.all([a.heard('up 2', 4), b.heard('up 1', 4)])
    wire.delayMs = 20
    b.peers.send(one, 'control', leaving)
    await a.heard('leaving from 2')
  })

  it('report a pause on a link, but stay connected, if it fits only within the extended timeout', async () => {
    const timing = { aliveMs: 20, silentMsMax: 200 }
    const a = await cluster.start(1, { timing })
    const wire = await cluster.wireTo(1)
    const b = await cluster.start(2, { timing })
    for (const node of [a, b]) node.conditions.slowdownFor = () => 300
    await Promise.all([a.heard('up 2'), b.heard('up 1')])
    wire.pause()
    // A session asks for the factor once the base timeout has passed.
    a.conditions.slowdownFor = () => {
      wire.resume()
      return 300
    }
    await a.heard('silent 2')
    assert.deepEqual(a.events, ['up 2', 'silent 2'])
  })

  it('stay connected while idle, and still detect a link that goes silent', async () => {
    const timing = { aliveMs: 20, idleMs: 100, silentMsMax: 1000 }
    const a = await cluster.start(1, { timing })
    const wire = await cluster.wireTo(1)
    const b = await cluster.start(2, { timing })
    await Promise.all([a.heard('up 2'), b.heard('up 1')])
    // The connections for data and calls are silent for longer than those in use may be.
    await new Promise(resolve => setTimeout(resolve, 1400))
    b.peers.send(one, 'data', leaving)
    await a.heard('leaving from 2')
    assert.deepEqual([a.events, b.events], [['up 2', 'leaving from 2'], ['up 1']])
    wire.cut()
    await Promise.all([a.heard('down 2'), b.heard('down 1')])
  })

  it('are not blocked by a node that does not read, and buffer little for it', async () => {
    const timing = { silentMsMax: 60_000 }
    const a = await cluster.start(1, { timing })
    const c = await cluster.start(3, { timing })
    await c.heard('up 1')
    const wire = await cluster.wireTo(1)
    const b = await cluster.start(2, { timing })
    await a.heard('up 2')
    wire.pause()
    let held = 0
    const hold = () => {
      held++
      return () => held--
    }
    const batch = batchAt(0, 1 << 20)
    const counted = { ...batch, payload: { ...payloadOf(batch), hold } }
    for (let i = 0; i < 100; i++) {
      a.peers.send(two, 'data', appendOf([counted]))
      if (i % 10 > 0) continue
      a.peers.send(3 as NodeId, 'data', appendOf([batch]))
      await c.heard('chain from 1', i / 10 + 1)
    }
    assert.ok(held > 10 && held <= 33, `${held} MiB wait`)
    wire.resume()
    await b.until(() => held === 0)
    const arrived = b.messages.length
    a.peers.send(two, 'data', appendOf([counted]))
    await b.until(() => b.messages.length > arrived)
    await b.peers.close()
  })

  it('transfer a gigabyte while their memory grows by less than 150 MiB', async () => {
    const [a, b] = await pair()
    const append = appendOf([batchAt(0, 1_000_000)])
    const before = process.memoryUsage().rss
    let highest = before
    for (let sent = 0; sent < 1_000; sent += 10) {
      for (let i = 0; i < 10; i++) a.peers.send(two, 'data', append)
      await b.until(() => b.messages.length === sent + 10)
      b.events.length = 0
      highest = Math.max(highest, process.memoryUsage().rss)
    }
    const grownMiB = (highest - before) / 2 ** 20
    assert.ok(grownMiB < 150, `${grownMiB} MiB more`)
  })

  it('refuse a node with another secret or cluster id, and log that once', async () => {
    const a = await cluster.start(1, { secret: 'a' })
    const b = await cluster.start(2, { secret: 'b' })
    const c = await cluster.start(3, { secret: 'a', identity: { clusterId: 'c2'.repeat(16) as TopicId } })
    const about = (node: TestNode, text: string) => node.logged.filter(line => line.includes(text))
    const expected = [
      [a, 'another cluster secret', 1],
      [a, 'belongs to cluster', 1],
      // One about each of the others.
      [b, 'another cluster secret', 2],
      [c, 'belongs to cluster', 2],
    ] as const
    while (expected.some(([node, text, count]) => about(node, text).length < count)) await nextIteration()
    await nextIteration(200)
    for (const [node, text, count] of expected) assert.equal(about(node, text).length, count, node.logged.join('\n'))
    assert.deepEqual([a.events, b.events, c.events], [[], [], []])
  })

  const nextIteration = (ms = 5) => new Promise(resolve => setTimeout(resolve, ms))

  it('refuse a second process with the id of a live node, and accept it once the first has stopped', async () => {
    const [a, b] = await pair()
    const twins = [await PeerCluster.of(2), await PeerCluster.of(2)] as const
    for (const twin of twins) twin.add(one, a.peers.port)
    try {
      const other = await twins[0].start(2, { identity: { diskId: diskOf(9) } })
      const copy = await twins[1].start(2, { identity: { incarnation: 2 } })
      const isTold = ({ logged }: TestNode) => logged.some(line => line.includes('node id 2 is used by two processes'))
      while (!isTold(other) || !isTold(copy)) await nextIteration()
      assert.deepEqual(a.events, ['up 2'])
      await other.peers.close()
      await b.peers.close()
      await copy.heard('up 1')
    } finally {
      for (const twin of twins) await twin.close()
    }
  })

  it('stop a node with a config error if all other nodes refuse it, but not if only some do', async () => {
    const timing = { refusedMsMax: 100 }
    const a = await cluster.start(1, { timing })
    const b = await cluster.start(2, { timing })
    const c = await cluster.start(3, { timing, secret: 'another' })
    await assert.rejects(c.peers.whenRefused, {
      code: 'CONFIG',
      message: /start both with the same --cluster-secret-file/,
    })
    const others = Promise.race([a.peers.whenRefused, b.peers.whenRefused])
    assert.equal(await Promise.race([others, nextIteration(300)]), undefined)
  })

  it('keep a node running although all other nodes run an old release, and refuse those', async () => {
    const timing = { refusedMsMax: 100 }
    const upgraded = await cluster.start(1, { timing })
    for (const nodeId of [2, 3]) await cluster.start(nodeId, { timing, isOld: true })
    assert.equal(await Promise.race([upgraded.peers.whenRefused, nextIteration(1_000)]), undefined)
    for (const { why } of upgraded.peers.status()) assert.match(why ?? '', /runs a release before 0\.9\.0/)
  })

  it('stop a node with a config error if another process took its id while it was disconnected', async () => {
    await cluster.close()
    cluster = await PeerCluster.of(1, 2)
    const timing = { refusedMsMax: 100, aliveMs: 20, silentMsMax: 400 }
    const a = await cluster.start(1, { timing })
    const wire = await cluster.wireTo(1)
    const b = await cluster.start(2, { timing })
    await Promise.all([a.heard('up 2'), b.heard('up 1')])
    wire.cut()
    await a.heard('down 2')
    const twin = await PeerCluster.of(2)
    twin.add(one, a.peers.port)
    try {
      const copy = await twin.start(2, { timing, identity: { incarnation: 2 } })
      await copy.heard('up 1')
      wire.heal()
      await assert.rejects(b.peers.whenRefused, { code: 'CONFIG', message: /node id 2 is used by two processes/ })
      assert.deepEqual(copy.events, ['up 1'])
    } finally {
      await twin.close()
    }
  })

  it('close connections that send garbage or nothing', async () => {
    const a = await cluster.start(1, { timing: { greetingMsMax: 100 } })
    for (const bytes of ['GET / HTTP/1.1\r\n\r\n', '', '\0\0\0\u0010aaaabbbbccccdddd']) {
      const stranger = net.connect(a.peers.port, '127.0.0.1')
      stranger.on('error', () => {}).resume()
      stranger.write(bytes)
      await once(stranger, 'close')
    }
    assert.equal(a.logged.filter(line => line.includes('is not a tidelog node')).length, 1)
    const counts = Array.from({ length: 80 }, () =>
      net
        .connect(a.peers.port, '127.0.0.1')
        .on('error', () => {})
        .resume(),
    )
    await Promise.all(counts.map(stranger => once(stranger, 'close')))
  })

  describe('that send each other requests', () => {
    const text = (content: string) => ropeOf(Buffer.from(content))

    it('match many concurrent requests with their responses, in any order', async () => {
      const [a, b] = await pair()
      const waits: (() => void)[] = []
      b.onCall = async (from, frame) => {
        const asked = flattenRope(frame).toString()
        if (asked === 'nothing') return null
        await new Promise<void>(resolve => waits.push(resolve))
        if (waits.length === 10) for (const go of waits.reverse()) go()
        return text(`${asked} for ${from.nodeId}`)
      }
      const calls = Array.from({ length: 10 }, (_, i) => a.peers.call(two, text(`${i}`), 10_000))
      while (waits.length < 10) await nextIteration()
      for (const go of waits) go()
      const answers = await Promise.all(calls)
      assert.deepEqual(
        answers.map(answer => flattenRope(answer).toString()),
        Array.from({ length: 10 }, (_, i) => `${i} for 1`),
      )
      assert.equal((await a.peers.call(two, text('nothing'), 10_000)).length, 0)
    })

    it('can send megabytes in a request and in its response', async () => {
      const [a, b] = await pair()
      b.onCall = async (_from, frame) => ropeOf(Buffer.from(flattenRope(frame)))
      const request = Buffer.alloc(3_000_000, 'abc')
      assert.ok(flattenRope(await a.peers.call(two, ropeOf(request), 10_000)).equals(request))
    })

    it('fail a request at its timeout, or when the other node stops', async () => {
      const [a, b] = await pair()
      b.onCall = () => new Promise(() => {})
      await assert.rejects(a.peers.call(two, text('x'), 20), { code: 'TIMED_OUT' })
      const broken = a.peers.call(two, text('x'), 60_000)
      await b.peers.close()
      await assert.rejects(broken, { code: 'TIMED_OUT' })
      await assert.rejects(a.peers.call(two, text('x'), 20), { code: 'OVERLOADED' })
    })
  })

  it('form a single new cluster once all of them have started', async () => {
    const waits: string[] = []
    const options = { clock: nodeClock, onWait: (until: string) => waits.push(until) }
    const a = await cluster.listen(1)
    const first = findCluster(a.peers, options)
    while (waits.length === 0) await nextIteration()
    assert.deepEqual(waits, ['nodes 2 and 3 must respond before a new cluster can be formed'])
    const others = await Promise.all([cluster.listen(2), cluster.listen(3)])
    const joining = others.map(({ peers }) => findCluster(peers, options))
    assert.deepEqual(await first, { do: 'found' })
    const clusterId = 'ab'.repeat(16) as TopicId
    a.open({ clusterId, diskId: diskOf(1), incarnation: 1 })
    assert.deepEqual(
      await Promise.all(joining),
      [1, 2].map(() => ({ do: 'join', clusterId })),
    )
    for (const [i, node] of others.entries()) {
      node.open({ clusterId, diskId: diskOf(i + 2), incarnation: 1 })
    }
    await Promise.all([a.heard('up 2'), a.heard('up 3'), others[0]?.heard('up 3')])
  })
})
