/** `kafka.transaction`: what commits, what aborts, and what a lost or late request or a second producer can change. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { operations, patternTypes, permissions, resourceTypes } from '../../../security/acl.ts'
import { type Api, apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { ProduceError } from '../api/errors.ts'
import type { Appended, ConnectOptions, Transaction } from '../api/types.ts'
import { cutOff, errorLog, never, range, sorted, visibleIn } from '../testing/consumers.ts'
import type { Exchange } from '../testing/network.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const failure = new Error('the callback has failed')
const lose = ({ forward }: { forward(): Promise<unknown> }) => forward().then(() => 'cut' as const)

function producer(rig: Rig, options: ConnectOptions = {}) {
  const kafka = rig.connect({ transactionalId: 'tx', onError: errorLog().onError, ...options })
  const t = kafka.topic('t')
  /** Produces the value in a transaction, which stays open while `then` runs. */
  const send = (value: unknown, then: (tx: Transaction) => unknown = () => {}) =>
    kafka.transaction(tx => tx.produce(t, { value }).then(() => then(tx)))
  return { kafka, t, send }
}

/** What a reader of committed records sees, once the markers are written. */
const visible = (rig: Rig, name = 't') => visibleIn(rig, name)

/** Keeps the next request from its broker, and closes its connection. The test delivers it later. */
function holdBack<A extends Api>(rig: Rig, api: A): Promise<Exchange<A>> {
  return new Promise(resolve => {
    void rig.network.once(api, exchange => {
      resolve(exchange)
      return 'cut'
    })
  })
}

const epochsAskedWith = (rig: Rig) =>
  rig.network.sent(apis.initProducerId).flatMap(({ body }) => (body.transactionalId === null ? [] : body.producerEpoch))
const ends = (rig: Rig) => rig.network.sent(apis.endTxn).map(({ body }) => body.committed)

