/** Faults that occur while a process runs. Each function schedules its fault and returns immediately. */
import type { Simulation } from '../simulation.ts'
import { failing, failingOnce } from './cycles.ts'

const syncs = ['sync', 'writeSynced'] as const

/** Fills the disk after a while and frees space later. Writing must then resume without intervention. */
export function fillDisk(simulation: Simulation): void {
  const { world, prng } = simulation
  simulation.later(prng.between(0, 200), () => {
    world.count('full disks')
    world.files.fullAtSync = prng.chance(0.4)
    world.files.capacityBytes = world.files.usedBytes + prng.pick([0, 0, 1000, 20_000])
  })
  simulation.later(prng.between(200, 1200), () => {
    world.files.capacityBytes = Number.MAX_SAFE_INTEGER
  })
}

/** Fills the disk before the node starts. Space is freed during the start or later. */
export function startFull(simulation: Simulation): void {
  const { world, prng } = simulation
  world.count('starts on a full disk')
  world.files.fullAtSync = prng.chance(0.4)
  world.files.capacityBytes = world.files.usedBytes + prng.pick([0, 100, 5000])
  simulation.later(prng.between(10, 1000), () => {
    world.files.capacityBytes = Number.MAX_SAFE_INTEGER
  })
}

/**
 * Simulates a copy-on-write file system that is full or over its quota: even overwrites fail, and often only the sync
 * reports it. Space is freed after a while.
 */
export function refuseSyncs(simulation: Simulation): void {
  const { world, prng } = simulation
  const error = prng.pick(['ENOSPC', 'EDQUOT'] as const)
  const kinds = prng.pick([syncs, syncs, [...syncs, 'write'], [...syncs, 'syncDirectory']] as const)
  const refusing = failing(prng, kinds, { error }, prng.pick([0.05, 0.3, 1]))
  simulation.later(prng.between(0, 200), () => {
    world.count('full at every sync')
    world.faults.push(refusing)
  })
  simulation.later(prng.between(200, 1000), () => {
    const at = world.faults.indexOf(refusing)
    if (at >= 0) world.faults.splice(at, 1)
  })
}

/** One sync, of a file or a folder, fails. The node must stop and acknowledge nothing more. */
export function failOneSync(simulation: Simulation): void {
  const { world, prng } = simulation
  const kinds = prng.chance(0.8) ? syncs : (['syncDirectory'] as const)
  world.faults.push(failingOnce(kinds, { error: 'EIO' }, prng.between(1, 60)))
}

/** Makes single disk operations fail with transient errors. */
export function refuseSome(simulation: Simulation): void {
  const { world, prng } = simulation
  const error = prng.pick(['ENOSPC', 'EDQUOT'] as const)
  if (prng.chance(0.7)) world.faults.push(failing(prng, ['write', 'writeSynced'], { error }, prng.pick([0.01, 0.1])))
  if (prng.chance(0.5)) world.faults.push(failing(prng, ['open'], { error: 'EMFILE' }, prng.pick([0.02, 0.2])))
  if (prng.chance(0.3)) world.faults.push(failing(prng, ['rename', 'makeDirectory', 'truncate'], { error }, 0.1))
}

/** Simulates a failing disk: reads and writes fail with `EIO`. */
export function breakSome(simulation: Simulation): void {
  const { world, prng } = simulation
  const reads = prng.chance(0.6)
  if (reads) world.faults.push(failing(prng, ['read'], { error: 'EIO' }, prng.pick([0.005, 0.05])))
  if (!reads || prng.chance(0.3)) {
    world.faults.push(
      failingOnce(['write', 'open', 'rename', 'remove', 'truncate'], { error: 'EIO' }, prng.between(1, 300)),
    )
  }
}

/** Makes the disk slow, either constantly or with occasional stalls. */
export function slowDown(simulation: Simulation): void {
  const { world, prng } = simulation
  world.count('slow disks')
  if (prng.chance(0.5)) world.slowness = prng.pick([0.1, 5, 20])
  else world.faults.push(failing(prng, [...syncs, 'write', 'read'], { stallMs: prng.pick([50, 400, 3000]) }, 0.03))
}
