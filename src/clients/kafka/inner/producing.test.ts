/** The producer of `tidelog produce`, with a call of many batches. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { apis } from '../../../wire/api-keys.ts'
import { ProduceError } from '../api/errors.ts'
import { settingsOf } from '../core/settings.ts'
import { addressOfNode } from '../testing/network.ts'
import { losingResponse, range, refusing } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'
import { openCluster } from './connecting.ts'
import { SerialProducer } from './producing.ts'

const count = 44

/** Sends 11 batches to one partition, and returns the status of each record. */
async function produce(rig: Rig, signal: AbortSignal, tooLargeAt = -1): Promise<string[]> {
  const { seeds } = settingsOf(addressOfNode(1), {})
  const cluster = openCluster(rig.host, seeds, { requestBytes: 100_000, connectTimeoutMs: 5000, login: undefined })
  const producer = new SerialProducer(cluster, 't', { acks: -1, timeoutMs: 5000, compression: 'none', onRetry() {} })
  const records = range(count).map(at => {
    const value = Buffer.from(String(at).padEnd(at === tooLargeAt ? 60_000 : 10_000))
    return { key: null, value, headers: [], timestampMs: rig.clock.nowMs(), partition: 0 }
  })
  try {
    return (await producer.produce(records, signal)).map(() => 'stored')
  } catch (error) {
    assert.ok(error instanceof ProduceError, error as Error)
    return error.outcomes.map(({ status }) => status)
  } finally {
    producer.close()
    cluster.pool.close()
  }
}

describe('a serial producer', () => {
  it(
    'has five batches in flight once the broker knows it',
    rigged({ topics: { t: 1 } }, async rig => {
      rig.network.latencyMs = 15
      await produce(rig, new AbortController().signal)
      assert.deepEqual(await rig.values('t'), range(count))
      // The first batch goes alone.
      const sentMs = rig.network.sent(apis.produce).map(({ atMs }) => atMs)
      assert.deepEqual({ requests: sentMs.length, roundTrips: new Set(sentMs).size }, { requests: 11, roundTrips: 3 })
    }),
  )

  it('stores a beginning of its records, and reports them truly, whichever request fails', async () => {
    const faults = [losingResponse, () => 'cut' as const, refusing('NOT_ENOUGH_REPLICAS'), refusing('INVALID_RECORD')]
    for (const seed of range(30)) {
      await rigged({ seed }, async rig => {
        await rig.createTopic('t', 1, { 'max.message.bytes': '50000' })
        const random = new Prng(seed)
        const stop = new AbortController()
        rig.network.on(apis.produce, exchange => {
          if (random.chance(0.03)) stop.abort()
          return random.chance(0.15) ? random.pick(faults)(exchange) : undefined
        })
        const statuses = await produce(rig, stop.signal, seed % 3 === 0 ? seed : -1)
        await rig.sleep(1000)
        const stored = await rig.values('t')
        assert.deepEqual(stored, range(stored.length), `seed ${seed}`)
        for (const [at, status] of statuses.entries())
          assert.notEqual(status, at < stored.length ? 'not stored' : 'stored', `seed ${seed}, record ${at}`)
      })()
    }
  })
})
