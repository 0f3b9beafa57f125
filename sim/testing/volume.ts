/** Simulated volumes for `--journal-store`, and the mount point through which a machine uses one. */
import { TidelogError } from '../../src/base/errors.ts'
import type { Prng } from '../../src/base/prng.ts'
import type { Clock } from '../../src/io/clock.ts'
import type { ObjectStore } from '../../src/io/object-store.ts'
import { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import type { Volume } from '../../src/io/volume.ts'

/**
 * The latency range for half a put. A put is four round trips to a network file system and a sync: 2.5 ms on average,
 * and occasionally twenty times as long.
 */
const halfPutMs = [0.5, 2] as const

export class SimulatedVolume extends SimulatedBucket {
  /** The volume's id. Null for an empty volume, and for a mount point with nothing mounted. */
  id: string | null = null

  constructor(clock: Clock, prng: Prng) {
    super(clock, prng)
    this.latencyMs = halfPutMs
  }
}

/** Returns a machine's mount point. The result of `mounted` may change while the process runs. */
export function mountPoint(mounted: () => SimulatedVolume | null, isAlive: () => boolean): Volume {
  const storeOf = (volume: SimulatedVolume): ObjectStore => {
    const store = volume.connect(isAlive)
    const ifThere = <T>(request: () => Promise<T>) =>
      mounted() === volume ? request() : Promise.reject(new TidelogError('STORE_UNFIT', 'the folder is gone'))
    return {
      ...store,
      put: (...request) => ifThere(() => store.put(...request)),
      get: (...request) => ifThere(() => store.get(...request)),
      list: (...request) => ifThere(() => store.list(...request)),
      remove: keys => ifThere(() => store.remove(keys)),
    }
  }
  return {
    path: '/volume',
    open: async newId => {
      const volume = mounted()
      if (volume === null) return null
      volume.id ??= newId
      return volume.id === null ? null : { id: volume.id, store: storeOf(volume) }
    },
  }
}
