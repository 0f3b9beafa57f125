/** A topic's name comes to mean another topic: one that was created again, or a copy in another cluster. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { append, collect, committed, cutOff, deleteTopic, member, range } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }

/** The brokers then look like a promoted copy, with the same records and commits. */
const failOver = (rig: Rig) =>
  rig.network.on(apis.metadata, async ({ forward }) => ({ ...(await forward()), clusterId: 'west' }))

/** As Kafka before 4.2 for commits, and before 3.1 for fetches. */
const takeOnlyNames = (rig: Rig, { key }: { readonly key: number } = apis.offsetCommit) =>
  rig.network.on(apis.apiVersions, async ({ forward }) => {
    const response = await forward()
    const apiKeys = response.apiKeys.map(api => (api.apiKey === key ? { ...api, maxVersion: 9 } : api))
    return { ...response, apiKeys }
  })

describe('an address that fails over to a copy', () => {
  for (const protocol of ['classic', 'consumer'] as const) {
    it(
      `lets a consumer go on from its group's offsets, with the ${protocol} protocol`,
      rigged(one, async rig => {
        takeOnlyNames(rig)
        await append(rig, range(0, 5))
        const { handled, errors, has } = member(rig, { protocol })
        await has(5)
        await rig.sleep(2000)
        failOver(rig)
        rig.network.cut()
        await rig.sleep(5000)
        await append(rig, [5])
        await has(6)
        assert.deepEqual(handled, range(0, 6))
        assert.match(errors.at(-1)!.message, /another cluster.*joins again/)
      }),
    )
  }

  it(
    'is noticed before an offset that the copy lacks sends the consumer to the earliest record',
    rigged(one, async rig => {
      await append(rig, range(0, 5))
      const { handled, has } = member(rig)
      await has(5)
      await rig.sleep(2000)
      failOver(rig)
      const partitions = [{ partitionIndex: 0, errorCode: kafkaErrors.OFFSET_OUT_OF_RANGE, highWatermark: 4 }]
      await rig.network.once(apis.fetch, ({ body }) => ({ responses: [{ ...body.topics[0], partitions }] }) as never)
      await rig.sleep(5000)
      assert.deepEqual(handled, range(0, 5))
    }),
  )
})

describe('a slow read throws, and gives no record of the other topic,', () => {
  /** The records are large, so that the loop holds up the fetching. */
  async function fillWith(rig: Rig, name: string) {
    for (const _ of range(0, 40)) await append(rig, [{ value: `"${name}"`.padEnd(100_000) }])
  }

  async function check(rig: Rig, change: () => unknown) {
    await fillWith(rig, 'old')
    const reading = rig
      .connect({ onError() {} })
      .topic('t')
      .read()
    await reading.next()
    await rig.sleep(1000)
    await change()
    const values = new Set<unknown>()
    const rest = collect(reading, ({ value }) => values.add(value))
    await assert.rejects(rest, { code: 'OUT_OF_RANGE', message: /created again, or .* another cluster/ })
    assert.deepEqual([...values], ['old'])
  }

  const replace = async (rig: Rig) => {
    await deleteTopic(rig)
    await rig.createTopic('t')
    await fillWith(rig, 'new')
  }

  it(
    'if the topic is created again between two fetches',
    rigged(one, rig => check(rig, () => replace(rig))),
  )

  it(
    'if its address fails over between two fetches, also on a broker that fetches by name',
    rigged(one, async rig => {
      takeOnlyNames(rig, apis.fetch)
      await check(rig, async () => {
        rig.network.cut()
        failOver(rig)
        await replace(rig)
      })
    }),
  )
})

describe('a topic that is created again', () => {
  for (const kind of ['ids', 'names', 'transactions'] as const) {
    it(
      `is read from its start after a consumer of the old one was killed, with commits by ${kind}`,
      rigged(one, async rig => {
        if (kind === 'names') takeOnlyNames(rig)
        // The backlog stops the fetching, which would notice the new topic.
        for (const value of range(0, 100)) await append(rig, [{ value: `${value}`.padEnd(100_000) }])
        const kafka = rig.connect({ clientId: 'killed', transactionalId: 'x', onError() {} })
        const options = { group: 'g', transactional: kind === 'transactions', sessionTimeoutMs: 6000 }
        let count = 0
        const killed = kafka.topic('t').consume(() => rig.sleep(1000).then(() => count++), options)
        await rig.until(() => count === 3)
        rig.network.onAny(({ clientId, api }) =>
          clientId === 'killed' && (api === apis.metadata || api === apis.fetch) ? 'silence' : undefined,
        )
        await deleteTopic(rig)
        await rig.createTopic('t')
        await append(rig, range(1000, 1020))
        await rig.sleep(2500)
        cutOff(rig, 'killed')
        if (kind === 'ids') assert.deepEqual(await committed(rig), [-1])
        else assert.ok((await committed(rig))[0]! > 3)
        const { handled } = member(rig)
        await rig.sleep(20_000)
        assert.deepEqual(handled, range(1000, 1020))
        await killed.stop()
      }),
    )
  }
})
