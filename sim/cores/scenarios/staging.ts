/**
 * The conditions for a scripted scenario (a story). Settings that could derail the script are fixed to benign values.
 * The seed draws the rest, so that each run of a story differs.
 */
import type { Prng } from '../../../src/base/prng.ts'
import type { ChainSettings } from '../../../src/chain/settings.ts'
import type { RaftSettings } from '../../../src/raft/events.ts'
import type { ClientOptions } from '../clients.ts'
import type { Conditions } from '../conditions.ts'
import type { ClusterTuning } from '../tuning.ts'

export interface Staging {
  readonly tuning?: Partial<Omit<ClusterTuning, 'chain' | 'raft'>>
  readonly chain?: Partial<ChainSettings>
  readonly raft?: Partial<RaftSettings>
  readonly clients?: Partial<ClientOptions>
  /**
   * Whether the network drops, duplicates and delays messages. A story that holds back specific messages would time out
   * if they were dropped.
   */
  readonly isRough?: boolean
}

/** Builds a scenario's `conditions` function. `staging` may itself be drawn from the seed. */
export const staged =
  (staging: Staging | ((prng: Prng) => Staging)) =>
  (drawn: Conditions, prng: Prng): Conditions => {
    const changes = typeof staging === 'function' ? staging(prng) : staging
    const isRough = changes.isRough ?? false
    return {
      tuning: {
        ...calmTuning(drawn.tuning, prng),
        ...changes.tuning,
        raft: { ...calmRaft(drawn.tuning.raft, prng), ...changes.raft },
        chain: { ...calmChain(drawn.tuning.chain, prng), ...changes.chain },
      },
      network: {
        delayMinMs: 0.1 + prng.float(),
        delayMeanMs: prng.pick(isRough ? [2, 10, 30] : [0.2, 1, 3]),
        loss: isRough ? prng.float() * 0.1 : 0,
        doubling: isRough ? prng.float() * 0.3 : prng.pick([0, 0, 0.05]),
        clog: 0,
        clogMaxMs: 0,
      },
      disk: { syncMinMs: 0.1, syncMeanMs: prng.pick([0.2, 1, 4]), failure: 0 },
      troubles: {},
      clients: {
        producers: prng.between(0, 3),
        followers: 1,
        samplers: 1,
        producerPauseMs: prng.pick([15, 30, 50]),
        readerPauseMs: 150,
        trimPauseMs: null,
        ...changes.clients,
      },
      troubledMs: 0,
    }
  }

function calmTuning(drawn: ClusterTuning, prng: Prng): ClusterTuning {
  const tickMs = prng.pick([10, 20])
  const nodes = prng.pick([3, 3, 4, 5])
  const founders = prng.pick(['all', 'one'] as const)
  const sizes = { partitions: 1, replicas: 3, minInsync: 2, rotates: false }
  return { ...drawn, ...sizes, nodes, founders, tickMs, controlMs: 100, snapshotEntries: 1000 }
}

function calmRaft(drawn: RaftSettings, prng: Prng): RaftSettings {
  return {
    ...drawn,
    electionTicks: prng.pick([6, 10]),
    inflightMessagesMax: prng.pick([4, 64]),
    inflightBytesMax: 1_000_000,
    appendBytesMax: prng.pick([2000, 100_000]),
    uncommittedBytesMax: 1_000_000,
  }
}

/**
 * Limits so high that no segment rolls automatically and no replica is dropped early, unless the story overrides them.
 */
function calmChain(drawn: ChainSettings, prng: Prng): ChainSettings {
  return {
    ...drawn,
    appendBytesMax: prng.pick([2000, 1 << 20]),
    inflightBytesMax: prng.pick([5000, 1 << 20]),
    backlogBytesMax: 1 << 20,
    uncommittedBytesMax: 1 << 20,
    bufferBytesMax: 1 << 20,
    rollRecords: 1_000_000,
    replicaTimeoutMs: 1500,
    resendMs: prng.pick([50, 100]),
  }
}
