/**
 * Silently corrupts replicas on disk. Checks that each one is repaired, and is not counted as complete again before its
 * repair.
 */

import type { PartitionId, Segment } from '../../src/chain/segment.ts'
import type { Partition } from '../../src/engine/partition/partition.ts'
import type { Machine } from './machine.ts'
import { perhapsFault, takeDown } from './operator.ts'
import type { NodesRun } from './run.ts'
import { DiskContents, pathOfSegment } from './stored-batches.ts'

/** Time limit for a reader or the scrubber to find a corrupt file, and for the repair to finish. */
const repairLimitMs = 30_000

interface Replica {
  readonly machine: Machine
  readonly partition: PartitionId
  readonly segment: Segment
  readonly name: string
  /** The path of the segment file. */
  readonly path: string
  /** The length of the segment file's prefix that can no longer change. */
  readonly bytes: number
  readonly isAtLeader: boolean
}

interface CorruptReplica extends Replica {
  readonly isWhole: () => boolean
}

/** Damages the segment file or seal file of one of three replicas: flips a bit, truncates the file, or deletes it. */
export async function corruptReplica(run: NodesRun): Promise<void> {
  const { prng } = run
  await run.mustBeHealthy(prng.pick(run.nodeIds))
  const open = prng.chance(0.3) ? replicaSets(run, 'open').flat() : []
  const replicas = open.length > 0 ? open : replicaSets(run, 'sealed').flat()
  if (replicas.length === 0 || run.isBroken) return
  // Prefers the leader's replica, because consumers and coordinators read from it.
  const led = replicas.filter(({ isAtLeader }) => isAtLeader)
  const replica = prng.pick(led.length > 0 && prng.chance(0.7) ? led : replicas)
  const { files, nodeId } = replica.machine
  if (prng.chance(0.4)) await takeDown(run, nodeId)
  const isSeal = open.length === 0 && prng.chance(0.3)
  const path = isSeal ? replica.path.replace(/log$/, 'seal') : replica.path
  if (!files.exists(path)) return run.start(nodeId)
  const original = files.peek(path).subarray(0, isSeal ? undefined : replica.bytes)
  const position = prng.between(0, original.length)
  const how = prng.pick(['corrupted', 'corrupted', 'truncated', 'deleted'] as const)
  note(run, replica, `${isSeal ? 'seal files' : `${replica.segment.state} segment files`} ${how}`, position)
  if (how === 'corrupted') files.flip(path, position, 1 << prng.between(0, 8))
  else if (how === 'truncated') files.poke(path, original.subarray(0, position))
  else files.remove(path)
  const harmed = files.exists(path) ? files.peek(path) : null
  // A rebuilt seal file may have a different index, so it only has to differ from the damaged file.
  const isRight = (now: Buffer) =>
    isSeal ? harmed?.equals(now) !== true : original.equals(now.subarray(0, replica.bytes))
  run.start(nodeId)
  await awaitRepairs(run, [{ ...replica, isWhole: () => files.exists(path) && isRight(files.peek(path)) }])
}

/** Corrupts all replicas of a sealed segment at once. Each batch stays intact in at least one replica. */
export async function corruptAllReplicas(run: NodesRun): Promise<void> {
  const { prng } = run
  await run.mustBeHealthy(prng.pick(run.nodeIds))
  const endsOf = ({ machine, path }: Replica) => batchEnds(machine.files.peek(path))
  const sets = replicaSets(run, 'sealed').filter(([first]) => endsOf(first as Replica).length > 1)
  if (sets.length === 0 || run.isBroken) return
  const first = prng.between(0, 1000)
  const harmed = prng.pick(sets).map((replica, i) => {
    const { machine, path } = replica
    const original = machine.files.peek(path)
    const ends = endsOf(replica)
    const position = (ends[(first + i) % ends.length] as number) - 1
    note(run, replica, 'replicas corrupted together', position)
    machine.files.flip(path, position, 1)
    return { ...replica, isWhole: () => machine.files.exists(path) && machine.files.peek(path).equals(original) }
  })
  await awaitRepairs(run, harmed)
}

function note(run: NodesRun, { machine, path }: Replica, what: string, position: number): void {
  run.count(what)
  run.scheduler.note(what, `node ${machine.nodeId} ${path}`, position, 0)
  machine.corrupted.add(path)
  machine.mayReportDamage = true
}

