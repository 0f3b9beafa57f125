/** What can befall a cluster of three: each fault strikes, lasts for a while, and is over when its promise resolves. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Prng } from '../../src/base/prng.ts'
import { freeze } from '../support/freeze.ts'
import type { Cut } from '../support/link.ts'
import type { Machine, Machines } from '../support/machines.ts'

export interface Fault {
  readonly name: string
  /** Clients may notice more of it than a pause. */
  readonly isHarsh: boolean
  readonly strike: (cluster: Machines, prng: Prng, note: (what: string) => void) => Promise<void>
}

const awayMsMax = 2_500
/** Longer than a lease, and than the silence after which a node counts as down. */
const frozenMs = [500, 6_000] as const
const cutMs = [500, 5_000] as const

export const faults: readonly Fault[] = [
  {
    name: 'one is killed',
    isHarsh: true,
    async strike({ nodes }, prng, note) {
      const node = prng.pick(nodes)
      note(`node ${node.nodeId} is killed`)
      await node.kill()
      await sleep(prng.between(0, awayMsMax))
      await node.start()
    },
  },
  {
    name: 'one stands still',
    isHarsh: true,
    async strike({ nodes }, prng, note) {
      const node = prng.pick(nodes)
      const ms = prng.between(...frozenMs)
      note(`node ${node.nodeId} stands still for ${ms} ms`)
      await freeze(node.process.pid)
      await sleep(ms)
      node.process.signal('SIGCONT')
    },
  },
  {
    name: 'one is cut off',
    isHarsh: true,
    async strike(cluster, prng, note) {
      const { nodeId } = prng.pick(cluster.nodes)
      const how = prng.pick<Cut>(['silent', 'broken'])
      const ms = prng.between(...cutMs)
      note(`node ${nodeId} is cut off for ${ms} ms (${how})`)
      for (const other of cluster.nodes) if (other.nodeId !== nodeId) cluster.cut(nodeId, other.nodeId, how)
      await sleep(ms)
      cluster.heal()
    },
  },
  {
    name: 'two do not reach each other',
    isHarsh: true,
    async strike(cluster, prng, note) {
      const third = prng.pick(cluster.nodes)
      const [one, other] = cluster.nodes.filter(node => node !== third) as [Machine, Machine]
      const how = prng.pick<Cut>(['silent', 'broken'])
      const ms = prng.between(...cutMs)
      note(`nodes ${one.nodeId} and ${other.nodeId} do not reach each other for ${ms} ms (${how})`)
      cluster.cut(one.nodeId, other.nodeId, how)
      await sleep(ms)
      cluster.heal()
    },
  },
  {
    name: 'two are killed',
    isHarsh: true,
    async strike({ nodes }, prng, note) {
      const left = prng.pick(nodes)
      const gone = nodes.filter(node => node !== left)
      note(`all but node ${left.nodeId} are killed`)
      for (const node of gone) {
        await node.kill()
        await sleep(prng.between(0, awayMsMax / 5))
      }
      await sleep(prng.between(0, awayMsMax))
      await Promise.all(gone.map(node => node.start()))
    },
  },
  {
    name: 'all are killed',
    isHarsh: true,
    async strike({ nodes }, _prng, note) {
      note('all are killed at once')
      await Promise.all(nodes.map(node => node.kill()))
      await Promise.all(nodes.map(node => node.start()))
    },
  },
  {
    name: 'all are restarted in turns',
    isHarsh: false,
    async strike(cluster, _prng, note) {
      for (const node of cluster.nodes) {
        note(`node ${node.nodeId} is told to stop`)
        await node.process.stop()
        await node.start()
        await cluster.whole()
      }
    },
  },
]

/** Each of them comes up once in so many, in an order that chance decides. `wanted`: a part of the names of those that may. */
export function* drawFaults(prng: Prng, wanted: string): Generator<Fault, never> {
  const some = faults.filter(({ name }) => name.includes(wanted))
  if (some.length === 0) throw new RangeError(`no fault is called like '${wanted}'`)
  for (;;) {
    const left = [...some]
    while (left.length > 0) yield left.splice(prng.between(0, left.length), 1)[0] as Fault
  }
}
