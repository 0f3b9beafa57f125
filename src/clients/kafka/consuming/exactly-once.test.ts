/** A transactional consumer: each input record has its output once, whatever fails in between. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { ConnectOptions, ConsumeOptions, Delivery, Transactional } from '../api/types.ts'
import {
  append,
  committed,
  cutOff,
  errorLog,
  fill,
  never,
  range,
  sorted,
  untilAborted,
  visibleIn,
} from '../testing/consumers.ts'
import type { Exchange } from '../testing/network.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1, out: 1, dead: 1 } }
const several = { nodes: 3, topics: { t: 4, out: 2 } }
const failure = new Error('the database is down')
const lose = ({ forward }: { forward(): Promise<unknown> }) => forward().then(() => 'cut' as const)

interface CopierOptions extends Partial<ConsumeOptions> {
  /** The client id and the transactional id. */
  readonly id?: string
  readonly connection?: ConnectOptions
}

/** Copies `t` to `out`, and runs `then` once the copy is stored. `started` has the value of each call. */
function copier(
  rig: Rig,
  { id = 'a', connection, ...options }: CopierOptions = {},
  then: (record: Delivery & Transactional) => unknown = () => {},
) {
  const started: unknown[] = []
  const { errors, codes, onError } = errorLog()
  const kafka = rig.connect({ clientId: id, transactionalId: id, onError, ...connection })
  const consumer = kafka.topic('t').consume(
    async record => {
      started.push(record.value)
      await record.tx.produce(kafka.topic('out'), { value: record.value })
      await then(record)
    },
    { group: 'g', ...options, transactional: true },
  )
  return { kafka, consumer, started, errors, codes }
}

/** What a reader of committed records sees, once the markers are written. */
const visible = (rig: Rig, name = 'out') => visibleIn(rig, name)

/** Waits for these offsets of the group, and for a repeat that might follow. Returns the output. */
async function outputAt(rig: Rig, ...offsets: number[]): Promise<unknown[]> {
  for (const untilMs = rig.nowMs + 300_000; `${await committed(rig)}` !== `${offsets}`; await rig.sleep(500)) {
    assert.ok(rig.nowMs < untilMs, `the group stays at ${await committed(rig)}`)
  }
  await rig.sleep(5000)
  return visible(rig)
}

