/** The engine of a single node with an object store, in the process of a benchmark, so that what it does is the only difference. */
import { brokerConfigs, topicSettings } from '../src/config/configs.ts'
import { Engine } from '../src/engine/engine.ts'
import { nodeLogSettings } from '../src/engine/settings.ts'
import type { Disk } from '../src/io/disk.ts'
import type { ObjectStore } from '../src/io/object-store.ts'
import { nodeClock } from '../src/platform/clock.ts'
import { CpuWorkerThreads } from '../src/platform/compute/compute.ts'
import { nodeRandom } from '../src/platform/random.ts'

export function openEngine(
  disk: Disk,
  store: ObjectStore,
  set: Readonly<Record<string, string>> = {},
): Promise<Engine> {
  // Timers of its clock keep no process alive: a benchmark ends with an exit.
  setInterval(() => {}, 1000)
  const configs = { ...brokerConfigs(set), hasStore: true }
  const sizes = { journalBytes: 1 << 30, cacheBytes: 128 << 20, openFilesMax: 100, acceptDataLoss: false }
  const fail = (error: unknown) => {
    throw error
  }
  return Engine.open(
    { disk, clock: nodeClock, random: nodeRandom, compute: new CpuWorkerThreads(nodeClock), store },
    {
      log: nodeLogSettings(sizes),
      retentionCheckMs: 60_000,
      producerIdExpirationMs: 86_400_000,
      tiering: configs.settings.tiering,
      topicSettings: overrides => topicSettings(configs, overrides),
    },
    { report: () => {}, fail, onTiering: ({ event, what }) => event === 'archive problem' && console.error(what) },
  )
}
