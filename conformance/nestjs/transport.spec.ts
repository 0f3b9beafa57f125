import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { it } from 'node:test'
import { BadRequestException, Controller, Module, type Type, UseFilters } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import {
  ClientKafka,
  ClientsModule,
  Ctx,
  EventPattern,
  KafkaContext,
  KafkaRetriableException,
  MessagePattern,
  Payload,
  RpcException,
  ServerKafka,
  Transport,
} from '@nestjs/microservices'
import { HealthCheckService, TerminusModule } from '@nestjs/terminus'
import { Test } from '@nestjs/testing'
import { concat, EMPTY, finalize, lastValueFrom, NEVER, of, toArray } from 'rxjs'
import { type EmbeddedBroker, startBroker } from 'tidelog'
import { underFaults } from 'tidelog/testing'
import {
  checkKafka,
  DeliveryContext,
  InvalidRecordError,
  KafkaClient,
  type KafkaClientOptions,
  KafkaFilter,
  KafkaServer,
  type KafkaServerOptions,
} from 'tidelog-nestjs/kafka'
import { atEnd, brokerFor, logged, logger, startProgram, until, valuesOf } from './support.js'

process.env.KAFKAJS_NO_PARTITIONER_WARNING = '1'

type Broker = Pick<EmbeddedBroker, 'bootstrap'>
const groupId = 'math'
const wait = { timeoutMs: 60_000 }

const ourServer = ({ bootstrap }: Broker, consumer: Partial<KafkaServerOptions['consumer']> = {}) =>
  new KafkaServer({ client: { brokers: [bootstrap] }, consumer: { groupId, ...consumer } })
const kafkajsOptions = ({ bootstrap }: Broker) => ({
  client: { brokers: [bootstrap] },
  consumer: { groupId, heartbeatInterval: 100, maxWaitTimeInMs: 50 },
})

function ourClient({ bootstrap }: Broker, options: Partial<KafkaClientOptions> = {}) {
  const client = new KafkaClient({ client: { brokers: bootstrap }, ...options })
  atEnd(() => client.close())
  return client
}

async function listen(strategy: KafkaServer | ServerKafka, ...controllers: Type[]) {
  @Module({ controllers })
  class AppModule {}
  const app = await NestFactory.createMicroservice(AppModule, { strategy, logger })
  atEnd(() => app.close())
  await app.listen()
  return app
}

const ask = (client: KafkaClient | ClientKafka, pattern: string, data: unknown) =>
  lastValueFrom(client.send(pattern, data).pipe(toArray()))

@Controller()
class Doubler {
  @MessagePattern('double', Transport.KAFKA)
  double(@Payload() { n }: { n: number }) {
    return { n: n * 2 }
  }
}

for (const [from, to] of [
  ['kafkajs', 'kafkajs'],
  ['kafkajs', 'tidelog'],
  ['tidelog', 'kafkajs'],
  ['tidelog', 'tidelog'],
]) {
  it(`a client on ${from} and a server on ${to} exchange events, replies, streams and errors`, async t => {
    const broker = await brokerFor(t)
    const events: unknown[] = []
    @Controller()
    class Handlers {
      @EventPattern('note')
      note(@Payload() value: unknown, @Ctx() context: KafkaContext) {
        const { key, headers, offset } = context.getMessage()
        // Nest 11's context has no method for it.
        if (to === 'tidelog') assert.deepEqual(context.getArgByIndex(6), key === null ? undefined : headers)
        events.push([context.getTopic(), context.getPartition(), offset, key, value, headers])
      }
      @MessagePattern('ask')
      ask(@Payload() kind: string) {
        if (kind === 'refusal') throw new RpcException('not today')
        if (kind === 'bug') throw new Error('secret')
        if (kind === 'stream') return of('a', 'b', 'c')
        if (kind === 'record') return { key: 'k', value: [1], headers: { h: '1' } }
        return kind === 'number' ? 7 : undefined
      }
    }
    for (const topic of ['note', 'ask', 'ask.reply']) await broker.createTopic(topic, { partitions: 1 })
    await listen(to === 'kafkajs' ? new ServerKafka(kafkajsFromStart(broker)) : ourServer(broker), Handlers)
    const client = from === 'kafkajs' ? new ClientKafka(kafkajsFromStart(broker)) : ourClient(broker)
    atEnd(() => client.close())
    client.subscribeToResponseOf('ask')
    await client.connect()

    await lastValueFrom(client.emit('note', { key: { id: 1 }, value: { a: 1 }, headers: { source: 'web' } }))
    await lastValueFrom(client.emitBatch('note', { messages: ['text', Buffer.from([0, 255])] }))
    await until(() => events.length === 3)
    assert.deepEqual(events, [
      ['note', 0, '0', { id: 1 }, { a: 1 }, { source: 'web' }],
      ['note', 0, '1', null, 'text', {}],
      ['note', 0, '2', null, Buffer.from([0, 255]), {}],
    ])
    assert.deepEqual(await ask(client, 'ask', 'number'), ['7'])
    assert.deepEqual(await ask(client, 'ask', 'nothing'), [null])
    assert.deepEqual(await ask(client, 'ask', 'record'), [[1]])
    assert.deepEqual(await ask(client, 'ask', 'stream'), ['a', 'b', 'c'])
    await assert.rejects(ask(client, 'ask', 'refusal'), { status: 'error', message: 'not today' })
    await assert.rejects(ask(client, 'ask', 'bug'), { status: 'error', message: 'Internal server error' })
  })
}

