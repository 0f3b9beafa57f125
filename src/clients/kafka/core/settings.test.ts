/** The addresses and options of `connect`, and the arguments of a client's calls. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Kafka } from '../api/types.ts'
import { rigged } from '../testing/rig.ts'
import { settingsOf } from './settings.ts'

describe('connect', () => {
  it('takes addresses as a list or with commas, with IPv6 in brackets, and 9092 as the default port', () => {
    assert.deepEqual(settingsOf(['a.example:1, b.example', '[::1]:65535'], {}).seeds, [
      { host: 'a.example', port: 1 },
      { host: 'b.example', port: 9092 },
      { host: '::1', port: 65_535 },
    ])
  })

  it('refuses a wrong address, and says what to write', () => {
    const cases: [unknown[], RegExp][] = [
      [[undefined, '', ' , ', [], [9092], { brokers: ['a:1'] }], /needs the address.*connect\('localhost:9092'\)/],
      [['a:0', 'a:65536', 'a:', ':9092', 'a:b', '::1', 'a:1/path', '"a:1"'], /Write host:port/],
      [['kafka://a:1', 'ada:hunter2@a:1'], /^(?!.*hunter2).*not a URL/],
    ]
    for (const [addresses, message] of cases)
      for (const address of addresses)
        assert.throws(() => settingsOf(address as string, {}), { code: 'CONFIG', message })
  })

  it('refuses a wrong option, and names it', () => {
    const cases: [unknown, RegExp][] = [
      [null, /needs an object/],
      [{ timeout: 1 }, /no option timeout; it has .*timeoutMs/],
      [{ ssl: true }, /no option ssl; use tls/],
      [{ sasl: {} }, /use user and password, or token/],
      [{ tls: 'true' }, /tls must be true, false, or an object/],
      [{ clientId: 'x'.repeat(1001) }, /clientId must be a string/],
      [{ acks: 0 }, /acks must be 'all' or 1/],
      [{ compression: 'brotli' }, /compression must be one of .*zstd/],
      [{ bufferBytes: 10 }, /bufferBytes must be a whole number of at least 1024/],
      [{ timeoutMs: '5000' }, /timeoutMs must be a number of milliseconds/],
      [{ requestTimeoutMs: 0 }, /requestTimeoutMs must be/],
      [{ onError: console }, /onError must be a function/],
      [{ user: 'ada' }, /user and password must both/],
      [{ user: 'a\0b', password: 'c' }, /user and password must both/],
      [{ user: 'a', password: 'b', mechanism: 'plain' }, /mechanism must be one of .*PLAIN/],
      [{ user: 'a', password: 'b', token: 'c' }, /either a token, or user and password/],
      [{ token: Promise.resolve('a') }, /token must be a string or a function/],
      [{ tokenExtensions: { a: 'b' } }, /needs a token/],
      [{ token: 'a', tokenExtensions: { auth: 'b' } }, /tokenExtensions/],
      [{ token: 'a', tokenExtensions: { a: 'b\x01c' } }, /tokenExtensions/],
    ]
    for (const [options, message] of cases)
      assert.throws(() => settingsOf('a', options as never), { code: 'CONFIG', message })
  })
})

it(
  'a client refuses a wrong argument by its name, and sends nothing',
  rigged({}, async rig => {
    const kafka = rig.connect()
    const produce = (record: unknown, options?: unknown) => kafka.topic('t').produce(record as never, options as never)
    const open = (options: unknown) => kafka.topic('t', options as never)
    const create = (options: unknown) => kafka.createTopic('t', options as never)
    const circular: unknown[] = []
    circular.push(circular)
    const cases: [() => unknown, RegExp][] = [
      ...['', '..', 'a b', 'x'.repeat(250), undefined].map((name): [() => unknown, RegExp] => [
        () => kafka.topic(name as string),
        /name of a topic/,
      ]),
      [() => open({ serializer: 1 }), /no option serializer/],
      [() => open({ codec: 'avro' }), /codec must be 'json'/],
      [() => open({ keyCodec: { encode: String } }), /keyCodec must be .*encode and decode/],
      [() => open({ schema: { parse: String } }), /Standard Schema/],
      [() => open({ partitioner: 1 }), /partitioner must be a function/],
      [() => open({ compression: true }), /compression must be one of/],
      [() => produce(undefined), /A record needs an object/],
      [() => produce([{ value: 1 }, null]), /A record needs an object.*No record of this call is stored/],
      [() => produce({ amount: 3 }), /no option amount; it has key, value/],
      [() => produce({ value: 1, timestamp: '1' }), /use timestampMs/],
      [() => produce({ key: 'a' }), /needs a value.*give null/],
      [() => produce({ key: 7, value: 1 }), /key must be a string, not number/],
      [() => produce({ key: Buffer.of(255), value: 1 }), /key must be a string.* use keyCodec: 'bytes'\./],
      [() => produce({ value: Promise.resolve(1) }), /is a promise/],
      [() => produce({ value: Buffer.from('a') }), /use codec: 'bytes'/],
      [() => produce({ value: () => {} }), /cannot be written as JSON/],
      [() => produce({ value: { toJSON: () => assert.fail('no JSON') } }), /no JSON/],
      [() => produce({ value: circular }), /circular/],
      [() => open({ codec: 'bytes' }).produce({ value: {} as never }), /must be a string or a Uint8Array/],
      [() => produce({ value: 1, headers: 'a' }), /headers must be an object/],
      [() => produce({ value: 1, headers: ['a'] }), /pair of a name and a value/],
      [() => produce({ value: 1, headers: { retries: 3 } }), /header retries must be a string/],
      [() => produce({ value: 1, partition: -1 }), /partition must be a whole number/],
      [() => produce({ value: 1, timestampMs: new Date(Number.NaN) }), /timestampMs must be a whole number/],
      [() => produce({ value: 1 }, { acks: 1 }), /no option acks/],
      [() => produce({ value: 1 }, { timeoutMs: Number.NaN }), /timeoutMs must be a number/],
      [() => produce({ value: 1 }, { signal: new AbortController() }), /must be an AbortSignal/],
      [() => create({ numPartitions: 3 }), /no option numPartitions/],
      [() => create({ partitions: 0 }), /partitions must be a whole number/],
      [() => create({ replicationFactor: 40_000 }), /replicationFactor must be/],
      [() => create({ ifNotExists: 'yes' }), /true or false/],
      [() => kafka.close({ timeout: 1 } as Parameters<Kafka['close']>[0]), /no option timeout/],
    ]
    for (const [call, message] of cases) await assert.rejects(async () => call(), { code: 'USAGE', message })
    assert.deepEqual(rig.network.dialed, [])
  }),
)