describe('a transactional handler', () => {
  it(
    'commits its output and its offset together, and no offset outside a transaction',
    rigged(one, async rig => {
      await append(rig, [0, 1, 2])
      const gate = Promise.withResolvers<void>()
      const { consumer, errors } = copier(rig, {}, ({ value }) => value === 1 && gate.promise)
      assert.deepEqual([await outputAt(rig, 1), await rig.values('out').then(all => all.includes(1))], [[0], true])
      gate.resolve()
      assert.deepEqual(await outputAt(rig, 3), [0, 1, 2])
      await consumer.stop()
      assert.deepEqual([rig.network.sent(apis.offsetCommit), errors], [[], []])
    }),
  )

  it(
    'that throws leaves no output, and is retried',
    rigged(one, async rig => {
      await append(rig, [0, 1, 2])
      const { started, errors } = copier(rig, {}, ({ value, attempt }) => {
        if (value === 1 && attempt < 3) throw failure
      })
      assert.deepEqual(
        [await outputAt(rig, 3), started, errors],
        [
          [0, 1, 2],
          [0, 1, 1, 1, 2],
          [failure, failure],
        ],
      )
    }),
  )

  it(
    'that outlasts timeoutMs leaves no output, also if it goes on during its retry',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const late: unknown[] = []
      const { kafka, codes } = copier(rig, { timeoutMs: 2000 }, async ({ value, attempt, tx }) => {
        if (value !== 0) return
        await rig.sleep(attempt === 1 ? 3000 : 1500)
        if (attempt === 1) await tx.produce(kafka.topic('out'), { value: 7 }).catch(error => late.push(error.code))
      })
      assert.deepEqual([await outputAt(rig, 2), codes(), late], [[0, 1], ['TIMED_OUT'], ['TIMED_OUT']])
    }),
  )

  for (const api of [apis.txnOffsetCommit, apis.endTxn]) {
    it(
      `has its output once and no dead letter if timeoutMs ends during ${api.name}`,
      rigged(one, async rig => {
        await append(rig, [0, 1])
        void rig.network.once(api, () => rig.sleep(3000).then(() => undefined))
        copier(rig, { timeoutMs: 2000, attempts: 1, deadLetters: 'dead' })
        assert.deepEqual([await outputAt(rig, 2), await visible(rig, 'dead')], [[0, 1], []])
      }),
    )
  }

  it(
    'gets whole batches, each in one transaction, and a failed batch gives up only its bad record',
    rigged(one, async rig => {
      await append(rig, range(0, 12))
      const kafka = rig.connect({ transactionalId: 'a', onError: errorLog().onError })
      kafka.topic('t').consumeBatches(
        async (records, { tx }) => {
          await tx.produce(
            kafka.topic('out'),
            records.map(({ value }) => ({ value })),
          )
          if (records.some(({ value }) => value === 5)) throw failure
        },
        { group: 'g', transactional: true, size: 4, attempts: 1, deadLetters: 'dead' },
      )
      assert.deepEqual([await outputAt(rig, 12), await visible(rig, 'dead')], [range(0, 12).toSpliced(5, 1), [5]])
      const offsets = rig.network.sent(apis.txnOffsetCommit).map(({ body }) => body.topics[0]?.partitions[0])
      assert.deepEqual([...new Set(offsets.map(one => one?.committedOffset))], [4, 5, 6, 7, 8, 12])
    }),
  )

  for (const waitsForOutput of [false, true]) {
    it(
      `gets smaller batches, and an aborted signal, while ${waitsForOutput ? 'its output' : 'it'} is too slow for a transaction`,
      rigged(one, async rig => {
        await append(rig, range(0, 8))
        if (waitsForOutput) rig.network.on(apis.produce, () => rig.sleep(3000).then(() => undefined))
        const { errors, onError } = errorLog()
        const calls: [number, AbortSignal][] = []
        const kafka = rig.connect({ transactionalId: 'a', transactionTimeoutMs: 10_000, onError })
        kafka.topic('t').consumeBatches(
          async (records, { tx, signal }) => {
            calls.push([records.length, signal])
            for (const { value } of records) {
              await tx.produce(kafka.topic('out'), { value })
              if (!waitsForOutput) await rig.sleep(3000)
            }
          },
          { group: 'g', transactional: true },
        )
        assert.deepEqual(await outputAt(rig, 8), range(0, 8))
        assert.deepEqual(
          calls.slice(0, 3).map(([size, signal]) => `${size} ${signal.aborted}`),
          ['8 true', '4 true', '2 false'],
        )
        assert.match(errors[0]?.message ?? '', /transactionTimeoutMs.*smaller size/)
      }),
    )
  }

  it(
    'that starts another transaction gets an error, and has its output once',
    rigged(one, async rig => {
      await append(rig, [0])
      const { kafka, codes } = copier(
        rig,
        {},
        ({ attempt }): unknown => attempt < 3 && kafka.transaction(tx => tx.produce(kafka.topic('out'), { value: 7 })),
      )
      assert.deepEqual([await outputAt(rig, 1), codes()], [[0], ['USAGE']])
    }),
  )

  it(
    'commits its output with the offset that it seeks',
    rigged(one, async rig => {
      await append(rig, range(0, 5))
      const { consumer } = copier(rig, {}, ({ value }) => value === 1 && consumer.seek({ to: 3 }))
      assert.deepEqual(await outputAt(rig, 5), [0, 1, 3, 4])
    }),
  )

  it(
    'does not run again for a committed record after it has sought the end and crashed',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const first = copier(rig, { connection: { clientId: 'old' } }, () => {
        rig.network.on(apis.listOffsets, ({ clientId }) => (clientId === 'old' ? 'silence' : undefined))
        first.consumer.seek({ to: 'latest' })
      })
      await rig.network.once(apis.endTxn, () => undefined)
      await rig.sleep(3000)
      await first.kafka.close({ timeoutMs: 0 })
      copier(rig)
      assert.deepEqual(
        (await outputAt(rig, 2)).filter(value => value === 0),
        [0],
      )
    }),
  )

  it(
    'follows a seek that comes while its commit is in flight',
    rigged(one, async rig => {
      await append(rig, range(0, 3))
      const { consumer } = copier(rig)
      void rig.network.once(apis.endTxn, () => void consumer.seek({ to: 3 }))
      assert.deepEqual([await outputAt(rig, 3), rig.network.sent(apis.offsetCommit)], [[0], []])
    }),
  )

  it(
    'does not take back a committed offset while it looks up a seek that came during that commit',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const { consumer } = copier(rig)
      await rig.network.once(apis.endTxn, () => {
        rig.network.on(apis.listOffsets, () => 'silence')
        consumer.seek({ to: 'latest' })
      })
      await rig.sleep(5000)
      assert.deepEqual(await committed(rig), [1])
    }),
  )

  it(
    'does not commit past a record whose output is aborted, while it looks up the seek of its handler',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const { kafka, consumer } = copier(rig, {}, ({ tx }) => {
        rig.network.on(apis.listOffsets, () => 'silence')
        consumer.seek({ to: 'earliest' })
        void tx.produce(kafka.topic('out'), { value: 'x'.repeat(2 << 20) })
      })
      await rig.sleep(5000)
      assert.deepEqual(await committed(rig), [0])
    }),
  )

  it(
    'is the only kind that has tx, and needs a transactionalId and one call at a time',
    rigged(one, async rig => {
      const t = rig.connect({ transactionalId: 'a' }).topic('t')
      const options = { group: 'g', transactional: true } as const
      assert.throws(() => rig.connect().topic('t').consume(never, options), { code: 'USAGE' })
      assert.throws(() => t.consume(never, { ...options, concurrency: 2 }), { code: 'USAGE' })
      await append(rig, [0])
      const seen: unknown[] = []
      // @ts-expect-error The consumer is not transactional.
      t.consume(({ tx }) => seen.push(tx), { group: 'g' })
      // @ts-expect-error Nor is this one.
      t.consumeBatches((_, { tx }) => seen.push(tx), { group: 'h' })
      await rig.until(() => seen.length === 2)
      assert.deepEqual(seen, [undefined, undefined])
    }),
  )
})