describe('a transaction', () => {
  it(
    'shows its records in all partitions only after the callback has returned, and gives its result',
    rigged({ nodes: 3, topics: { t: 3, u: 1 } }, async rig => {
      const { kafka, t } = producer(rig)
      const result = await kafka.transaction(async tx => {
        await tx.produce(
          t,
          range(0, 3).map(partition => ({ partition, value: partition })),
        )
        const place = await tx.produce(kafka.topic('u'), { value: 3 })
        assert.deepEqual([await visible(rig), await visible(rig, 'u')], [[], []])
        return place
      })
      assert.deepEqual(result, { partition: 0, offset: 0 })
      assert.deepEqual([sorted(await visible(rig)), await visible(rig, 'u')], [[0, 1, 2], [3]])
    }),
  )

  it(
    "aborts with the callback's own error, which leaves the topic's own records and the next transaction alone",
    rigged(one, async rig => {
      const { t, send } = producer(rig)
      const aborting = send(0, () => t.produce({ value: 1 }).then(() => Promise.reject(failure)))
      await assert.rejects(aborting, error => error === failure)
      assert.deepEqual(await visible(rig), [1])
      await send(2)
      assert.deepEqual(await visible(rig), [1, 2])
    }),
  )

  it(
    'waits for the calls that the callback has not awaited, and refuses later ones',
    rigged(one, async rig => {
      const { kafka, t } = producer(rig)
      const ended = await kafka.transaction(tx => {
        for (const value of range(0, 3)) void tx.produce(t, { value })
        return tx
      })
      await kafka.transaction(() => assert.rejects(ended.produce(t, { value: 3 }), { code: 'USAGE' }))
      assert.deepEqual(await visible(rig), [0, 1, 2])
    }),
  )

  it(
    'without records sends no EndTxn, whether it returns or throws',
    rigged(one, async rig => {
      const { kafka } = producer(rig)
      assert.equal(await kafka.transaction(() => 7), 7)
      await assert.rejects(
        kafka.transaction(() => Promise.reject(failure)),
        failure,
      )
      assert.deepEqual([ends(rig), epochsAskedWith(rig)], [[], [-1]])
    }),
  )

  for (const [how, treat] of [
    ['awaits', call => call],
    ['catches', call => call.catch(() => {})],
    ['ignores', () => {}],
  ] as [string, (call: Promise<unknown>) => unknown][]) {
    it(
      `aborts when a record is refused, if the callback ${how} that call`,
      rigged({}, async rig => {
        await rig.createTopic('t', 1, { 'max.message.bytes': '1000' })
        const { t, send } = producer(rig)
        const aborting = send(0, tx => treat(tx.produce(t, { value: 'x'.repeat(2000) })))
        await assert.rejects(aborting, { outcome: 'aborted', code: 'TOO_LARGE' })
        await assert.rejects(aborting, ({ cause }: Error) => cause instanceof ProduceError)
        await send(1)
        assert.deepEqual(await visible(rig), [1])
      }),
    )
  }

  it(
    'commits a batch that is too large for its topic in parts, in order and in one epoch',
    rigged({}, async rig => {
      await rig.createTopic('t', 1, { 'max.message.bytes': '1000' })
      const { t, send } = producer(rig)
      const values = range(0, 40).map(at => `${at}`.padEnd(200))
      const records = values.map(value => ({ value }))
      await send('first', tx => tx.produce(t, records))
      await send('last')
      assert.deepEqual([await visible(rig), epochsAskedWith(rig)], [['first', ...values, 'last'], [-1]])
    }),
  )

  it(
    'waits for those that were asked for before it, and does not share their fate',
    rigged(one, async rig => {
      const { kafka, t } = producer(rig)
      const steps: number[] = []
      const run = (value: number) =>
        kafka.transaction(async tx => {
          steps.push(value)
          await tx.produce(t, { value })
          await rig.sleep(100 - 10 * value)
          steps.push(value)
          if (value % 2 === 1) throw failure
        })
      await Promise.allSettled(range(0, 5).map(run))
      assert.deepEqual([steps, await visible(rig)], [range(0, 5).flatMap(value => [value, value]), [0, 2, 4]])
    }),
  )

  it(
    'is refused at once inside the callback of another, and not beside it',
    rigged(one, async rig => {
      const { send } = producer(rig)
      const outer = send(0, () => assert.rejects(send(1), { code: 'USAGE', message: /inside another/ }))
      await Promise.all([outer, send(2)])
      assert.ok(rig.nowMs < 1000, `it took ${rig.nowMs} ms`)
      assert.deepEqual(await visible(rig), [0, 2])
    }),
  )

  it(
    'commits after the coordinator has forgotten its idle id',
    rigged({ ...one, set: { 'transactional.id.expiration.ms': '600000' } }, async rig => {
      const { send } = producer(rig)
      await send(0)
      await rig.sleep(1_900_000)
      await send(1)
      const ids = new Set(rig.network.sent(apis.endTxn).map(({ body }) => body.producerId))
      assert.deepEqual([await visible(rig), ids.size], [[0, 1], 2])
    }),
  )

  it(
    'is aborted by the client before its timeout, so the producer can go on',
    rigged(one, async rig => {
      const { send } = producer(rig, { transactionTimeoutMs: 10_000 })
      let signal: AbortSignal | undefined
      const hanging = send(0, tx => {
        signal = tx.signal
        return never()
      })
      await assert.rejects(hanging, { outcome: 'aborted', code: 'TIMED_OUT', message: /transactionTimeoutMs/ })
      assert.ok(rig.nowMs >= 8000 && rig.nowMs < 10_000 && signal?.aborted, `it took ${rig.nowMs} ms`)
      await rig.sleep(30_000)
      await send(1)
      assert.deepEqual(await visible(rig), [1])
    }),
  )

  it(
    'commits once while its coordinator and its leaders move from node to node',
    rigged({ nodes: 3, topics: { t: 3 } }, async rig => {
      const { send } = producer(rig)
      for (const node of [1, 2, 3]) {
        await send(node, () => {
          rig.cluster.down(node)
          rig.network.refusing.add(node)
          rig.network.cut(node)
        })
        await send(10 + node)
        rig.network.refusing.delete(node)
        rig.cluster.up(node)
      }
      assert.ok(new Set(rig.network.sent(apis.endTxn).map(({ node }) => node)).size > 1)
      assert.deepEqual(sorted(await visible(rig)), [1, 2, 3, 11, 12, 13])
    }),
  )

  it(
    "needs a transactionalId, a function, and the connection's own topics",
    rigged(one, async rig => {
      const { kafka, send } = producer(rig)
      const plain = rig.connect()
      await assert.rejects(plain.transaction(never), { code: 'USAGE', message: /transactionalId/ })
      await assert.rejects(kafka.transaction(7 as never), { code: 'USAGE' })
      const foreign = send(0, tx => tx.produce(plain.topic('t'), { value: 1 }))
      await assert.rejects(foreign, { code: 'USAGE', outcome: 'aborted' })
      assert.deepEqual(await visible(rig), [])
    }),
  )

  it(
    "gives tx.produce the types of its topic's values and keys",
    rigged(one, async rig => {
      const { kafka } = producer(rig)
      const totals = kafka.topic<{ total: number }>('t')
      const places: [Appended, Appended[]] = await kafka.transaction(async tx => {
        // @ts-expect-error The value is not the topic's.
        void tx.produce(totals, { value: { total: '3' } })
        // @ts-expect-error Nor is it in a list.
        void tx.produce(totals, [{ value: {} }])
        const single = await tx.produce(totals, { key: 'ada', value: { total: 3 } })
        return [single, await tx.produce(totals, [{ value: null }])] as [typeof single, Appended[]]
      })
      assert.deepEqual(places, [{ partition: 0, offset: 2 }, [{ partition: 0, offset: 3 }]])
      // @ts-expect-error A name is no topic.
      const byName = kafka.transaction(tx => tx.produce('t', { value: 1 }))
      await assert.rejects(byName, { code: 'USAGE' })
    }),
  )
})