/** kafkajs fixes its start only after `listen` has resolved. */
function kafkajsFromStart(broker: Broker) {
  return { ...kafkajsOptions(broker), subscribe: { fromBeginning: true } }
}

it('a rolling deploy mixes servers of both kinds in one group, and each event is handled', async t => {
  const broker = await brokerFor(t)
  await broker.createTopic('note', { partitions: 4 })
  const handled = { kafkajs: new Set<string>(), tidelog: new Set<string>() }
  const controllerOf = (kind: keyof typeof handled) => {
    @Controller()
    class Notes {
      @EventPattern('note')
      note(value: string) {
        handled[kind].add(value)
      }
    }
    return Notes
  }
  const sent: string[] = []
  const round = async (name: string) => {
    for (let partition = 0; partition < 4; partition++) {
      sent.push(name + partition)
      await broker.produce('note', { value: name + partition }, { partition })
    }
    await broker.waitForLag('math-server', 0, wait)
    return Object.values(handled).map(values => [...values].filter(value => value.startsWith(name)).length)
  }
  const old = await listen(new ServerKafka(kafkajsFromStart(broker)), controllerOf('kafkajs'))
  assert.deepEqual(await round('before'), [4, 0])
  await listen(ourServer(broker), controllerOf('tidelog'))
  assert.deepEqual(await round('during'), [2, 2])
  await old.close()
  assert.deepEqual(await round('after'), [0, 4])
  assert.equal(handled.kafkajs.size + handled.tidelog.size, sent.length)
})

for (const partitions of [1, 3]) {
  it(`five callers get their own replies from ${partitions} partitions, while servers and callers restart`, async t => {
    const broker = await brokerFor(t)
    await broker.createTopic('double', { partitions: 4 })
    await broker.createTopic('double.reply', { partitions })
    let server = await listen(ourServer(broker), Doubler)
    let isDeploying = true
    const callers = [0, 1, 2, 3, 4].map(async caller => {
      for (let n = caller * 1e6; isDeploying; ) {
        const client = ourClient(broker)
        const numbers = Array.from({ length: 8 }, () => n++)
        const replies = await Promise.all(numbers.map(n => ask(client, 'double', { key: String(n), value: { n } })))
        assert.deepEqual(
          replies,
          numbers.map(n => [{ n: n * 2 }]),
        )
        await client.close()
      }
    })
    const deploy = async () => {
      for (let restarts = 0; restarts < 2; restarts++) {
        const next = await listen(ourServer(broker), Doubler)
        await server.close()
        server = next
      }
      isDeploying = false
    }
    await Promise.all([deploy(), ...callers])
  })
}

it('callers spread over the partitions of their reply topic, and get replies after it has come back with fewer', async t => {
  const broker = await brokerFor(t)
  await broker.createTopic('double')
  await broker.createTopic('double.reply', { partitions: 16 })
  await listen(ourServer(broker, { concurrency: 10 }), Doubler)
  const clients = Array.from({ length: 10 }, () => ourClient(broker, { replyTimeoutMs: 30_000 }))
  const askAll = () =>
    Promise.all(clients.map(async (client, n) => assert.deepEqual(await ask(client, 'double', { n }), [{ n: n * 2 }])))
  await askAll()
  const used = new Set<number>()
  for await (const { partition } of broker.read('double.reply')) used.add(partition)
  assert.ok(used.size > 1)
  await broker.deleteTopic('double.reply')
  await askAll()
  await askAll()
})