describe('records that fail', () => {
  const failAt1 = ({ value }: Delivery) => value === 1 && Promise.reject(failure)

  it(
    'a dead letter commits with its offset, also if its first transaction aborts',
    rigged(one, async rig => {
      await append(rig, [0, 1, 2])
      const remove = rig.network.on(apis.endTxn, async () => {
        if ((await rig.values('dead')).length === 0) return undefined
        remove()
        return { errorCode: kafkaErrors.INVALID_TXN_STATE }
      })
      copier(rig, { attempts: 2, deadLetters: 'dead' }, failAt1)
      assert.deepEqual([await outputAt(rig, 3), await visible(rig, 'dead')], [[0, 2], [1]])
      assert.equal(rig.cluster.partition('dead', 0).highWatermark, 4, 'two letters, each with its marker')
    }),
  )

  it(
    'skipFailed passes the last record without its output',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      copier(rig, { attempts: 2, skipFailed: true }, failAt1)
      assert.deepEqual(await outputAt(rig, 2), [0])
    }),
  )

  it(
    'a record whose output is refused becomes a dead letter',
    rigged({ topics: { t: 1, dead: 1 } }, async rig => {
      await rig.createTopic('out', 1, { 'max.message.bytes': '1000' })
      const large = 'x'.repeat(2000)
      await append(rig, [0, { value: JSON.stringify(large) }, 2])
      copier(rig, { attempts: 2, deadLetters: 'dead' })
      assert.deepEqual([await outputAt(rig, 3), await visible(rig, 'dead')], [[0, 2], [large]])
    }),
  )

  it(
    'a record waits while its output topic is missing, without a rebalance, and uses up no attempt',
    rigged({ topics: { t: 1, dead: 1 }, set: { 'auto.create.topics.enable': 'false' } }, async rig => {
      await append(rig, [0, 1])
      const attempts: number[] = []
      const options = { attempts: 1, deadLetters: 'dead' }
      const { consumer, errors } = copier(rig, options, ({ attempt }) => attempts.push(attempt))
      await rig.sleep(100_000)
      const joins = rig.network.sent(apis.syncGroup).length
      assert.deepEqual([await visible(rig, 'dead'), joins], [[], 1])
      assert.ok(errors.some(({ message }) => /offset 0 of t-0 waits for its output.*topic out/.test(message)))
      assert.equal(typeof consumer.status.partitions[0]?.failingSinceMs, 'number')
      await rig.createTopic('out', 1)
      assert.deepEqual([await outputAt(rig, 2), await visible(rig, 'dead'), attempts], [[0, 1], [], [1, 1]])
    }),
  )

  it(
    'a record waits while its output topic refuses all records',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const partitionResponses = [{ index: 0, errorCode: kafkaErrors.UNSUPPORTED_COMPRESSION_TYPE, baseOffset: -1 }]
      const heal = rig.network.on(apis.produce, ({ body }) =>
        body.topicData[0]?.name === 'out' ? { responses: [{ name: 'out', partitionResponses }] } : undefined,
      )
      copier(rig, { attempts: 1, deadLetters: 'dead' })
      await rig.sleep(20_000)
      heal()
      assert.deepEqual([await outputAt(rig, 2), await visible(rig, 'dead')], [[0, 1], []])
    }),
  )

  it(
    'a handler that outlasts its transactions makes a dead letter, and other records go on',
    rigged({ topics: { ...one.topics, t: 2 } }, async rig => {
      await fill(rig, 2, 2)
      copier(rig, { attempts: 2, deadLetters: 'dead' }, ({ value }) => value === 0 && never())
      assert.deepEqual([sorted(await outputAt(rig, 2, 2)), await visible(rig, 'dead')], [[1, 1000, 1001], [0]])
    }),
  )

  const isOutput = ({ api, body }: Exchange) => api === apis.produce && JSON.stringify(body).includes('"out"')
  for (const [what, isDown, options] of [
    ...[apis.addPartitionsToTxn, apis.addOffsetsToTxn, apis.txnOffsetCommit, apis.endTxn].map(api => [
      api.name,
      (exchange: Exchange) => exchange.api === api,
    ]),
    ["the output's leader", isOutput],
    ["the output's leader beyond the connection's timeoutMs", isOutput, { connection: { timeoutMs: 10_000 } }],
    ["the output's leader beyond the handler's timeoutMs", isOutput, { timeoutMs: 5000 }],
    ["InitProducerId beyond the handler's timeoutMs", ({ api }) => api === apis.initProducerId, { timeoutMs: 5000 }],
  ] as [string, (exchange: Exchange) => boolean, CopierOptions?][]) {
    it(
      `an outage of ${what} makes no dead letter`,
      rigged(one, async rig => {
        await append(rig, [0])
        const { codes } = copier(rig, { attempts: 1, deadLetters: 'dead', ...options })
        await outputAt(rig, 1)
        // The next transaction needs a new epoch.
        await rig.sleep(300_000)
        const heal = rig.network.onAny(exchange => (isDown(exchange) ? 'cut' : undefined))
        await append(rig, [1, 2])
        await rig.sleep(55_000)
        heal()
        assert.deepEqual([await outputAt(rig, 3), await visible(rig, 'dead')], [[0, 1, 2], []])
        assert.ok(codes().length > 0, 'the outage is reported')
      }),
    )
  }

  it(
    'a consumer whose commits are all refused backs off, and goes on when they pass',
    rigged(one, async rig => {
      await append(rig, [0])
      const refusal = { errorCode: kafkaErrors.INVALID_TXN_STATE }
      const heal = rig.network.on(apis.addOffsetsToTxn, () => refusal)
      const { started } = copier(rig, { attempts: 1, deadLetters: 'dead' })
      await rig.sleep(20_000)
      heal()
      assert.ok(started.length > 1 && started.length < 30, `the handler ran ${started.length} times`)
      assert.deepEqual(await outputAt(rig, 1), [0])
    }),
  )

  it(
    'a denial of the output topic rejects done, and makes no dead letter',
    rigged(one, async rig => {
      await append(rig, [0])
      const errorCode = kafkaErrors.TOPIC_AUTHORIZATION_FAILED
      const allow = rig.network.on(apis.metadata, async ({ forward }) => {
        const response = await forward()
        return {
          ...response,
          topics: response.topics.map(topic => (topic.name === 'out' ? { ...topic, errorCode } : topic)),
        }
      })
      const { consumer } = copier(rig, { attempts: 1, deadLetters: 'dead' })
      await assert.rejects(consumer.done, { code: 'REFUSED', brokerError: 'TOPIC_AUTHORIZATION_FAILED' })
      allow()
      assert.deepEqual([await visible(rig, 'dead'), await committed(rig)], [[], [-1]])
    }),
  )

  it(
    'a record waits while its dead letter is denied',
    rigged(one, async rig => {
      await append(rig, [0, 1, 2])
      const resultsByPartition = [{ partitionIndex: 0, partitionErrorCode: kafkaErrors.TOPIC_AUTHORIZATION_FAILED }]
      const allow = rig.network.on(apis.addPartitionsToTxn, ({ body }) =>
        body.v3AndBelowTopics[0]?.name === 'dead'
          ? { resultsByTopicV3AndBelow: [{ name: 'dead', resultsByPartition }] }
          : undefined,
      )
      const { errors } = copier(rig, { attempts: 1, deadLetters: 'dead' }, failAt1)
      assert.deepEqual(await outputAt(rig, 1), [0])
      assert.match(errors.at(-1)?.message ?? '', /waits for its dead letter/)
      allow()
      assert.deepEqual([await outputAt(rig, 3), await visible(rig, 'dead')], [[0, 2], [1]])
    }),
  )

  it(
    'a denial of the transactional id rejects done',
    rigged(one, async rig => {
      await append(rig, [0])
      rig.network.on(apis.addOffsetsToTxn, () => ({ errorCode: kafkaErrors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED }))
      const { consumer } = copier(rig, { attempts: 1, deadLetters: 'dead' })
      await assert.rejects(consumer.done, { code: 'REFUSED', brokerError: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED' })
      assert.deepEqual([await visible(rig), await visible(rig, 'dead'), await committed(rig)], [[], [], [-1]])
    }),
  )
})

