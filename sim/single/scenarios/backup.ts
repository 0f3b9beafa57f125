import type { BackupFile, BackupSnapshot } from '../../../src/restore/backup/backups.ts'
import { keptFolder } from '../../../src/restore/backup/snapshot-disk.ts'
import { check } from '../checker.ts'
import type { Scenario, Simulation } from '../simulation.ts'
import { drawGroups } from '../tuning.ts'
import type { Partition } from '../workload.ts'
import type { FaultSource, Process } from '../world.ts'

export const backup: Scenario = {
  name: 'backup',
  title:
    'Each backup of a busy node equals what a power loss at one moment would have left, whatever happened during the backup.',
  overrides: prng => ({
    profile: { sendsMax: prng.pick([100, 400]) },
    // No topic config changes and no replaced group topic: clients that check the backup must not know of changes made
    // after it.
    clientMix: {
      admin: { trims: prng.chance(0.7), deletesTopics: prng.chance(0.4), changesTopics: false, clockJumpsMs: 0 },
      groups: { ...drawGroups(prng), replacesTopic: false },
    },
  }),
  run: async simulation => {
    const { world, workload, prng } = simulation
    await simulation.startForSure()
    workload.acceptClients(true)
    await simulation.populate()
    for (let incarnations = prng.between(0, 3); incarnations > 0; incarnations--) {
      await world.run(prng.pick([10, 200, 1000]))
      world.kill()
      await simulation.startForSure()
      workload.acceptClients(true)
    }
    await world.run(prng.pick([10, 200, 1000]))
    const taken = await simulation.until(takeBackup(simulation), 600_000)
    await world.run(prng.pick([0, 100]))
    if (taken == null) return simulation.finish()
    await simulation.rest()
    await simulation.verify()
    world.kill()
    // Lets readers finish with the data that they still hold.
    await world.run(1000)
    putBack(simulation, taken)
    await simulation.startForSure()
    await simulation.verify()
    await simulation.probe()
    await simulation.stop()
    await simulation.startForSure()
    await simulation.verify()
    await simulation.stop()
  },
}

/** A backup's files, with the history length and the partitions at the moment of the backup. */
interface Taken {
  readonly happened: number
  readonly partitions: readonly Partition[]
  readonly files: ReadonlyMap<string, Buffer>
}

async function takeBackup(simulation: Simulation): Promise<Taken | null> {
  const { world, workload } = simulation
  const { process } = world
  if (process === null) return null
  let known: Pick<Taken, 'happened' | 'partitions'> | null = null
  // The backup lists the data directory in the same event loop iteration that defines its moment.
  const onMoment: FaultSource = ({ kind, path }) => {
    if (kind === 'list' && path === '.')
      known ??= { happened: world.history.length, partitions: [...workload.partitions] }
    return null
  }
  world.faults.push(onMoment)
  const begun = await world.ask(process, () => process.node.backups.begin())
  world.faults.splice(world.faults.indexOf(onMoment), 1)
  if (begun.kind !== 'answered' || known === null) return null
  if ('refusal' in begun.value) {
    world.broken('refused backup', begun.value.refusal)
    return null
  }
  const files = await copyAll(simulation, process, begun.value)
  if (files === null) return null
  const { id } = begun.value
  await world.ask(process, () => process.node.backups.end(id))
  if (process.alive && world.files.walk(keptFolder).length > 0)
    world.broken('leftovers', 'files of a backup that has ended')
  world.count('backups')
  return { ...(known as Pick<Taken, 'happened' | 'partitions'>), files }
}

/** Copies the backup's files in random order, with pauses, while the node keeps running. */
async function copyAll({ world, prng }: Simulation, process: Process, moment: BackupSnapshot) {
  const files = new Map<string, Buffer>()
  const left = moment.files.map((known, file) => ({ known, file, position: 0, chunks: [] as Buffer[] }))
  while (left.length > 0) {
    if (prng.chance(0.3)) await world.sleep(prng.pick([1, 20, 200]))
    const at = prng.between(0, left.length)
    const wanted = left[at] as (typeof left)[number]
    const answer = await world.ask(process, () => process.node.backups.read(moment.id, [wanted]))
    if (answer.kind !== 'answered') return null
    if ('refusal' in answer.value) {
      world.broken('refused backup', answer.value.refusal)
      return null
    }
    const [piece] = answer.value
    if (piece === undefined) continue
    wanted.chunks.push(Buffer.from(piece.bytes))
    wanted.position += piece.bytes.length
    if (wanted.position < piece.end && piece.bytes.length > 0) continue
    left.splice(at, 1)
    if (piece.end >= 0) files.set(wanted.known.path, padded(wanted.known, Buffer.concat(wanted.chunks)))
    else world.count('files on their way out')
    if (wanted.known.end !== null && process.alive && !world.files.exists(wanted.known.path))
      world.count('files gone while they were copied')
  }
  return files
}

export function padded({ end, bytes }: BackupFile, content: Buffer): Buffer {
  return end === null || bytes <= content.length
    ? content
    : Buffer.concat([content, Buffer.alloc(bytes - content.length)])
}

/** Puts the backup on a new disk, and rewinds the history to the moment of the backup. */
function putBack({ world, workload }: Simulation, { happened, partitions, files }: Taken): void {
  for (const { kind, text } of check(world.history)) world.broken(kind, text)
  const broken = world.history.splice(happened).filter(({ type }) => type === 'broken')
  world.history.push(...broken)
  workload.partitions.splice(0, workload.partitions.length, ...partitions)
  world.replaceDisk()
  for (const [path, bytes] of files) {
    world.files.makeFolder(path.split('/').slice(0, -1).join('/'))
    world.files.poke(path, bytes)
  }
  world.record({ type: 'down', how: 'power' })
}