describe('lost and late requests', () => {
  for (const api of [apis.findCoordinator, apis.initProducerId, apis.addPartitionsToTxn, apis.produce, apis.endTxn]) {
    it(
      `each transaction takes effect once although responses to ${api.name} are lost`,
      rigged(one, async rig => {
        const { send } = producer(rig)
        let count = 0
        rig.network.on(api, exchange => (count++ % 3 < 2 ? lose(exchange) : undefined))
        await send(0)
        await assert.rejects(
          send(1, () => Promise.reject(failure)),
          failure,
        )
        await send(2)
        assert.deepEqual([await visible(rig), count >= 3], [[0, 2], true])
      }),
    )
  }

  for (const hasArrived of [true, false]) {
    it(
      `a commit that ${hasArrived ? 'has' : 'has not'} arrived is unknown without a response, and ends before the next epoch`,
      rigged(one, async rig => {
        const { send } = producer(rig, { timeoutMs: 5000 })
        const heal = rig.network.on(apis.endTxn, exchange => (hasArrived ? lose(exchange) : 'cut'))
        await assert.rejects(send(0), { outcome: 'unknown', code: 'TIMED_OUT' })
        await assert.rejects(send(1), { outcome: 'aborted', message: /could not begin/ })
        assert.deepEqual([await visible(rig), epochsAskedWith(rig)], [hasArrived ? [0] : [], [-1]])
        heal()
        await send(2)
        const { producerId, producerEpoch } = rig.network.sent(apis.endTxn)[0]!.body
        const asked = rig.network.sent(apis.initProducerId).at(-1)!.body
        assert.deepEqual([asked.producerId, asked.producerEpoch], [producerId, producerEpoch])
        assert.equal(rig.network.sent(apis.endTxn).at(-1)?.body.producerEpoch, producerEpoch + 1)
        assert.deepEqual(await visible(rig), [0, 2])
      }),
    )
  }

  it(
    'a commit that the coordinator refuses is aborted, and the producer goes on',
    rigged(one, async rig => {
      const { send } = producer(rig)
      void rig.network.once(apis.endTxn, () => ({ errorCode: kafkaErrors.INVALID_TXN_STATE }))
      await assert.rejects(send(0), { outcome: 'aborted', brokerError: 'INVALID_TXN_STATE' })
      await send(1)
      assert.deepEqual([await visible(rig), ends(rig)], [[1], [true, false, true]])
    }),
  )

  it(
    'a commit whose response is lost stays unknown if its repeat is fenced',
    rigged(one, async rig => {
      void rig.network.once(apis.endTxn, async exchange => {
        await exchange.forward()
        await producer(rig).send(1)
        return 'cut' as const
      })
      await assert.rejects(producer(rig).send(0), { outcome: 'unknown', code: 'FENCED' })
      assert.deepEqual(await visible(rig), [0, 1])
    }),
  )

  it(
    'a producer keeps its epoch through aborts, busy coordinators and closed connections that leave no request behind',
    rigged(one, async rig => {
      const { t, send } = producer(rig)
      const abort = (value: number) =>
        assert.rejects(
          send(value, () => Promise.reject(failure)),
          failure,
        )
      await abort(0)
      rig.network.cut()
      await rig.sleep(1000)
      const resultsByPartition = [{ partitionIndex: 0, partitionErrorCode: kafkaErrors.CONCURRENT_TRANSACTIONS }]
      const busy = { resultsByTopicV3AndBelow: [{ name: 't', resultsByPartition }] }
      await Promise.all([rig.network.once(apis.addPartitionsToTxn, () => busy), send(1)])
      await abort(2)
      await Promise.all([rig.network.once(apis.produce, lose), t.produce({ value: 3 })])
      await send(4)
      assert.deepEqual([await visible(rig), epochsAskedWith(rig)], [[1, 3, 4], [-1]])
    }),
  )

  for (const api of [apis.addPartitionsToTxn, apis.produce, apis.endTxn]) {
    it(
      `a producer takes one new epoch after a transaction in which it has repeated ${api.name}`,
      rigged(one, async rig => {
        const { send } = producer(rig)
        await Promise.all([holdBack(rig, api), send(0), send(1), send(2)])
        const epochs = rig.network.sent(apis.endTxn).map(({ body }) => body.producerEpoch)
        assert.deepEqual([await visible(rig), epochs.slice(-3)], [range(0, 3), [0, 1, 1]])
      }),
    )
  }

  for (const isCommit of [true, false]) {
    it(
      `a late ${isCommit ? 'commit' : 'abort'} does not end the next transaction`,
      rigged(one, async rig => {
        const { t, send } = producer(rig)
        const late = holdBack(rig, apis.endTxn)
        await Promise.allSettled([send(0, () => isCommit || Promise.reject(failure))])
        await send(1, async tx => {
          assert.equal((await (await late).forward()).errorCode, kafkaErrors.PRODUCER_FENCED)
          await tx.produce(t, { value: 2 })
        })
        assert.deepEqual(await visible(rig), isCommit ? [0, 1, 2] : [1, 2])
      }),
    )
  }

  for (const when of ['before', 'in']) {
    it(
      `a record of an aborted transaction that arrives ${when} the next one is never shown`,
      rigged(one, async rig => {
        const { kafka, t, send } = producer(rig)
        const late = holdBack(rig, apis.produce)
        const aborting = kafka.transaction(tx => {
          void tx.produce(t, { value: 0 })
          return late.then(() => Promise.reject(failure))
        })
        await assert.rejects(aborting, failure)
        // The next transaction has added the partition, whose leader has not yet seen its epoch.
        const deliver = async () => void (await (await late).forward())
        if (when === 'in') void rig.network.once(apis.produce, deliver)
        else await deliver()
        await send(1)
        assert.deepEqual(await visible(rig), [1])
      }),
    )
  }

  it(
    'an AddPartitionsToTxn that arrives after its abort does not make the producer fence itself',
    rigged(one, async rig => {
      const { kafka, t, send } = producer(rig)
      const late = holdBack(rig, apis.addPartitionsToTxn)
      const aborting = kafka.transaction(tx => {
        void tx.produce(t, { value: 0 })
        return late.then(() => Promise.reject(failure))
      })
      await assert.rejects(aborting, failure)
      const { resultsByTopicV3AndBelow: topics } = await (await late).forward()
      assert.equal(topics[0]?.resultsByPartition[0]?.partitionErrorCode, 0)
      await send(1)
      assert.deepEqual(await visible(rig), [1])
    }),
  )
})

