import assert from 'node:assert/strict'
import net from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { pino } from 'pino'
import type { NodeId } from '../base/ids.ts'
import { loadIdentity, newIdentity, saveIdentity } from '../cluster/identity.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { nodeClock } from '../platform/clock.ts'
import { nodeRandom } from '../platform/random.ts'
import { type ClusterAttachment, enterCluster } from './cluster.ts'
import { PeerCluster } from './peers/testing/peers.ts'

describe('a node that starts with --peers', () => {
  let cluster: PeerCluster
  const places: ClusterAttachment[] = []
  beforeEach(async () => {
    cluster = await PeerCluster.of(1, 2)
  })
  afterEach(async () => {
    for (const { peers } of places.splice(0)) await peers.close()
    await cluster.close()
  })

  /** What it waits for, and where it comes to. */
  async function enter(nodeId: number, disk: MemoryDisk, ending = new AbortController()) {
    const waits: (string | null)[] = []
    const parts = { clock: nodeClock, random: nodeRandom, log: pino({ level: 'silent' }), signal: ending.signal }
    const settings = await cluster.settingsOf(nodeId)
    const begun = Promise.withResolvers<void>()
    const onWait = (until: string | null) => {
      waits.push(until)
      begun.resolve()
    }
    const entering = enterCluster({ settings, disk, onWait, ...parts }).then(place => {
      if (place !== null) places.push(place)
      return place
    })
    return { waits, begun: begun.promise, entering }
  }

  it('forms a new cluster with the other nodes, and remembers that cluster after a restart', async () => {
    const disks = [new MemoryDisk(), new MemoryDisk()] as const
    const first = await enter(1, disks[0])
    await first.begun
    assert.deepEqual(first.waits, ['node 2 must respond before a new cluster can be formed'])
    assert.equal(await loadIdentity(disks[0]), null, 'nothing is written before that is known')
    const second = await enter(2, disks[1])
    const [founder, pending] = await Promise.all([first.entering, second.entering])
    assert.equal(founder?.identity.isGuest, false)
    assert.equal(pending?.identity.isGuest, true)
    assert.equal(pending.identity.clusterId, founder.identity.clusterId)
    assert.equal(first.waits.at(-1), null)

    await pending.peers.close()
    const again = await enter(2, disks[1])
    assert.deepEqual((await again.entering)?.identity, pending.identity)
    assert.deepEqual(again.waits, [])
  })

  it('opens no port before it has read its cluster id from disk, so that new nodes form no second cluster', async () => {
    const inner = new MemoryDisk()
    const identity = await saveIdentity(inner, newIdentity(nodeRandom, 2 as NodeId))
    const { listen } = await cluster.settingsOf(2)
    const answered: boolean[] = []
    const disk = new Proxy(inner, {
      get: (target, name) => {
        const method = Reflect.get(target, name, target) as unknown
        if (typeof method !== 'function') return method
        return async (...values: unknown[]) => {
          answered.push(await isOpen(listen.port))
          return method.apply(target, values)
        }
      },
    })
    const { entering } = await enter(2, disk)
    assert.deepEqual((await entering)?.identity, identity)
    assert.ok(answered.length > 0)
    assert.ok(!answered.includes(true))
  })

  it('stops waiting for the other nodes when it is shut down', async () => {
    const ending = new AbortController()
    const { begun, entering } = await enter(1, new MemoryDisk(), ending)
    await begun
    ending.abort()
    assert.equal(await entering, null)
  })
})

const isOpen = (port: number) =>
  new Promise<boolean>(resolve => {
    const socket = net.connect(port, '127.0.0.1')
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false))
    socket.once('connect', () => socket.destroy())
  })
