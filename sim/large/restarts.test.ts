/** Three nodes with the production settings and thousands of idle partitions, of which one node stops, returns or dies. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { isTooOld } from '../../src/cluster/outcome.ts'
import type { PeerMessage } from '../../src/node/peer-messages.ts'
import { nodeSettings } from '../../src/node/settings.ts'
import type { SimProduceResponse } from '../cores/client-gateway.ts'
import { Cluster } from '../cores/cluster.ts'
import type { SimNode } from '../cores/node.ts'

class LargeCluster extends Cluster {
  /** The Raft appends with entries that one follower got, and the commands that the metadata refused as too old. */
  readonly seen = { appends: 0, entries: 0, tooOld: 0 }
  /** A node that is not the controller. */
  readonly victim: number

  constructor({ partitions = 2400, minInsync = 2, syncMs = 1 }) {
    const shape = { nodes: 3, partitions, replicas: 3, minInsync, rotates: false, founders: 'all' } as const
    const disk = { syncMinMs: syncMs, syncMeanMs: 0.1, failure: 0 }
    super({ seed: 1, tuning: { ...nodeSettings, ...shape, isIdle: true }, disk })
    this.start()
    this.reach('all partitions have their replicas', () => this.every(({ replicas }) => replicas.length === 3))
    this.run(500)
    const [victim, follower] = this.live.filter(node => !node.isLeader).map(({ host }) => host.nodeId)
    this.victim = victim as number
    this.network.interceptors.push((_, to, sent) => {
      const message = sent as PeerMessage
      if (message.type === 'proposed' && isTooOld(message.outcome)) this.seen.tooOld++
      if (to !== follower || message.type !== 'raft' || message.message.type !== 'append') return false
      this.seen.appends += Number(message.message.entries.length > 0)
      this.seen.entries += message.message.entries.length
      return false
    })
  }

  every(isTrue: (open: ReturnType<Cluster['openSegment']>) => boolean): boolean {
    return this.partitions.every(({ index }) => isTrue(this.openSegment(index)))
  }

  reach(what: string, isTrue: () => boolean): void {
    for (let waitedMs = 0; !isTrue() && !this.isBroken; waitedMs += 50) {
      assert.ok(waitedMs < 60_000, `waited in vain until ${what}`)
      this.run(50)
    }
    assert.deepEqual(this.witness.anomalies, [])
  }

  /** Kills the victim, so that both other nodes notice it. */
  kill(): void {
    const node = this.host(this.victim).node as SimNode
    this.crash(this.victim)
    for (const other of this.live) other.losePeer(node)
  }

  /** Writes to the last partition that a surviving node leads, which is the last to get its turn. */
  writeLast(): { readonly partition: number; readonly response: SimProduceResponse } {
    const partition = this.partitions.findLast(({ index }) => this.writerOf(index) !== this.victim)?.index as number
    const request = { partition, producerId: -1, producerEpoch: -1, baseSequence: -1, serials: [1] }
    const responses: SimProduceResponse[] = []
    this.gateway.produce(this.writerOf(partition), { ...request, acks: 'all' }, one => responses.push(one))
    assert.ok(this.until(() => responses.length > 0, 10_000))
    return { partition, response: responses[0] as SimProduceResponse }
  }

  get isWithoutVictim(): boolean {
    return this.every(({ state, replicas }) => state === 'open' && !replicas.some(one => one.nodeId === this.victim))
  }
}

describe('with thousands of partitions,', () => {
  it("a node's failure and return cost about two metadata commands per partition, sent in batches", () => {
    const cluster = new LargeCluster({})
    const led = cluster.partitions.filter(({ index }) => cluster.writerOf(index) === cluster.victim).length
    cluster.kill()
    cluster.reach('all have left the dead node', () => cluster.isWithoutVictim)
    cluster.startNode(cluster.victim)
    cluster.reach('all have returned', () => cluster.every(({ replicas }) => replicas.length === 3))
    const { appends, entries, tooOld } = cluster.seen
    assert.equal(tooOld, 0)
    // Each partition rolls twice, and a recovery has one more command.
    assert.ok(entries < 1.05 * (2 * 2400 + led), `${entries} commands`)
    assert.ok(appends < entries / 8, `${appends} appends for ${entries} commands`)
  })

  it('a returning node applies the metadata that it missed in bounded steps', () => {
    const cluster = new LargeCluster({})
    cluster.kill()
    cluster.reach('all have left the dead node', () => cluster.isWithoutVictim)
    const { referenceIndex } = cluster.witness
    cluster.startNode(cluster.victim)
    const node = cluster.host(cluster.victim).node as SimNode
    let applied = node.appliedIndex
    let longestStep = 0
    const isCurrent = () => {
      longestStep = Math.max(longestStep, node.appliedIndex - applied)
      applied = node.appliedIndex
      return applied >= referenceIndex
    }
    assert.ok(cluster.until(isCurrent, 10_000))
    assert.equal(longestStep, nodeSettings.appliedAtOnceMax)
  })

  it('a partition with a waiting producer replaces a dead replica before the idle partitions do', () => {
    const cluster = new LargeCluster({ syncMs: 20 })
    cluster.kill()
    const { partition, response } = cluster.writeLast()
    assert.equal(response.ok, true)
    assert.equal(cluster.openSegment(partition).replicas.length, 2)
    assert.ok(cluster.witness.reached.rolls < 800, `${cluster.witness.reached.rolls} rolls came first`)
  })

  it('a batch is refused with NOT_ENOUGH_REPLICAS while too few replicas are up, and accepted afterwards', () => {
    const cluster = new LargeCluster({ minInsync: 3 })
    cluster.kill()
    assert.deepEqual(cluster.writeLast().response, { ok: false, error: 'NOT_ENOUGH_REPLICAS', isDefinite: true })
    cluster.run(5000)
    for (const { chain } of cluster.live)
      assert.ok(chain !== null && chain.watched.size <= 2 * chain.settings.idleRollsMax)
    cluster.startNode(cluster.victim)
    cluster.reach('it is back', () => cluster.live.every(({ node }) => node.isLeased))
    cluster.run(1000)
    assert.equal(cluster.writeLast().response.ok, true)
  })

  it('a stopping node hands over all its partitions, even if that takes longer than the timeout', () => {
    const cluster = new LargeCluster({ partitions: 4500, syncMs: 200 })
    const beganMs = cluster.nowMs
    let stoppedMs = 0
    cluster.stop(cluster.victim, () => (stoppedMs = cluster.nowMs))
    cluster.reach('it has stopped', () => stoppedMs > 0)
    assert.ok(cluster.every(({ writer }) => writer !== cluster.victim))
    assert.equal(cluster.witness.reached.recoveries, 0)
    // The timeout is three seconds here.
    assert.ok(stoppedMs - beganMs > 3000 && stoppedMs - beganMs < 6000, `it took ${stoppedMs - beganMs} ms`)
  })
})
