/** How a consumer begins and ends: hooks, the time for running handlers, stops, and errors that it cannot get past. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { operations, patternTypes, permissions, resourceTypes } from '../../../security/acl.ts'
import { apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Consumer } from '../api/types.ts'
import { append, committed, cutOff, fill, member, never, range, untilAborted } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const two = { topics: { t: 2 } }

async function msOf(rig: Rig, work: Promise<unknown>): Promise<number> {
  const beganMs = rig.nowMs
  await work
  return rig.nowMs - beganMs
}

describe('stop', () => {
  it(
    'lets the running handler end, commits it, and leaves the group',
    rigged(one, async rig => {
      await append(rig, range(0, 5))
      const { handled, started, errors, consumer } = member(rig, {}, () => rig.sleep(15_000))
      await rig.until(() => started.length === 1)
      await consumer.stop()
      await consumer.done
      assert.deepEqual(
        [handled, started[0]?.record.signal.aborted, errors, await committed(rig)],
        [[0], false, [], [1]],
      )
      const { groups } = await rig.admin.ask(apis.describeGroups, 5, { groups: ['g'] })
      assert.equal(groups[0]?.groupState, 'Empty')
    }),
  )

  it(
    'aborts a handler after graceMs, and commits nothing past it',
    rigged(one, async rig => {
      await append(rig, range(0, 5))
      const { started, has, consumer } = member(rig, { graceMs: 3000, concurrency: 2 }, ({ value, signal }) => {
        return value === 2 && new Promise(resolve => signal.addEventListener('abort', resolve))
      })
      await has(4)
      assert.equal(Math.round((await msOf(rig, consumer.stop())) / 100), 30)
      assert.deepEqual([started[2]?.record.signal.reason.code, await committed(rig)], ['CANCELLED', [2]])
    }),
  )

  it(
    'does not wait for a backoff',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const { errors, consumer } = member(rig, { backoff: () => 15_000 }, ({ value }) => assert.equal(value, 0))
      await rig.until(() => errors.length === 1)
      assert.ok((await msOf(rig, consumer.stop())) < 100)
      assert.deepEqual(await committed(rig), [1])
    }),
  )

  it(
    'in a handler, or through the signal, starts no further handler',
    rigged(one, async rig => {
      await append(rig, range(0, 100))
      const topic = rig.connect().topic('t')
      const controller = new AbortController()
      const seen = [] as unknown[]
      const first: Consumer = topic.consume(({ value }) => void (seen.push(value) === 3 && first.stop()), {
        group: 'g',
      })
      await first.done
      await topic.consume(({ value }) => seen.push(value) === 5 && controller.abort(), {
        group: 'g',
        signal: controller.signal,
      }).done
      await topic.consume(({ value }) => seen.push(value), { group: 'g', signal: controller.signal }).done
      assert.deepEqual([seen, await committed(rig)], [range(0, 5), [5]])
    }),
  )

  it(
    'does not wait for a join that the coordinator holds back, and leaves no member behind',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const slow = member(rig, { graceMs: 10_000 }, untilAborted)
      await slow.joined()
      const { consumer } = member(rig)
      await rig.sleep(4000)
      assert.equal(consumer.status.state, 'joining')
      assert.ok((await msOf(rig, consumer.stop())) < 100)
      await rig.sleep(10_000)
      assert.deepEqual([slow.share(), slow.started.length], [['t-0', 't-1'], 2])
    }),
  )

  it(
    'close() lets a running handler produce, and commits its record',
    rigged({ topics: { t: 1, out: 1 } }, async rig => {
      await append(rig, [0, 1])
      const { kafka, started } = member(rig, {}, async ({ value }): Promise<void> => {
        await rig.sleep(1000)
        await kafka.topic('out').produce({ value })
      })
      await rig.until(() => started.length === 1)
      await kafka.close()
      assert.deepEqual([await rig.values('out'), await committed(rig)], [[0], [1]])
      assert.throws(() => kafka.topic('t').consume(() => {}, { group: 'g' }), { code: 'CLOSED' })
    }),
  )

  // platformatic/kafka#408
  const outages = {
    'is silent': cutOff,
    'refuses connections': (rig: Rig) => rig.network.refusing.add(1) && rig.network.cut(),
  }
  for (const [how, begin] of Object.entries(outages)) {
    it(
      `close() ends in its time limit while the broker ${how}, and reports the failed commit`,
      rigged(one, async rig => {
        await append(rig, [0, 1])
        const { kafka, consumer, has, errors } = member(rig, {}, ({ value }) => value === 1 && never())
        await has(1)
        begin(rig)
        assert.ok((await msOf(rig, kafka.close({ timeoutMs: 3000 }))) <= 3000)
        await consumer.done
        assert.ok(errors.some(({ message }) => /last commit .* failed/.test(message)))
      }),
    )

    it(
      `ends at once if the broker ${how} from the start`,
      rigged(one, async rig => {
        begin(rig)
        const { consumer, codes } = member(rig)
        await rig.sleep(15_000)
        assert.deepEqual([await msOf(rig, consumer.stop()), codes()], [0, ['UNREACHABLE']])
      }),
    )
  }
})

describe('hooks', () => {
  it(
    'onAssigned runs before the first handler, and onRevoked after the last commit',
    rigged(one, async rig => {
      await append(rig, [0])
      const events: unknown[] = []
      const onAssigned = (partitions: unknown) => rig.sleep(1000).then(() => events.push(partitions))
      const onRevoked = async (...given: unknown[]) => events.push(await committed(rig), ...given)
      const { has, consumer } = member(rig, { onAssigned, onRevoked }, () => events.push('handler'))
      await has(1)
      await consumer.stop()
      const partitions = [{ topic: 't', partition: 0 }]
      assert.deepEqual(events, [partitions, 'handler', [1], partitions, { isLost: false }])
    }),
  )

  it(
    'an onAssigned that throws is reported and retried, and no record is handled until then',
    rigged(one, async rig => {
      await append(rig, [0])
      let calls = 0
      const { has, errors } = member(rig, { onAssigned: () => assert.ok(++calls > 3) }, () => assert.equal(calls, 4))
      await has(1)
      assert.deepEqual(
        errors.map(({ code }) => code),
        Array(3).fill('HANDLER_FAILED'),
      )
    }),
  )

  for (const [hook, how, body] of [
    ['onAssigned', 'hangs', never],
    ['onRevoked', 'hangs', never],
    ['onRevoked', 'throws', () => assert.fail()],
  ] as const) {
    it(
      `an ${hook} that ${how} is reported, and holds up a rebalance or a stop for graceMs at most`,
      rigged(two, async rig => {
        const first = member(rig, { graceMs: 2000, [hook]: body })
        await rig.until(() => first.share().length === 2)
        assert.ok((await msOf(rig, member(rig).joined())) < 6000)
        assert.deepEqual([first.share().length, first.codes()], [1, ['HANDLER_FAILED']])
        assert.ok((await msOf(rig, first.consumer.stop())) < 2100)
      }),
    )
  }

  it(
    'close() ends in its time limit although both hooks hang',
    rigged(one, async rig => {
      const { kafka, share } = member(rig, { onAssigned: never, onRevoked: never })
      await rig.until(() => share().length === 1)
      assert.ok((await msOf(rig, kafka.close({ timeoutMs: 1000 }))) <= 1000)
    }),
  )
})

describe('errors', () => {
  // platformatic/kafka#374
  it(
    'heartbeats that keep failing reach onError, and a denial rejects done',
    rigged(one, async rig => {
      let errorCode: number = kafkaErrors.COORDINATOR_LOAD_IN_PROGRESS
      rig.network.on(apis.heartbeat, () => ({ errorCode }))
      const { errors, consumer } = member(rig)
      await rig.sleep(10_000)
      assert.deepEqual(
        errors.map(({ brokerError }) => brokerError),
        ['COORDINATOR_LOAD_IN_PROGRESS'],
      )
      errorCode = kafkaErrors.GROUP_AUTHORIZATION_FAILED
      await assert.rejects(consumer.done, { code: 'REFUSED', brokerError: 'GROUP_AUTHORIZATION_FAILED' })
      assert.deepEqual([errors.at(-1)?.code, consumer.status.state], ['REFUSED', 'stopped'])
    }),
  )

  it(
    'a session timeout that the broker refuses rejects done, with advice',
    rigged(one, async rig => {
      const { consumer } = member(rig, { sessionTimeoutMs: 1000 })
      await assert.rejects(consumer.done, { code: 'REFUSED', message: /group\.min\.session\.timeout\.ms/ })
    }),
  )
})

describe('ACLs', () => {
  const set = { 'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }
  const { TOPIC, GROUP } = resourceTypes
  const rule = (resourceType: number, resourceName: string, operation: number = operations.READ) => ({
    resourceType,
    resourceName,
    operation,
    patternType: patternTypes.LITERAL,
    principal: 'User:ANONYMOUS',
    host: '*',
    permission: permissions.ALLOW,
  })
  type Rule = ReturnType<typeof rule>
  const change = (rig: Rig, additions: Rule[], removals: Rule[] = []) =>
    rig.cluster.shared.security.change({ do: 'changeAcls', additions, removals })
  const readTopic = rule(TOPIC, 't')
  const readGroup = rule(GROUP, 'g')
  const withAcls = (rules: Rule[], test: (rig: Rig) => Promise<void>) =>
    rigged({ set }, async rig => {
      for (const name of ['t', 'dead']) await rig.cluster.shared.add(name)
      await change(rig, rules)
      await test(rig)
    })

  it(
    'consuming needs only Read on the topic and on the group',
    withAcls([readTopic, readGroup], async rig => {
      const { errors, joined, has, consumer } = member(rig, { from: 'latest' })
      await joined()
      await append(rig, [0, 1])
      await has(2)
      await consumer.stop()
      assert.deepEqual([errors, await committed(rig)], [[], [2]])
    }),
  )

  for (const [lacking, rules, brokerError] of [
    ['the group', [readTopic], 'GROUP_AUTHORIZATION_FAILED'],
    ['the topic', [readGroup], 'TOPIC_AUTHORIZATION_FAILED'],
    [
      'a topic that the user may describe',
      [readGroup, rule(TOPIC, 't', operations.DESCRIBE)],
      'TOPIC_AUTHORIZATION_FAILED',
    ],
  ] as const) {
    it(
      `done rejects without Read on ${lacking}`,
      withAcls([...rules], async rig => {
        await assert.rejects(member(rig).consumer.done, { code: 'REFUSED', brokerError })
      }),
    )
  }

  it(
    'done rejects when Read is taken away',
    withAcls([readTopic, readGroup], async rig => {
      const { joined, consumer } = member(rig)
      await joined()
      await change(rig, [], [readTopic])
      await assert.rejects(consumer.done, { code: 'REFUSED', topic: 't' })
    }),
  )

  it(
    'a record waits and is reported until the user has Write on the topic of dead letters',
    withAcls([readTopic, readGroup], async rig => {
      await append(rig, [0, { value: '{' }, 2])
      const { handled, codes, has } = member(rig, { deadLetters: 'dead' })
      await rig.sleep(5000)
      assert.deepEqual([handled, codes(), await committed(rig)], [[0], ['INVALID_RECORD', 'REFUSED'], [1]])
      await change(rig, [rule(TOPIC, 'dead', operations.WRITE)])
      await has(2)
      assert.equal((await rig.records('dead')).length, 1)
    }),
  )
})

it(
  'a consumer of several topics decodes each with its own codec, and commits each',
  rigged({ topics: { t: 1, u: 1 } }, async rig => {
    await append(rig, [1])
    await append(rig, [2, 3], { topic: 'u' })
    const kafka = rig.connect()
    const seen = [] as unknown[]
    const t = kafka.topic<number>('t')
    const u = kafka.topic('u', { codec: 'string' })
    const consumer = kafka.consume(
      [t, u],
      record => seen.push([record.topic, t.owns(record) ? record.value?.toFixed(1) : record.value]),
      { group: 'g' },
    )
    await rig.until(() => seen.length === 3)
    await consumer.stop()
    assert.deepEqual(seen.toSorted(), [
      ['t', '1.0'],
      ['u', '2'],
      ['u', '3'],
    ])
    assert.deepEqual([await committed(rig), await committed(rig, 'u')], [[1], [2]])
    for (const topics of [[], [t, t], [rig.connect().topic('t')]]) {
      assert.throws(() => kafka.consume(topics, () => {}, { group: 'g' }), { code: 'USAGE' })
    }
  }),
)