it('a caller gets its reply from the next server, if the first is killed in the handler', async t => {
  const broker = await brokerFor(t)
  await broker.createTopic('slow')
  const first = await startProgram(broker)
  const reply = ask(ourClient(broker), 'slow', 'a')
  await until(() => first.lines.includes('request began'))
  first.child.kill('SIGKILL')
  const next = await startProgram(broker)
  await until(() => next.lines.includes('request began'))
  next.child.stdin.write('\n')
  assert.deepEqual(await reply, ['open'])
})

it('at SIGTERM, a running request is replied to and committed before its database is closed', async t => {
  const broker = await brokerFor(t)
  const { child, lines, ended } = await startProgram(broker)
  const reply = ask(ourClient(broker), 'slow', 'a')
  await until(() => lines.includes('request began'))
  child.kill('SIGTERM')
  await until(() => lines.includes('stopping'))
  child.stdin.write('\n')
  assert.deepEqual(await reply, ['open'])
  await ended
  await broker.waitForLag('program-server', 0, { topics: ['slow'] })
})

it('the process ends with a failure if its consumer is refused', async t => {
  const broker = await brokerFor(t)
  const { lines, ended } = await startProgram(broker)
  broker.faults.always('Heartbeat', { error: 'GROUP_AUTHORIZATION_FAILED' })
  assert.deepEqual(await ended, [1, null])
  assert.match(lines.join(), /GROUP_AUTHORIZATION_FAILED/)
})

it('a request that waits while the broker restarts gets its reply', async t => {
  const storage = { dir: mkdtempSync('data-') }
  let broker = await brokerFor(t, { storage })
  atEnd(() => broker.close())
  @Controller()
  class Restarter {
    hasRun = false
    @MessagePattern('restart')
    async restart() {
      if (this.hasRun) return 'restarted'
      this.hasRun = true
      const port = Number(broker.bootstrap.split(':')[1])
      await broker.close()
      broker = await startBroker({ storage, port })
      return 'restarted'
    }
  }
  await listen(ourServer(broker), Restarter)
  assert.deepEqual(await ask(ourClient(broker), 'restart', 'a'), ['restarted'])
})

it('a stream that a shutdown cuts off is not completed, and the next server sends it again', async t => {
  const broker = await brokerFor(t)
  let isUnsubscribed = false
  let rest = NEVER.pipe(finalize(() => (isUnsubscribed = true)))
  @Controller()
  class Streams {
    @MessagePattern('stream')
    stream() {
      return concat(of('a'), rest)
    }
  }
  const first = await listen(ourServer(broker, { graceMs: 50 }), Streams)
  const replies = ask(ourClient(broker), 'stream', 'a')
  await until(async () => (await valuesOf(broker, 'stream.reply').catch(() => [])).length === 1)
  await first.close()
  assert.ok(isUnsubscribed)
  rest = EMPTY
  await listen(ourServer(broker), Streams)
  assert.deepEqual(await replies, ['a', 'a'])
})

it('a reply that cannot be stored fails its own request, and later requests go on', async t => {
  const broker = await brokerFor(t, { configs: { 'auto.create.topics.enable': 'false' } })
  @Controller()
  class Sizes {
    @MessagePattern('size')
    size(length: string) {
      return length === 'bigint' ? { n: 1n } : 'x'.repeat(Number(length))
    }
  }
  await broker.createTopic('size', { partitions: 1 })
  await listen(ourServer(broker), Sizes)
  const client = ourClient(broker)
  for (const data of ['2000000', 'bigint'])
    await assert.rejects(ask(client, 'size', data), { message: 'Internal server error' })
  for (const [topic, partition] of [
    ['no such name', '0'],
    ['missing', '0'],
    ['size.reply', '99'],
    ['size.reply', 'first'],
    ['size', '0'],
  ]) {
    const headers = { kafka_correlationId: 'a', kafka_replyTopic: topic, kafka_replyPartition: partition }
    await broker.produce('size', { value: '1', headers })
  }
  assert.deepEqual(await ask(client, 'size', '2'), ['xx'])
  assert.equal((await valuesOf(broker, 'size')).length, 8)
})

it('a request fails if no reply comes in time, and when its client closes', async t => {
  const broker = await brokerFor(t)
  await assert.rejects(ask(ourClient(broker, { replyTimeoutMs: 100 }), 'late', 'a'), { code: 'TIMED_OUT' })
  const client = ourClient(broker)
  const failed = assert.rejects(ask(client, 'unheard', 'b'), { code: 'CLOSED' })
  await until(async () => (await valuesOf(broker, 'unheard').catch(() => [])).length === 1)
  await client.close()
  await failed
})