async function awaitRepairs(run: NodesRun, replicas: readonly CorruptReplica[]): Promise<void> {
  const recordOf = ({ partition, segment }: CorruptReplica) =>
    run.metadata?.partition(partition)?.chain.find(({ id, state }) => id === segment.id && state !== 'deleting')
  const isNamed = (one: CorruptReplica) =>
    recordOf(one)?.replicas.some(({ nodeId }) => nodeId === one.machine.nodeId) === true
  const isOver = (one: CorruptReplica) => !isNamed(one) || one.isWhole()
  const uncounted = new Set<CorruptReplica>()
  const watch = () => {
    for (const one of replicas) {
      const isCounted = recordOf(one)?.complete?.includes(one.machine.nodeId)
      if (isCounted === false && one.segment.state === 'sealed') uncounted.add(one)
      else if (isCounted === true && uncounted.has(one) && !one.isWhole() && !isInDisklessJournal(one))
        run.broken('corrupt replica counts', `node ${one.machine.nodeId} has ${one.name} counted again, unrepaired`)
    }
    return replicas.every(isOver)
  }
  if (run.prng.chance(0.5)) {
    // Cuts the power, so that the node forgets the corruption it has found or dies in the middle of the repair.
    await run.poll(() => watch() || uncounted.size > 0, 1, repairLimitMs)
    await run.pass(run.prng.pick([0, 0, 10]) * run.prng.float())
    for (const { machine } of [...uncounted].slice(0, 1)) {
      run.count('repairs interrupted')
      run.losePower(machine.nodeId)
      run.start(machine.nodeId)
    }
  } else await perhapsFault(run, 0.5)
  if (!(await run.poll(watch, 20, repairLimitMs)) && !run.isBroken) {
    const { machine, name } = replicas.find(one => !isOver(one)) as CorruptReplica
    run.broken('corruption stays', `node ${machine.nodeId} keeps a corrupt replica of ${name}`)
  }
  // Waits until the new files are durable and the replicas count as complete again.
  await run.mustBeHealthy(run.prng.pick(run.nodeIds))
  for (const { machine, path } of replicas) machine.corrupted.delete(path)
}

/**
 * Whether the repaired data is still partly in the journal. A recopied replica is durable, and counts as complete,
 * before the flusher has written its whole file.
 */
function isInDisklessJournal({ machine: { files }, partition, segment, path, bytes }: Replica): boolean {
  const isShort = !files.exists(path) || files.file(path).size < bytes
  return isShort && segment.end !== null && new DiskContents(files).has(partition, segment, segment.end)
}

/** Returns the replicas of each retained segment that has a segment file on three disks. */
function replicaSets(run: NodesRun, state: 'open' | 'sealed'): Replica[][] {
  const machines = [...run.machines.values()]
  return [...(run.metadata?.topics.values() ?? [])].flatMap(({ id: topicId, name, partitions }) =>
    partitions.flatMap(({ chain, logStartOffset }, index) =>
      chain.flatMap(segment => {
        if (segment.state !== state || (segment.end ?? Number.POSITIVE_INFINITY) <= logStartOffset) return []
        const partition = { topicId, index }
        const about = { partition, segment, path: pathOfSegment(partition, segment) }
        const replicas = machines.map(machine => ({
          ...about,
          machine,
          name: `segment ${segment.id} of ${name}-${index}`,
          bytes: stableBytes({ ...about, machine }),
          isAtLeader: chain.at(-1)?.writer === machine.nodeId,
        }))
        const held = replicas.filter(({ bytes }) => bytes > 0)
        return held.length < 3 ? [] : [held]
      }),
    ),
  )
}

/**
 * The length of the segment file's prefix that can no longer change. Returns 0 if a sealed segment's file is
 * incomplete, or if no checkpoint covers any of an open segment's file.
 */
function stableBytes({ machine, partition, segment, path }: Omit<Replica, 'name' | 'bytes' | 'isAtLeader'>): number {
  const { files, incarnation } = machine
  if (!files.exists(path)) return 0
  if (segment.end === null) {
    const { log } = (incarnation?.engine?.topicById(partition.topicId)?.partitions[partition.index] ??
      {}) as Partial<Partition>
    return log?.replicas.find(({ id }) => id === segment.id)?.vouchedBytes ?? 0
  }
  const isWhole =
    files.exists(path.replace(/log$/, 'seal')) && new DiskContents(files).has(partition, segment, segment.end)
  return isWhole ? segment.bytes : 0
}

function batchEnds(file: Buffer): number[] {
  const ends: number[] = []
  for (let at = 0; at < file.length; ends.push(at)) at += file.readInt32BE(at + 8) + 12
  return ends
}