describe('two clients with one transactionalId', () => {
  // tulios/kafkajs#296, confluentinc/librdkafka#3221
  it(
    'a restart during a transaction aborts it, and the new process sees no error',
    rigged(one, async rig => {
      const old = producer(rig, { clientId: 'old' })
      const isOpen = Promise.withResolvers()
      const abandoned = assert.rejects(old.send(0, () => new Promise(isOpen.resolve)))
      await isOpen.promise
      await old.kafka.close({ timeoutMs: 0 })
      await abandoned
      const { errors, onError } = errorLog()
      // Apache Kafka answers so while it aborts. tidelog waits instead.
      const busy = { errorCode: kafkaErrors.CONCURRENT_TRANSACTIONS, producerId: -1, producerEpoch: -1 }
      const asked = rig.network.once(apis.initProducerId, ({ forward }) => forward().then(() => busy))
      await Promise.all([asked, producer(rig, { onError }).send(1)])
      assert.deepEqual([await visible(rig), errors, ends(rig)], [[1], [], [true]])
    }),
  )

  type Client = ReturnType<typeof producer>
  for (const [when, replace] of [
    ['before its commit', (old, takeOver) => old.send(0, takeOver)],
    ['before a record', (old, takeOver) => old.send(0, tx => takeOver().then(() => tx.produce(old.t, { value: 0 })))],
    [
      'between transactions',
      (old, takeOver) =>
        old.kafka
          .transaction(() => {})
          .then(takeOver)
          .then(() => old.send(0)),
    ],
    [
      'before it renews its epoch',
      (old, takeOver) =>
        old
          .send(0, tx => Promise.race([tx.produce(old.t, { value: 0 }), Promise.reject(failure)]))
          .catch(takeOver)
          .then(() => old.send(0)),
    ],
  ] as [string, (old: Client, takeOver: () => Promise<unknown>) => Promise<unknown>][]) {
    it(
      `a producer that is replaced ${when} stops for good, and does not fence its successor`,
      rigged(one, async rig => {
        const old = producer(rig, { clientId: 'old' })
        const successor = producer(rig)
        const fenced = { code: 'FENCED', outcome: 'aborted', message: /^(?!.*Cannot abort)/ }
        await assert.rejects(
          replace(old, () => successor.send(1)),
          fenced,
        )
        const sent = () => rig.network.requests.filter(({ clientId }) => clientId === 'old').length
        const count = sent()
        await successor.send(2, () => assert.rejects(old.send(0), fenced))
        await rig.sleep(600_000)
        await assert.rejects(old.send(0), fenced)
        await successor.send(3)
        assert.deepEqual([await visible(rig), sent()], [[1, 2, 3], count])
      }),
    )
  }

  it(
    'a producer that was cut off in a transaction does not fence its successor when it is back',
    rigged(one, async rig => {
      const old = producer(rig, { clientId: 'old' })
      const successor = producer(rig)
      let reconnect = () => {}
      const aborting = old.send(0, () => {
        reconnect = cutOff(rig, 'old')
        throw failure
      })
      await assert.rejects(aborting, failure)
      await successor.send(1)
      reconnect()
      await assert.rejects(old.send(0), { code: 'FENCED' })
      await successor.send(2)
      assert.deepEqual(await visible(rig), [1, 2])
    }),
  )
})