it('a shutdown stores the events that were emitted and not awaited, in order', async t => {
  const broker = await brokerFor(t)
  await broker.createTopic('note', { partitions: 1 })
  const options = { client: { brokers: broker.bootstrap } }
  const useFactory = () => ({ customClass: KafkaClient, options })
  const imports = [ClientsModule.registerAsync([{ name: 'NOTES', useFactory }])]
  const app = await Test.createTestingModule({ imports }).compile()
  for (const value of ['a', 'b', 'c']) app.get<KafkaClient>('NOTES').emit('note', value)
  await app.close()
  assert.deepEqual(await valuesOf(broker, 'note'), ['a', 'b', 'c'])
})

it('an event that fails and is not awaited is logged', async t => {
  ourClient(await brokerFor(t)).emit('note', 'x'.repeat(2e6))
  await until(() => logged.join().includes('An event for note failed'))
})

it('a failing event is retried, and an invalid one becomes a dead letter', async t => {
  const broker = await brokerFor(t)
  for (const topic of ['note', 'dead']) await broker.createTopic(topic, { partitions: 1 })
  const runs: string[] = []
  @Controller()
  @UseFilters(KafkaFilter)
  class Notes {
    @EventPattern('note')
    note(@Payload() value: string, @Ctx() context: DeliveryContext) {
      const { attempt } = context.getDelivery()
      runs.push(`${value} ${attempt}`)
      if (value === 'invalid') throw new InvalidRecordError('no amount')
      if (value === 'refused') throw new BadRequestException(['too short'])
      if (attempt === 1) throw new Error('no database')
    }
    @MessagePattern('check')
    check() {
      throw new InvalidRecordError('secret')
    }
  }
  await listen(ourServer(broker, { deadLetters: 'dead' }), Notes)
  for (const value of ['invalid', 'failing', 'refused']) await broker.produce('note', { value })
  await broker.waitForLag('math-server', 0, { ...wait, topics: ['note'] })
  assert.deepEqual(runs, ['invalid 1', 'failing 1', 'failing 2', 'refused 1'])
  await assert.rejects(ask(ourClient(broker), 'check', 'a'), { message: 'Internal server error' })
  assert.deepEqual(await valuesOf(broker, 'dead'), ['invalid', 'refused'])
})

it('a request runs again after a KafkaRetriableException', async t => {
  const broker = await brokerFor(t)
  @Controller()
  @UseFilters(KafkaFilter)
  class Flaky {
    @MessagePattern('flaky')
    flaky(@Ctx() context: DeliveryContext) {
      if (context.getDelivery().attempt === 1) throw new KafkaRetriableException('no database')
      return 'done'
    }
  }
  await listen(ourServer(broker), Flaky)
  assert.deepEqual(await ask(ourClient(broker), 'flaky', 'a'), ['done'])
})

it('a postponed request is replied to only by its next run', async t => {
  const broker = await brokerFor(t)
  @Controller()
  class Busy {
    runs = 0
    @MessagePattern('busy')
    busy(@Ctx() context: DeliveryContext) {
      return ++this.runs === 1 ? context.postpone(10) : `attempt ${context.getDelivery().attempt}`
    }
  }
  await listen(ourServer(broker), Busy)
  assert.deepEqual(await ask(ourClient(broker), 'busy', 'a'), ['attempt 1'])
})

it('a RegExp finds a later topic, and does not take the replies to its requests', async t => {
  const broker = await brokerFor(t)
  const topics: string[] = []
  @Controller()
  class Any {
    @MessagePattern(/^math\./)
    any(@Ctx() context: KafkaContext) {
      topics.push(context.getTopic())
      return 'done'
    }
  }
  await listen(ourServer(broker), Any)
  assert.deepEqual(await ask(ourClient(broker), 'math.sum', 'a'), ['done'])
  await broker.waitForLag('math-server', 0, { ...wait, topics: ['math.sum', 'math.sum.reply'] })
  assert.deepEqual(topics, ['math.sum'])
})

