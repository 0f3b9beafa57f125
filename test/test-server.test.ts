/** `tidelog test-server`, as a program in another language uses it. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { it } from 'node:test'
import { buildBatch } from '../src/wire/build-batch.ts'
import { Cli } from './support/cli.ts'
import { KafkaClient } from './support/kafka-client.ts'
import { root } from './support/source.ts'

async function serve(options?: object) {
  const command = new Cli('').start(['test-server', ...(options ? ['--options', JSON.stringify(options)] : [])])
  const lines = createInterface({ input: command.child.stdout })[Symbol.asyncIterator]()
  const next = async () => JSON.parse(String((await lines.next()).value))
  const send = (line: string) => {
    command.child.stdin.write(`${line}\n`)
    return next()
  }
  return {
    addresses: await next(),
    send,
    child: command.child,
    async call(call: string, ...args: unknown[]) {
      const { result, error } = await send(JSON.stringify({ call, args }))
      if (error) throw Object.assign(new Error(error.message), error)
      return result
    },
    async [Symbol.asyncDispose]() {
      command.child.stdin.end()
      const { code, stderr } = await command.ended()
      assert.deepEqual([code, stderr], [0, ''])
    },
  }
}

const connect = ({ bootstrap }: { bootstrap: string }) => KafkaClient.connect(Number(bootstrap.split(':')[1]))

it('`tidelog test-server` serves the embedded API as JSON lines, survives a bad line, and exits when its input ends', async () => {
  await using server = await serve({ now: 1000 })
  const { call, send, addresses } = server
  assert.match(addresses.bootstrap, /^127\.0\.0\.1:\d+$/)
  assert.deepEqual(await (await fetch(`${addresses.schemaRegistry}/subjects`)).json(), [])
  for (const line of ['{', '[]', '{"call":"constructor"}', '{"call":"reset","arguments":[1]}', '{"call":"produce"}'])
    assert.equal((await send(line)).error.code, 'USAGE', line)
  assert.match((await send('{"id":7,"call":"createTopik"}')).error.message, /did you mean createTopic/)
  assert.deepEqual(await send('{"id":"a","call":"createTopic","args":["t"]}\r'), { id: 'a', result: null })

  await call('produce', 't', { key: 'k', valueBase64: '/w==', headers: { h: 'v' }, timestampMs: 5 })
  const record = { topic: 't', partition: 0, offset: 0, timestampMs: 5, key: 'k', valueBase64: '/w==' }
  const snapshot = await call('snapshot')
  await call('reset')
  await assert.rejects(call('read', 't'), { code: 'NOT_FOUND' })
  await call('reset', snapshot)
  assert.deepEqual(await call('read', 't', { count: 1 }), [{ ...record, headers: [{ key: 'h', value: 'v' }] }])
  await assert.rejects(call('read', 't', { count: 2, timeoutMs: 20 }), { code: 'TIMED_OUT' })
  await call('clock.advance', 3_600_000)
  assert.ok((await call('clock.now')) >= 3_601_000)

  await using client = await connect(addresses)
  const fault = await call('faults.once', 'Produce', { loseResponse: true })
  await assert.rejects(client.produce('t', 0, buildBatch([{ value: 'stored' }])), /closed the connection/)
  assert.deepEqual([await call('faults.met', fault), (await call('read', 't')).length], [1, 2])

  await assert.rejects(call('newBroker', { wrong: 1 }), { code: 'CONFIG' })
  assert.equal((await call('read', 't')).length, 2)
  await call('newBroker')
  await assert.rejects(call('read', 't'), { code: 'NOT_FOUND' })
})

it('`tidelog test-server` merges the configs of a `newBroker` call with those from --options', async () => {
  await using server = await serve({ configs: { 'num.partitions': 3 } })
  await server.call('newBroker', { configs: { 'auto.create.topics.enable': false } })
  await server.call('createTopic', 't')
  assert.equal((await server.call('produce', 't', { value: 'x' }, { partition: 2 }))[0].partition, 2)
})

it('`tidelog test-server` can run a cluster, and sends each call to a running broker', async () => {
  await using server = await serve({ brokers: 3 })
  assert.equal(server.addresses.brokers.length, 3)
  await server.call('createTopic', 't')
  await server.call('kill', 1)
  await server.call('produce', 't', { value: 'x' })
  assert.equal((await server.send('{"call":"read","args":["t"],"broker":3}')).result.length, 1)
  assert.equal((await server.send('{"call":"calls","broker":1}')).error.code, 'CLOSED')
  await assert.rejects(server.call('reset'), /A cluster has no call/)
})

it("`tidelog test-server` reruns another process's test with injected faults, and says which run failed", async () => {
  await using server = await serve()
  let step = await server.call('underFaults', { kinds: ['lost-response'] })
  const stored = []
  while (step.run) {
    await server.call('createTopic', 't')
    for (let isStored = false; !isStored; ) {
      await using client = await connect(step.run)
      isStored = await client
        .produce('t', 0, buildBatch([{ value: 'x', timestampMs: Date.now() }]))
        .then(Boolean, () => false)
    }
    stored.push((await server.call('read', 't')).length)
    step = await server.call('endRun', stored.at(-1) === 1 ? null : {})
  }
  assert.deepEqual(stored, [1, 2, 2, 1])
  assert.partialDeepStrictEqual(step.failure, { run: 3, fault: 'lost-response/topic1/record1' })
  await assert.rejects(server.call('endRun'), /No run is in progress/)
  await server.call('underFaults')
})

it('`tidelog test-server` exits when its parent dies, although another process holds its input open', async () => {
  const parent = spawn('sh', ['-c', '"$0" test-server <&3 & wait', join(root, 'bin/tidelog')], {
    stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
  })
  const output = parent.stdout as NodeJS.ReadableStream
  await once(output, 'data')
  parent.kill('SIGKILL')
  await once(output, 'end')
  parent.stdio[3]?.destroy()
})

it('`tidelog test-server` survives Ctrl-C, so that the teardown of a test still has its broker', async () => {
  await using server = await serve()
  for (const topic of ['a', 'b', 'c']) {
    server.child.kill('SIGINT')
    await server.call('createTopic', topic)
  }
})

it('`tidelog test-server` can reuse its current ports for a `newBroker` or `underFaults` call', async () => {
  await using server = await serve({ text: true })
  const portOf = (address: string) => Number(address.split(':')[1])
  const { bootstrap, text } = await server.call('newBroker', { text: portOf(server.addresses.text) })
  assert.equal(text, server.addresses.text)
  assert.equal((await server.call('underFaults', { broker: { port: portOf(bootstrap) } })).run.bootstrap, bootstrap)
})

it('`tidelog test-server` has a broker at its former address after reruns on a fixed port, also if they are refused', async () => {
  await using server = await serve()
  const broker = { port: Number(server.addresses.bootstrap.split(':')[1]) }
  await server.call('underFaults', { broker })
  await server.call('endRun')
  await server.call('createTopic', 't')
  await assert.rejects(server.call('underFaults', { broker, faultsMax: 0 }), { code: 'CONFIG' })
  assert.deepEqual(await server.call('addresses'), server.addresses)
  await server.call('createTopic', 'u')
  await using client = await connect(server.addresses)
  assert.equal((await client.produce('u', 0, buildBatch([{ value: 'x', timestampMs: Date.now() }]))).error, 'NONE')
})

it('`tidelog test-server` reruns a test on its current broker, over a connection that stays open', async () => {
  await using server = await serve()
  await server.call('createTopic', 't')
  await using client = await connect(server.addresses)
  const results = []
  let step = await server.call('underFaults', { broker: 'current', kinds: ['refusal'], requireFaults: true })
  for (; step.run; step = await server.call('endRun')) {
    assert.deepEqual(step.run, server.addresses)
    const { error } = await client.produce('t', 0, buildBatch([{ value: 'x', timestampMs: Date.now() }]))
    results.push(`${error} ${(await server.call('read', 't')).length}`)
  }
  assert.deepEqual(results, ['NONE 1', 'NONE 1', 'NOT_ENOUGH_REPLICAS 0'])
  assert.deepEqual([step.report.passed, step.failure], [['refusal/topic=t/record1'], null])
})

it('`tidelog test-server` reports a test that met no fault as failed, if faults are required', async () => {
  await using server = await serve()
  await server.call('underFaults', { requireFaults: true })
  const { failure } = await server.call('endRun')
  assert.deepEqual([failure.run, failure.fault], [null, null])
  assert.match(failure.explanation, /^No fault was possible/)
})

it('`tidelog test-server` also gives the warnings of reruns that end in a failure', async () => {
  await using server = await serve()
  let step = await server.call('underFaults', {})
  await server.call('createTopic', 't')
  await using client = await KafkaClient.connect(Number(step.run.bootstrap.split(':')[1]))
  await client.produce('t', 0, buildBatch([{ value: 'x', timestampMs: Date.now() }]))
  for (const failure of [null, null, {}]) step = await server.call('endRun', failure)
  assert.equal(step.failure.run, 3)
  assert.match(step.warnings.join(), /never met them: lost-response/)
})

it('`tidelog test-server` waits in a `read` with a count for a topic that a client creates later', async () => {
  await using server = await serve()
  await assert.rejects(server.call('read', 't', { count: 1, timeoutMs: 20 }), {
    code: 'TIMED_OUT',
    message: 'After 20 ms the topic t does not exist.',
  })
  const reading = server.call('read', 't', { count: 1, timeoutMs: 60_000 })
  await using client = await connect(server.addresses)
  await client.createTopic('t')
  await client.produce('t', 0, buildBatch([{ value: 'x', timestampMs: Date.now() }]))
  assert.equal((await reading)[0].value, 'x')
})

it('`tidelog test-server` names its own options in errors, and no flag of `tidelog start`', async () => {
  await using other = await serve()
  await using server = await serve()
  await assert.rejects(server.call('createTopic', 't', { configs: { 'tidelog.flush': 'store' } }), /stateless: true/)
  const port = Number(other.addresses.bootstrap.split(':')[1])
  const cases: [object, RegExp][] = [
    [{ configs: { 'log.dirs': 'data' } }, /the option storage/],
    [{ configs: { 'remote.log.storage.system.enable': true } }, /stateless: true/],
    [{ configs: { 'tidelog.http.address': 'localhost:1' } }, /the option http/],
    [{ brokers: 3, configs: { 'node.id': 0 } }, /numbered from 1/],
    [{ stateless: true, journalStore: 's3://bucket' }, /^journalStore must be a folder/],
    [{ port }, /another port for the option port$/],
    [{ http: port }, /another port for the option http$/],
    [{ text: port }, /another port for the option text$/],
    [{ brokers: 1, oneAddress: port }, /another port for the option oneAddress$/],
  ]
  for (const [options, expected] of cases) {
    const { error } = await server.send(JSON.stringify({ call: 'newBroker', args: [options] }))
    assert.match(error?.message, expected)
    assert.doesNotMatch(error.message, /--/)
  }
})

it('`tidelog test-server` explains an invalid argument in terms of JSON, not of JavaScript', async () => {
  await using server = await serve()
  await server.call('createTopic', 't')
  for (const from of ['yesterday', '2026-99-01', -1])
    await assert.rejects(server.call('read', 't', { from }), /an offset or a time such as '2026-/)
  assert.deepEqual(await server.call('read', 't', { from: '2026-01-31T12:00:00Z' }), [])
  await assert.rejects(server.call('read', 't', { timeout: 1 }), /did you mean timeoutMs/)
  await assert.rejects(server.call('produce', 't', { value: [1, 2] }), /bytes in valueBase64/)
  for (const name of ['maxFaults', 'max_faults'])
    await assert.rejects(server.call('underFaults', { [name]: 1 }), /did you mean faultsMax/)
})