describe('denials', () => {
  const set = { 'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }
  const rule = (resourceType: number, resourceName: string, operation: number = operations.WRITE) => ({
    resourceType,
    resourceName,
    operation,
    patternType: patternTypes.LITERAL,
    principal: 'User:ANONYMOUS',
    host: '*',
    permission: permissions.ALLOW,
  })
  const { TOPIC, TRANSACTIONAL_ID } = resourceTypes
  const topic = rule(TOPIC, 't')
  const id = rule(TRANSACTIONAL_ID, 'tx')
  const reader = rule(TOPIC, 't', operations.READ)

  for (const [brokerError, given, lacking] of [
    ['TRANSACTIONAL_ID_AUTHORIZATION_FAILED', topic, id],
    ['TOPIC_AUTHORIZATION_FAILED', id, topic],
  ] as const) {
    it(
      `${brokerError} fails a transaction at once, and the next one commits when the ACL is there`,
      rigged({ set }, async rig => {
        const allow = (...additions: (typeof id)[]) =>
          rig.cluster.shared.security.change({ do: 'changeAcls', additions, removals: [] })
        await rig.cluster.shared.add('t')
        await allow(given, reader)
        const { send } = producer(rig)
        await assert.rejects(send(0), { code: 'REFUSED', outcome: 'aborted', brokerError })
        assert.ok(rig.nowMs < 1000, `it took ${rig.nowMs} ms`)
        await allow(lacking)
        await send(1)
        assert.deepEqual(await visible(rig), [1])
      }),
    )
  }

  it(
    'a transactionTimeoutMs that the broker refuses fails the transaction, with advice',
    rigged(one, async rig => {
      const { send } = producer(rig, { transactionTimeoutMs: 86_400_000 })
      await assert.rejects(send(0), { code: 'REFUSED', message: /transaction\.max\.timeout\.ms/ })
    }),
  )
})

describe('signals and close', () => {
  it(
    'a signal aborts an open transaction, and takes a waiting one out of the line',
    rigged(one, async rig => {
      const { kafka, t, send } = producer(rig)
      const open = new AbortController()
      const waiting = new AbortController()
      const cancelled = { code: 'CANCELLED', outcome: 'aborted' }
      const first = kafka.transaction(tx => tx.produce(t, { value: 0 }).then(never), { signal: open.signal })
      const second = kafka.transaction(tx => tx.produce(t, { value: 1 }), { signal: waiting.signal })
      const third = send(2)
      await rig.sleep(1000)
      waiting.abort()
      await assert.rejects(second, cancelled)
      await rig.sleep(1000)
      assert.deepEqual(await rig.values('t'), [0])
      open.abort(Object.assign(new Error('the request is gone'), { code: 'ECONNRESET' }))
      await assert.rejects(first, cancelled)
      await third
      assert.deepEqual(await visible(rig), [2])
    }),
  )

  it(
    'a signal does not recall a commit that has been sent',
    rigged(one, async rig => {
      const { kafka, t } = producer(rig)
      const controller = new AbortController()
      void rig.network.once(apis.endTxn, () => void controller.abort())
      await kafka.transaction(tx => tx.produce(t, { value: 0 }), { signal: controller.signal })
      assert.deepEqual([controller.signal.aborted, await visible(rig)], [true, [0]])
    }),
  )

  it(
    'close lets the open and the waiting transactions commit, and later ones fail',
    rigged(one, async rig => {
      const { kafka, send } = producer(rig)
      await Promise.all([send(0, () => rig.sleep(1000)), send(1), kafka.close()])
      await assert.rejects(send(2), { code: 'CLOSED', outcome: 'aborted' })
      assert.deepEqual(await visible(rig), [0, 1])
    }),
  )

  it(
    'close ends in its time limit, after which an unconfirmed commit is unknown and a waiting transaction aborted',
    rigged(one, async rig => {
      const { kafka, send } = producer(rig)
      const sent = rig.network.once(apis.endTxn, () => 'silence')
      const endings = [
        assert.rejects(send(0), { code: 'CLOSED', outcome: 'unknown' }),
        assert.rejects(send(1), { code: 'CLOSED', outcome: 'aborted' }),
      ]
      await sent
      const beganMs = rig.nowMs
      await Promise.all([kafka.close({ timeoutMs: 2000 }), ...endings])
      assert.equal(rig.nowMs - beganMs, 2000)
    }),
  )

  it(
    'an idle producer lets the process exit',
    rigged(one, async rig => {
      await producer(rig).send(0)
      assert.equal(rig.live.keepAlives, 0)
    }),
  )
})