for (const protocol of ['classic', 'consumer'] as const) {
  describe(`exactly once with the ${protocol} protocol`, () => {
    it(
      'members that come and go run each record once',
      rigged(several, async rig => {
        const values = await fill(rig, 4, 20)
        const start = (id: string) => copier(rig, { id, protocol }, () => rig.sleep(700))
        const members = [start('a')]
        for (const id of ['b', 'c']) {
          await rig.sleep(6000)
          members.push(start(id))
        }
        await rig.sleep(12_000)
        await members[0]?.kafka.close()
        assert.deepEqual(sorted(await outputAt(rig, 20, 20, 20, 20)), values)
        assert.deepEqual(sorted(members.flatMap(({ started }) => started)), values)
        assert.ok(members.every(({ started, errors }) => started.length > 0 && errors.length === 0))
      }),
    )

    it(
      'a rebalance aborts the transaction of a handler that outlasts graceMs',
      rigged(several, async rig => {
        const values = await fill(rig, 4, 1)
        const first = copier(
          rig,
          { protocol, graceMs: 1000 },
          record => first.started.length === 1 && untilAborted(record),
        )
        await rig.sleep(2000)
        const second = copier(rig, { id: 'b', protocol })
        assert.deepEqual(sorted(await outputAt(rig, 1, 1, 1, 1)), values)
        assert.ok(rig.nowMs < 30_000, `it took ${rig.nowMs} ms`)
        assert.equal(first.started.length + second.started.length, 5)
      }),
    )

    it(
      'a member that has lost its partition without knowing it cannot commit, and later joins again',
      rigged(one, async rig => {
        await append(rig, [0, 1])
        const gate = Promise.withResolvers<void>()
        const first = copier(rig, { protocol }, () => gate.promise)
        await rig.until(() => first.started.length === 1)
        // Its heartbeats seem to succeed.
        const healers = [
          rig.network.on(apis.heartbeat, ({ clientId }) => (clientId === 'a' ? { errorCode: 0 } : undefined)),
          rig.network.on(apis.consumerGroupHeartbeat, ({ clientId, body }) =>
            clientId === 'a' ? { memberEpoch: body.memberEpoch, heartbeatIntervalMs: 5000 } : undefined,
          ),
        ]
        const second = copier(rig, { id: 'b', protocol })
        await rig.until(() => second.started.length === 2)
        gate.resolve()
        await rig.until(() => rig.network.sent(apis.txnOffsetCommit).some(({ clientId }) => clientId === 'a'))
        for (const heal of healers) heal()
        assert.deepEqual(await outputAt(rig, 2), [0, 1])
        await second.consumer.stop()
        await append(rig, [2])
        assert.deepEqual(
          [await outputAt(rig, 3), first.started],
          [
            [0, 1, 2],
            [0, 2],
          ],
        )
      }),
    )

    for (const hasArrived of [true, false]) {
      it(
        `a consumer goes back to the group's offsets after an unknown commit that has ${hasArrived ? '' : 'not '}arrived`,
        rigged(one, async rig => {
          await append(rig, [0, 1])
          const heal = rig.network.on(apis.endTxn, exchange => (hasArrived ? lose(exchange) : 'cut'))
          const { started, errors } = copier(rig, { protocol, connection: { timeoutMs: 5000 } })
          await rig.sleep(20_000)
          heal()
          assert.deepEqual(
            [await outputAt(rig, 2), started],
            [
              [0, 1],
              [0, 1],
            ],
          )
          assert.ok(errors.some(error => 'outcome' in error && error.outcome === 'unknown'))
        }),
      )
    }

    it(
      "a member waits for its predecessor's undecided offsets",
      rigged(one, async rig => {
        await append(rig, [0, 1])
        const held = Promise.withResolvers<Exchange<typeof apis.endTxn>>()
        void rig.network.once(apis.endTxn, exchange => {
          cutOff(rig, 'a')
          held.resolve(exchange)
          return 'silence'
        })
        copier(rig, { protocol, connection: { transactionTimeoutMs: 300_000 } })
        const commit = await held.promise
        const { started } = copier(rig, { id: 'b', protocol })
        await rig.until(() => rig.network.sent(apis.offsetFetch).filter(one => one.clientId === 'b').length > 3)
        assert.equal((await commit.forward()).errorCode, 0)
        assert.deepEqual([await outputAt(rig, 2), started], [[0, 1], [1]])
      }),
    )

    it(
      'a late TxnOffsetCommit does not move the offset of the next transaction',
      rigged(one, async rig => {
        await append(rig, [0, 1])
        const late: Exchange<typeof apis.txnOffsetCommit>[] = []
        const errorCodes: unknown[] = []
        void rig.network.once(apis.txnOffsetCommit, exchange => (late.push(exchange) ? 'cut' : undefined))
        const deliver = async () =>
          void errorCodes.push((await late[0]?.forward())?.topics[0]?.partitions[0]?.errorCode)
        void rig.network.once(apis.endTxn, () => undefined, deliver)
        copier(rig, { protocol })
        await rig.until(() => errorCodes.length > 0)
        await rig.sleep(500)
        assert.deepEqual([await committed(rig), errorCodes], [[2], [kafkaErrors.INVALID_PRODUCER_EPOCH]])
      }),
    )

    it(
      'a process that takes the transactionalId goes on, and the old one stops with FENCED',
      rigged(several, async rig => {
        const values = await fill(rig, 4, 10)
        const old = copier(rig, { protocol, attempts: 1, skipFailed: true }, () => rig.sleep(500))
        await rig.until(() => old.started.length === 5)
        const successor = copier(rig, { protocol })
        await assert.rejects(old.consumer.done, { code: 'FENCED' })
        assert.deepEqual([sorted(await outputAt(rig, 10, 10, 10, 10)), successor.errors], [values, []])
      }),
    )

    it(
      'two members copy each record once although requests and responses of every kind are lost',
      rigged(several, async rig => {
        const values = await fill(rig, 4, 15)
        const heal = rig.network.onAny(exchange => {
          const draw = rig.host.random.bytes(1).readUInt8()
          return draw < 8 ? lose(exchange) : draw < 16 ? 'cut' : undefined
        })
        for (const id of ['a', 'b']) {
          copier(rig, { id, protocol }, ({ offset, attempt }) =>
            offset % 4 === 1 && attempt === 1 ? Promise.reject(failure) : rig.sleep(300),
          )
          await rig.sleep(3000)
        }
        await rig.sleep(30_000)
        heal()
        assert.deepEqual(sorted(await outputAt(rig, 15, 15, 15, 15)), values)
      }),
    )
  })
}
