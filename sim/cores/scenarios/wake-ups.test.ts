/** What wakes three nodes with the production settings, counted in simulated time. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { grantedMs } from '../../../src/cluster/control/liveness.ts'
import type { PeerMessage } from '../../../src/node/peer-messages.ts'
import { nodeSettings } from '../../../src/node/settings.ts'
import { Cluster } from '../cluster.ts'
import { calmNetwork } from '../network.ts'
import { isChain } from './stage.ts'

const partitions = 30
/** Simulated timers are up to a tenth early or late. */
const lateTimer = 1.1

interface Sent {
  readonly from: number
  readonly atMs: number
  /** The same for messages that share a socket write. */
  readonly moment: string
  readonly message: PeerMessage
}

class WatchedCluster extends Cluster {
  readonly sent: Sent[] = []
  ticks = 0

  constructor(hasRacks = false) {
    const shape = { nodes: 3, partitions, replicas: 3, minInsync: 2, rotates: false, founders: 'all' } as const
    const disk = { syncMinMs: 1, syncMeanMs: 0, failure: 0 }
    super({ seed: 1, tuning: { ...nodeSettings, ...shape, hasRacks, isIdle: true }, disk })
    this.start()
    this.run(2000)
    this.produceFor(250)
    this.network.interceptors.push((from, to, message) => {
      const atMs = this.nowMs
      this.sent.push({ from, atMs, moment: `${from} to ${to} at ${atMs}`, message: message as PeerMessage })
      return false
    })
    const onChainStep = this.witness.onChainStep.bind(this.witness)
    this.witness.onChainStep = (node, event, effects) => {
      // Only the ticks of the timer have the time of day.
      if (event.type === 'tick' && event.wallMs !== undefined) this.ticks++
      onChainStep(node, event, effects)
    }
  }

  produce(partition: number, onAcknowledged = () => {}): void {
    const batch = { producerId: -1, producerEpoch: -1, baseSequence: -1, serials: [1] }
    this.gateway.produce(this.writerOf(partition), { partition, acks: 'all', ...batch }, ({ ok }) => {
      if (ok) onAcknowledged()
    })
  }

  /** About 150 batches a second, to one partition after another. */
  produceFor(ms: number): void {
    for (let count = 0; count < ms / 7; count++) {
      this.produce(count % partitions)
      this.run(7)
    }
  }

  /** The time from the commit of one more batch until all replicas know of it. */
  noticeMs(partition: number): number {
    const ends = () => this.live.map(({ node }) => node.partitions.highWatermark(this.partitionId(partition)))
    const before = Math.max(...ends())
    this.produce(partition)
    assert.ok(this.until(() => Math.max(...ends()) > before, 1000))
    const committedMs = this.nowMs
    assert.ok(this.until(() => Math.min(...ends()) > before, 1000))
    return this.nowMs - committedMs
  }
}

describe('three nodes under a steady load', () => {
  for (const [hasRacks, ticksMax] of [
    [false, 21],
    [true, 70],
  ] as const) {
    it(`tick at most ${ticksMax} times a second each, ${hasRacks ? 'with' : 'without'} racks`, () => {
      const cluster = new WatchedCluster(hasRacks)
      cluster.produceFor(1000)
      assert.ok(cluster.ticks <= 3 * ticksMax, `${cluster.ticks} ticks`)
    })
  }

  it('send commit offsets only together with other messages', () => {
    const cluster = new WatchedCluster()
    cluster.produceFor(1000)
    const notices = cluster.sent.filter(({ message }) => isChain(message, 'commits'))
    const others = new Set(
      cluster.sent.flatMap(({ moment, message }) => (isChain(message, 'append', 'ack') ? moment : [])),
    )
    assert.ok(notices.length > 0)
    assert.equal(notices.filter(({ moment }) => !others.has(moment)).length, 0)
  })

  it('tell followers of the last commit within two Raft ticks, and with the next tick if consumers may read there', () => {
    const timesOf = (cluster: WatchedCluster) =>
      cluster.partitions.map(({ index }) => {
        cluster.run(7 * index)
        return cluster.noticeMs(index) - calmNetwork.delayMinMs
      })
    const longestMs = Math.max(...timesOf(new WatchedCluster()))
    assert.ok(longestMs <= 2 * nodeSettings.raftTickMs * lateTimer, `${longestMs} ms`)
    const withRacks = timesOf(new WatchedCluster(true))
    const meanMs = withRacks.reduce((sum, ms) => sum + ms) / partitions
    assert.ok(meanMs <= nodeSettings.tickMs, `${meanMs} ms on average`)
    // A timer that fires early may precede `publishMs`.
    assert.ok(Math.max(...withRacks) <= 2 * nodeSettings.tickMs * lateTimer, `${withRacks} ms`)
  })

  it('acknowledge the batches of all partitions with one message for each peer and sync', () => {
    const cluster = new WatchedCluster()
    let acknowledged = 0
    for (let partition = 0; partition < partitions; partition++) cluster.produce(partition, () => acknowledged++)
    cluster.run(20)
    const moments = cluster.sent.flatMap(({ moment, message }) => (isChain(message, 'ack') ? moment : []))
    assert.equal(acknowledged, partitions)
    assert.deepEqual(moments, [...new Set(moments)])
  })

  it('notice within one tick that the lease of a stalled node has ended', () => {
    for (const phaseMs of [0, 50]) {
      const cluster = new WatchedCluster()
      cluster.produceFor(200 + phaseMs)
      const { nodeId } = cluster.live.find(node => !node.isLeader)?.host ?? assert.fail()
      let lateMs = Number.NaN
      cluster.witness.onLeaseOver = () => {
        const renewal = cluster.sent.findLast(({ from, message }) => from === nodeId && message.type === 'renew')
        lateMs = cluster.nowMs - (renewal?.atMs ?? 0) - calmNetwork.delayMinMs - grantedMs(nodeSettings.liveness)
      }
      cluster.stall(nodeId, 5000)
      cluster.produceFor(2000)
      assert.ok(lateMs <= nodeSettings.tickMs * lateTimer, `${lateMs} ms`)
    }
  })
})
