import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { append } from '../testing/consumers.ts'
import { rigged } from '../testing/rig.ts'

const loggerOf = (write: (line: string) => unknown) => ({
  debug: (message: string) => write(`debug ${message}`),
  info: (message: string) => write(`info ${message}`),
  warn: (message: string) => write(`warn ${message}`),
})

describe('a logger', () => {
  it(
    'gets connections, retries, rebalances, and the errors that no onError gets',
    rigged({ topics: { t: 2 } }, async rig => {
      const lines: string[] = []
      const topic = rig.connect({ logger: loggerOf(line => lines.push(line)) }).topic('t')
      await append(rig, [1])
      const consumer = topic.consume(({ attempt }) => assert.ok(attempt > 1, 'too early'), { group: 'g' })
      await consumer.ready
      await rig.sleep(1000)
      rig.network.cut()
      await rig.sleep(1000)
      await consumer.stop()
      const expected = [
        /^debug Connecting to \S+\.$/,
        /^info The consumer of the group g has joined as \S+, in generation 1\.$/,
        /^info .* has got t \[0,1\]\.$/,
        /^warn The handler failed for offset 0 of t-0: too early$/,
        /^debug Retrying: .*closed the connection/,
        /^info .* has given up t \[0,1\]\.$/,
      ]
      for (const pattern of expected)
        assert.ok(
          lines.some(line => pattern.test(line)),
          `${pattern} in ${lines}`,
        )
      assert.deepEqual(rig.warnings, [])
    }),
  )

  it(
    'does not stop the client by throwing',
    rigged({ topics: { t: 1 } }, async rig => {
      const kafka = rig.connect({ logger: loggerOf(() => assert.fail('broken')) })
      await kafka.topic('t').produce({ value: 1 })
      assert.match(String(rig.warnings[0]), /broken/)
    }),
  )

  it(
    'is refused if it lacks a level',
    rigged({}, async rig => assert.throws(() => rig.connect({ logger: { info() {} } as never }), { code: 'CONFIG' })),
  )
})
