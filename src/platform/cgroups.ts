/**
 * Finds the cgroups whose limits apply to this process: its own and all above it, in cgroup v1 or v2. An ECS task or a
 * systemd slice has its limit on a parent, and Node.js looks only at the process's own cgroup.
 */
import { readFileSync } from 'node:fs'

/**
 * The folders from the root down to the process's cgroup, given the text of `/proc/self/cgroup`. A container may see
 * its own cgroup as the root, so the others need not exist.
 */
export function cgroupsOf(groups: string, controller: 'cpu' | 'memory'): { isV1: boolean; folders: string[] } {
  const v1 = new RegExp(String.raw`^\d+:(?:\w+,)*${controller}(?:,\w+)*:(.*)`, 'm').exec(groups)?.[1]
  const names = (v1 ?? /^0::(.*)/m.exec(groups)?.[1] ?? '').split('/').filter(name => name !== '')
  const path = [v1 === undefined ? '/sys/fs/cgroup' : `/sys/fs/cgroup/${controller}`, ...names]
  return { isV1: v1 !== undefined, folders: path.map((_, depth) => path.slice(0, depth + 1).join('/')) }
}

/** The lowest memory limit in bytes, or 0 if there is none. `read` returns '' for a file that it cannot read. */
export function lowestMemoryLimit(ownBytes = process.constrainedMemory(), read = readOrEmpty): number {
  const { isV1, folders } = cgroupsOf(read('/proc/self/cgroup'), 'memory')
  const texts = folders.flatMap(folder =>
    isV1
      ? // The statistics also cover the parents that a container cannot see.
        [read(`${folder}/memory.limit_in_bytes`), hierarchicalLimit.exec(read(`${folder}/memory.stat`))?.[1]]
      : [read(`${folder}/memory.max`), read(`${folder}/memory.high`)],
  )
  // "No limit" is written as `max`, or as a number near 2^63 or 2^64.
  const limits = [ownBytes, ...texts.map(Number)].filter(bytes => bytes > 0 && Number.isSafeInteger(bytes))
  return limits.length === 0 ? 0 : Math.min(...limits)
}

const hierarchicalLimit = /^hierarchical_memory_limit (\d+)/m

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
