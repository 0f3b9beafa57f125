/** Produce requests to brokers that behave unlike tidelog. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }

it(
  'a call waits for a starting broker, which lists no brokers and refuses to create the topic',
  rigged(one, async rig => {
    const topics = [{ name: 't', errorCode: kafkaErrors.INVALID_REPLICATION_FACTOR, partitions: [] }]
    rig.network.on(apis.metadata, () => (rig.nowMs < 20_000 ? { brokers: [], topics } : undefined))
    await rig.connect().topic('t').produce({ value: 1 })
    assert.deepEqual(await rig.values('t'), [1])
    assert.match(String(rig.warnings[0]), /lists no brokers/)
  }),
)
