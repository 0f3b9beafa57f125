import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { append, cutOff, member } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const slowLookups = (rig: Rig) => rig.network.on(apis.listOffsets, () => rig.sleep(700).then(() => undefined))

describe("a consumer's ready", () => {
  for (const protocol of ['classic', 'consumer'] as const) {
    it(
      `resolves when a group from the latest record misses no more, with the ${protocol} protocol`,
      rigged({ topics: { t: 2 } }, async rig => {
        await append(rig, [1])
        slowLookups(rig)
        const { consumer, handled, has } = member(rig, { from: 'latest', protocol })
        await consumer.ready
        assert.equal(consumer.status.state, 'consuming')
        await append(rig, [2])
        await has(1)
        assert.deepEqual(handled, [2])
      }),
    )
  }

  it(
    'waits for the offset of a seek in onAssigned',
    rigged({ topics: { t: 1 } }, async rig => {
      await append(rig, [1])
      slowLookups(rig)
      const { consumer, handled, has } = member(rig, { onAssigned: (_, own) => own.seek({ to: 'latest' }) })
      await consumer.ready
      await append(rig, [2])
      await has(1)
      assert.deepEqual(handled, [2])
    }),
  )

  it(
    'resolves for a member that gets no partition',
    rigged({ topics: { t: 1 } }, async rig => {
      const members = [member(rig), member(rig)]
      await Promise.all(members.map(({ consumer }) => consumer.ready))
      assert.deepEqual(
        members.flatMap(({ share }) => share()),
        ['t-0'],
      )
    }),
  )

  it(
    'rejects with the failure of the consumer',
    rigged({ topics: { t: 1 } }, async rig => {
      const { consumer } = member(rig, { sessionTimeoutMs: 86_400_000 })
      await assert.rejects(consumer.ready, { brokerError: 'INVALID_SESSION_TIMEOUT' })
    }),
  )

  it(
    'rejects if the consumer is stopped first',
    rigged({ topics: { t: 1 } }, async rig => {
      cutOff(rig)
      const { consumer } = member(rig)
      await consumer.stop()
      await assert.rejects(consumer.ready, { code: 'CLOSED' })
    }),
  )
})
