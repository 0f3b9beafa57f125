/** What the nodes of the soak use, and whether it levels off. */
import { once } from 'node:events'
import { readdirSync, statSync } from 'node:fs'
import { glob } from 'node:fs/promises'
import { get } from 'node:https'
import { text } from 'node:stream/consumers'
import type { Machines } from '../../test/support/machines.ts'
import { median } from '../machine.ts'
import { residentBytes } from '../process.ts'

export type Sample = Record<string, number>

const mib = (bytes: number) => Math.round((10 * bytes) / 2 ** 20) / 10

export async function sample(cluster: Machines, ca: string, storeDir: string): Promise<Sample> {
  const found: Sample = { 'store, MiB': await mibIn(storeDir) }
  for (const { nodeId, httpPort, process: node } of cluster.nodes) {
    const [response] = await once(get(`https://127.0.0.1:${httpPort}/metrics`, { ca, agent: false }), 'response')
    const used = {
      'resident, MiB': mib(residentBytes(node.pid)),
      'heap, MiB': mib(Number(/^nodejs_heap_used_bytes (\S+)/m.exec(await text(response))?.[1])),
      descriptors: readdirSync(`/proc/${node.pid}/fd`).length,
      threads: readdirSync(`/proc/${node.pid}/task`).length,
      'disk, MiB': await mibIn(node.dataDir),
    }
    for (const [name, value] of Object.entries(used)) found[`${nodeId}: ${name}`] = value
  }
  return found
}

/** Folders count too, because empty ones can pile up. */
async function mibIn(folder: string): Promise<number> {
  let blocks = 0
  for await (const path of glob(`${folder}/**`)) blocks += statSync(path, { throwIfNoEntry: false })?.blocks ?? 0
  return mib(512 * blocks)
}

/** The level of each third of the run: its median, or for the heap its minimum, which has the least garbage. */
export function levelsOf(samples: readonly Sample[]) {
  const size = samples.length / 3
  return Object.fromEntries(
    Object.keys(samples[0]!).map(name => {
      const [first, second, last] = [0, 1, 2].map(third => {
        const values = samples.slice(third * size, (third + 1) * size).map(each => each[name]!)
        return name.includes('heap') ? Math.min(...values) : median(values)
      })
      // A figure that is missing counts as growth.
      return [name, { first, second, last, grows: !(last! <= 1.05 * second! + 2) }]
    }),
  )
}
