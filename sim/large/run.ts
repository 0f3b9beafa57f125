/**
 * Simulates a cluster of many nodes and partitions with the production settings. The cluster forms, accepts a write in
 * every partition, idles, loses a link while idle, and loses its controller. The witness of `../cores/` checks every
 * step.
 */

import type { NodeId } from '../../src/base/ids.ts'
import { nodeSettings } from '../../src/node/settings.ts'
import { keepAliveTiming } from '../../src/wire/keep-alive.ts'
import { Cluster } from '../cores/cluster.ts'
import type { SimNode } from '../cores/node.ts'
import { Connections } from './connections.ts'

export interface LargeOptions {
  readonly seed: number
  /** At least six, so that there is a learner. */
  readonly nodes: number
  readonly partitions: number
  readonly onPhase?: (name: string) => void
}

/** The measurements of a run, in simulated time. */
export interface LargeFigures {
  readonly formedMs: number
  /** Frames per second sent by the busiest learner of an idle cluster. */
  readonly learnerFrames: number
  readonly leaderFrames: number
  /** The time from the failure of an idle link until both ends have detected it. */
  readonly deadLinkMs: number
  /** The time from the kill of the controller until every partition has acknowledged a write. */
  readonly failoverMs: number
}

const limitMs = 60_000
const idleForMs = 10_000
const { aliveMs, idleMs, silentMsMax } = keepAliveTiming

/** Runs the simulation. Throws at the first violation. */
export function runLarge(options: LargeOptions): LargeFigures {
  return new LargeRun(options).run()
}

class LargeRun {
  readonly #options: LargeOptions
  readonly #cluster: Cluster
  #serial = 0

  constructor(options: LargeOptions) {
    const { seed, nodes, partitions } = options
    this.#options = options
    const shape = { nodes, partitions, replicas: 3, minInsync: 2, rotates: false, founders: 'one' } as const
    this.#cluster = new Cluster({ seed, tuning: { ...nodeSettings, ...shape, isIdle: true } })
  }

  run(): LargeFigures {
    const formedMs = this.#form()
    this.#writeEverywhere('every partition takes a write')
    const connections = new Connections(this.#cluster)
    const frames = this.#idle(connections)
    const deadLinkMs = this.#cutIdleLink(connections)
    this.#cluster.crash(this.#leader.host.nodeId)
    const failoverMs = this.#writeEverywhere('every partition takes a write after the controller was killed')
    return { formedMs, ...frames, deadLinkMs, failoverMs }
  }

  get #leader(): SimNode {
    return this.#cluster.leader ?? this.#fail('there is no controller')
  }

  get #learners(): NodeId[] {
    return this.#leader.membership.filter(({ role }) => role === 'learner').map(({ nodeId }) => nodeId)
  }

  #form(): number {
    const cluster = this.#cluster
    const { nodes, partitions } = this.#options
    cluster.startNode(1)
    this.#until('the first node runs', () => cluster.live[0]?.chain != null)
    for (const { nodeId } of cluster.hosts) cluster.startNode(nodeId)
    const isLeased = () => cluster.live.every(({ node }) => node.isLeased)
    this.#until('five nodes vote, the others learn', () => isLeased() && this.#learners.length === nodes - 5)
    this.#leader.createTopic(cluster.topicId, { partitions, replicas: 3, minInsync: 2 })
    this.#until('every node has the topic', () => cluster.live.every(node => node.metadata.topics.size === 1))
    return cluster.nowMs
  }

  /** Writes to every partition, like a producer that retries every half second. Returns how long it took. */
  #writeEverywhere(phase: string): number {
    const cluster = this.#cluster
    const beganMs = cluster.nowMs
    const waiting = new Set(cluster.partitions.map(({ index }) => index))
    const ask = () => {
      for (const partition of waiting) {
        const request = { partition, producerId: -1, producerEpoch: -1, baseSequence: -1, serials: [++this.#serial] }
        cluster.gateway.produce(cluster.writerOf(partition), { ...request, acks: 'all' }, ({ ok }) => {
          if (ok) waiting.delete(partition)
        })
      }
      if (waiting.size > 0) cluster.gateway.after(500, ask)
    }
    ask()
    this.#until(phase, () => waiting.size === 0)
    return cluster.nowMs - beganMs
  }

  #idle({ sent, givenUpMs }: Connections): Pick<LargeFigures, 'learnerFrames' | 'leaderFrames'> {
    const cluster = this.#cluster
    this.#wait('connections fall idle', idleMs + 2000)
    sent.clear()
    const { referenceIndex } = cluster.witness
    this.#wait('the cluster is idle', idleForMs)
    if (cluster.witness.referenceIndex !== referenceIndex) this.#fail('the metadata of an idle cluster changed')
    if (givenUpMs.size > 0) this.#fail(`idle connections were given up: ${[...givenUpMs.keys()]}`)
    const rateOf = (nodeId: NodeId) => ((sent.get(nodeId) ?? 0) * 1000) / idleForMs
    return { learnerFrames: Math.max(...this.#learners.map(rateOf)), leaderFrames: rateOf(this.#leader.host.nodeId) }
  }

  #cutIdleLink({ givenUpMs }: Connections): number {
    const cluster = this.#cluster
    const leader = this.#leader.host.nodeId
    const pairs = cluster.partitions.map(({ index }) => {
      const { writer, replicas } = cluster.openSegment(index)
      return [writer, replicas.find(({ nodeId }) => nodeId !== writer)?.nodeId as NodeId] as const
    })
    const [writer, replica] = pairs.find(pair => !pair.includes(leader)) ?? this.#fail('the controller is everywhere')
    const cutMs = cluster.nowMs
    cluster.cut([writer], [replica])
    this.#wait('a link is dead while it is idle', idleMs + silentMsMax + aliveMs)
    const noticedMs = [`${writer}>${replica}`, `${replica}>${writer}`].map(link => givenUpMs.get(link))
    if (noticedMs.includes(undefined) || givenUpMs.size > 2) this.#fail(`given up: ${[...givenUpMs.keys()]}`)
    cluster.heal([writer], [replica])
    const a = cluster.host(writer).node as SimNode
    const b = cluster.host(replica).node as SimNode
    a.gainPeer(b)
    b.gainPeer(a)
    this.#wait('the link is back', 1000)
    return Math.max(...(noticedMs as number[])) - cutMs
  }

  #until(phase: string, isTrue: () => boolean): void {
    for (let waitedMs = 0; !isTrue(); waitedMs += 50) {
      if (waitedMs >= limitMs) this.#fail(`not within ${limitMs} ms: ${phase}`)
      this.#pass(50)
    }
    this.#options.onPhase?.(phase)
  }

  #wait(phase: string, forMs: number): void {
    this.#pass(forMs)
    this.#options.onPhase?.(phase)
  }

  #pass(forMs: number): void {
    this.#cluster.run(forMs)
    const [anomaly] = this.#cluster.witness.anomalies
    if (anomaly !== undefined) this.#fail(`${anomaly.kind}: ${anomaly.text}`)
  }

  #fail(why: string): never {
    throw new Error(`seed ${this.#options.seed}, at ${Math.round(this.#cluster.nowMs)} ms: ${why}`)
  }
}
