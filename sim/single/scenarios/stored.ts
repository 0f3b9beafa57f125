import { tieringSettings } from '../../../src/config/tiering-settings.ts'
import { fairWeather } from '../../../src/io/testing/object-store.ts'
import type { Scenario } from '../simulation.ts'
import { TieringOracle } from '../tiering-oracle.ts'
import { drawProfile, drawTuning } from '../tuning.ts'
import { runCycles } from './cycles.ts'
import { groups } from './groups.ts'

export const stored: Scenario = {
  name: 'stored',
  title:
    'All topics are diskless, and after each restart the broker takes over its previous journal in the object store.',
  overrides: prng => {
    const tiering = {
      ...tieringSettings,
      taskIntervalMs: 50,
      metadataMs: 100,
      blockCacheBytes: 1 << 20,
      sweepAgeMs: 0,
      scrubMs: Number.POSITIVE_INFINITY,
      ackMs: prng.pick([1, 20]),
      journalObjectBytes: prng.pick([500, 8 << 20]),
      sharedMs: prng.pick([0, 100, 60_000]),
      cacheBytes: prng.pick([0, 1 << 30]),
    }
    const tuning = { ...drawTuning(prng.fork()), tiering, isStoredByDefault: true }
    return { tuning, profile: drawProfile(prng.fork(), tuning) }
  },
  run: simulation => {
    const { world, prng } = simulation
    world.useObservable()
    if (world.bucket !== null) world.bucket.latencyMs = [0.2, 3]
    new TieringOracle(world).watch(20)
    return runCycles(simulation, {
      cycles: prng.between(2, 7),
      ends: ['close', 'kill', 'kill', 'power'],
      weather: () => {
        if (world.bucket !== null && prng.chance(0.5))
          world.bucket.weather = { ...fairWeather, busy: 0.05, flipped: 0.05, oldList: 0.3, shortPage: 0.3 }
      },
    })
  },
}

export const storedGroups: Scenario = {
  ...stored,
  name: 'stored-groups',
  title: 'The log of committed offsets is a diskless topic, and rewrites keep it short.',
  overrides: prng => {
    const ofStore = stored.overrides?.(prng)
    const ofGroups = groups.overrides?.(prng)
    return { ...ofGroups, tuning: { ...ofStore?.tuning, ...ofGroups?.tuning } }
  },
}