it('a new group skips the records from before its start, and misses none after `listen`', async t => {
  const broker = await brokerFor(t)
  await broker.createTopic('note', { partitions: 1 })
  await broker.produce('note', { value: 'old' })
  const values: string[] = []
  @Controller()
  class Notes {
    @EventPattern('note')
    note(value: string) {
      values.push(value)
    }
  }
  await listen(ourServer(broker), Notes)
  await broker.produce('note', { value: 'new' })
  await until(() => values.length > 0)
  assert.deepEqual(values, ['new'])
})

it("both sides use the application's own serializers", async t => {
  const broker = await brokerFor(t)
  const client = { brokers: broker.bootstrap }
  const serializer = { serialize: async ({ n }: { n: number }) => ({ value: Buffer.from([n]) }) }
  const parser = { keepBinary: true }
  const requests = {
    deserialize: ({ value, topic }: { value: Buffer; topic: string }) => ({ pattern: topic, data: { n: value[0] } }),
  }
  const replies = { deserialize: ({ value }: { value: Buffer }) => ({ response: value[0], isDisposed: true }) }
  await listen(new KafkaServer({ client, consumer: { groupId }, serializer, parser, deserializer: requests }), Doubler)
  assert.deepEqual(await ask(ourClient(broker, { serializer, parser, deserializer: replies }), 'double', { n: 4 }), [8])
})

it('options of kafkajs are refused with advice, and a refused login fails the start', async t => {
  const broker = await brokerFor(t)
  const client = { brokers: broker.bootstrap }
  const consumer = { groupId }
  assert.throws(() => new KafkaServer({ client, consumer, subscribe: {} } as never), /use consumer.from/)
  assert.throws(() => new KafkaServer({ client, consumer: { group: 'a' } } as never), /consumer.groupId/)
  const unknown = { client, consumer: { groupId, retry: {} } }
  assert.throws(() => new KafkaServer(unknown), /no option retry; it has groupId, from/)
  assert.throws(() => new KafkaClient({ client, consumer }), /a client has no group/)
  await assert.rejects(listen(ourServer(broker, { transactional: true }), Doubler), /sends no replies/)
  await broker.addUser('ada', 'right')
  const refused = new KafkaServer({ client: { ...client, user: 'ada', password: 'wrong' }, consumer })
  await assert.rejects(listen(refused, Doubler), { code: 'REFUSED' })
})

it('Terminus shows a server as up only while it listens and a broker responds', async t => {
  const broker = await brokerFor(t)
  const health = (
    await Test.createTestingModule({ imports: [TerminusModule] })
      .setLogger(logger)
      .compile()
  ).get(HealthCheckService)
  const server = ourServer(broker)
  const client = ourClient(broker)
  const check = (timeoutMs: number) =>
    health.check([() => checkKafka('server', server, { timeoutMs }), () => checkKafka('client', client, { timeoutMs })])
  const down = (timeoutMs: number) =>
    check(timeoutMs).then(
      () => [],
      ({ response }) => Object.keys(response.error),
    )
  assert.deepEqual(await down(30_000), ['server'])
  await listen(server, Doubler)
  assert.deepEqual(await down(30_000), [])
  const fault = broker.faults.always('*', { drop: true })
  assert.deepEqual(await down(100), ['server', 'client'])
  fault.remove()
})

it('an application that starts once gets its replies after each reset', async t => {
  const broker = await brokerFor(t)
  await broker.createTopic('double')
  const empty = await broker.snapshot()
  await listen(ourServer(broker), Doubler)
  const client = ourClient(broker, { replyTimeoutMs: 30_000 })
  for (const snapshot of [empty, empty, undefined, undefined]) {
    for (const n of [1, 2]) assert.deepEqual(await ask(client, 'double', { n }), [{ n: n * 2 }])
    await broker.reset(snapshot)
  }
  // With one request in each test, a reply topic that began anew would soon end at the client's position.
  for (const n of [1, 2, 3]) {
    assert.deepEqual(await ask(client, 'double', { n }), [{ n: n * 2 }])
    await broker.reset()
  }
})

it('a caller gets its reply under each fault of the reruns', async t => {
  const broker = await brokerFor(t)
  await broker.createTopic('double')
  await listen(ourServer(broker), Doubler)
  const client = ourClient(broker, { replyTimeoutMs: 30_000 })
  await ask(client, 'double', { n: 0 })
  let runs = 0
  const test = async () => {
    runs++
    assert.deepEqual(await ask(client, 'double', { n: 1 }), [{ n: 2 }])
    await broker.waitForLag('math-server', 0, wait)
  }
  await underFaults(test, { broker })
  assert.ok(runs > 4, `${runs} runs`)
})
