/** What the nodes of the soak use, and whether it levels off. */
import { readdirSync, statSync } from 'node:fs'
import { glob } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Machines } from '../../test/support/machines.ts'
import { residentBytes } from '../../test/support/resident-memory.ts'
import { tableProcessesOf } from '../../test/support/table-folder.ts'
import { median } from '../machine.ts'
import type { Looks } from '../table/look-inside.ts'

export type Sample = Record<string, number>

const mib = (bytes: number) => Math.round((10 * bytes) / 2 ** 20) / 10

export async function sample(cluster: Machines, storeDir: string): Promise<Sample> {
  const writers = cluster.nodes.flatMap(node => tableProcessesOf(node.process.pid))
  const found: Sample = {
    // A table keeps replaced files for longer than the soak runs. The suite `sim-tables` shows that they level off.
    'store without tables, MiB': await mibIn(storeDir, path => !path.includes('/tables/')),
    'table writers: resident, MiB': mib(writers.reduce((sum, pid) => sum + residentBytes(pid), 0)),
  }
  for (const { nodeId, process: node } of cluster.nodes) {
    const used = {
      'resident, MiB': mib(residentBytes(node.pid)),
      descriptors: readdirSync(`/proc/${node.pid}/fd`).length,
      threads: readdirSync(`/proc/${node.pid}/task`).length,
      'disk, MiB': await mibIn(node.dataDir),
    }
    for (const [name, value] of Object.entries(used)) found[`${nodeId}: ${name}`] = value
  }
  return found
}

/** Forces a garbage collection. Doing that often would hide how much garbage a node keeps resident. */
export async function sampleHeaps(nodes: readonly Looks[]): Promise<Sample> {
  const found: Sample = {}
  for (const [index, looks] of nodes.entries()) {
    const { inside } = await looks.during(() => sleep(100))
    found[`${index + 1}: heap, MiB`] = mib(inside.heapUsed)
    found[`${index + 1}: heap without code, MiB`] = mib(inside.heapUsed - inside.code)
    found[`${index + 1}: buffers, MiB`] = mib(inside.external)
  }
  return found
}

/** Folders count too, because empty ones can pile up. */
async function mibIn(folder: string, counts = (_path: string) => true): Promise<number> {
  let blocks = 0
  for await (const path of glob(`${folder}/**`))
    if (counts(path)) blocks += statSync(path, { throwIfNoEntry: false })?.blocks ?? 0
  return mib(512 * blocks)
}

/** The median of each third of the run. */
export function levelsOf(samples: readonly Sample[]) {
  const size = samples.length / 3
  return Object.fromEntries(
    Object.keys(samples[0]!).map(name => {
      const [first, second, last] = [0, 1, 2].map(third => {
        const values = samples.slice(third * size, (third + 1) * size).map(each => each[name]!)
        return median(values)
      })
      // A figure that is missing counts as growth.
      return [name, { first, second, last, grows: !(last! <= 1.05 * second! + 2) }]
    }),
  )
}
