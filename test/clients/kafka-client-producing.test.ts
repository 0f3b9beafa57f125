/** `tidelog/kafka` produces over real sockets, and with OpenTelemetry's real packages. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import {
  context,
  propagation,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  trace,
} from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { W3CTraceContextPropagator } from '@opentelemetry/core'
import { collect } from '../../src/clients/kafka/testing/consumers.ts'
import { failureOf, range } from '../../src/clients/kafka/testing/produce.ts'
import { startBroker } from '../../src/index.ts'
import { connect } from '../../src/kafka.ts'
import { eventually } from '../support/waiting.ts'

const hangMs = 120_000

for (const hasTls of [false, true]) {
  describe(`a producer ${hasTls ? 'with' : 'without'} TLS`, () => {
    // confluent-kafka-javascript#335, #42
    it("does not wait for the 40 ms of a delayed ACK, whatever a request's size", async () => {
      await using broker = await startBroker({ tls: hasTls })
      await using kafka = connect(broker.bootstrap, { tls: hasTls && broker.tlsFor() })
      const topic = kafka.topic('t')
      for (const bytes of [10, 20_000, 100_000]) {
        // A busy machine makes a round slow by chance. A delay in the client would make each one slow.
        await eventually(hangMs, `a quick round of ${bytes} bytes`, async () => {
          const beganMs = performance.now()
          for (const _ of range(20)) await topic.produce({ value: 'x'.repeat(bytes) })
          return performance.now() - beganMs < 20 * 20
        })
      }
    })

    // platformatic/kafka#326, kafkajs#1005
    it('stores 1,000 concurrent calls of 10 MB in all at the offsets that it returns', async () => {
      await using broker = await startBroker({ tls: hasTls })
      await using kafka = connect(broker.bootstrap, { tls: hasTls && broker.tlsFor() })
      await kafka.createTopic('t', { partitions: 3 })
      const keys = range(1000).map(String)
      const places = await Promise.all(keys.map(key => kafka.topic('t').produce({ key, value: key.padEnd(10_000) })))
      const stored = await collect(
        broker.read('t'),
        ({ key, partition, offset }) => [String(key), { partition, offset }] as const,
      )
      assert.equal(stored.length, 1000)
      assert.deepEqual(new Map(stored), new Map(keys.map((key, at) => [key, places[at]])))
    })
  })
}

it("a producer goes on after the embedded broker's reset, as between two tests", async () => {
  await using broker = await startBroker()
  await using kafka = connect(broker.bootstrap)
  for (const round of range(3)) {
    for (const value of [round, round]) await kafka.topic('t').produce({ value })
    assert.deepEqual(await collect(broker.read('t'), ({ value }) => Number(value)), [round, round])
    await broker.reset()
  }
})

describe('in a program that uses OpenTelemetry', () => {
  const traceId = 'a'.repeat(32)
  const callerId = 'c'.repeat(16)
  const inTrace = <T>(task: () => T) =>
    context.with(trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId: callerId, traceFlags: 1 }), task)
  const spans: { name: string; kind: unknown; id: string; parent: unknown; status?: unknown; isEnded?: true }[] = []
  const startSpan: Tracer['startSpan'] = (name, options, parentContext = ROOT_CONTEXT) => {
    const parent = trace.getSpanContext(parentContext)
    const noted = { name, kind: options?.kind, id: String(spans.length + 1).padStart(16, '0'), parent: parent?.spanId }
    spans.push(noted)
    const own = { traceId: parent?.traceId ?? 'b'.repeat(32), spanId: noted.id, traceFlags: 1 }
    return Object.assign(trace.wrapSpanContext(own), {
      setStatus: ({ code }: { code: number }) => Object.assign(noted, { status: code }),
      end: () => Object.assign(noted, { isEnded: true }),
    }) as Span
  }
  before(() => {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
    propagation.setGlobalPropagator(new W3CTraceContextPropagator())
  })
  after(() => {
    for (const api of [context, propagation, trace]) api.disable()
  })

  it("a record gets the caller's context, unless it has that header itself", async () => {
    await using broker = await startBroker()
    await using kafka = connect(broker.bootstrap)
    const topic = kafka.topic('t')
    await Promise.all([
      inTrace(() => topic.produce([{ value: 1 }, { value: 2, headers: { traceparent: 'own' } }])),
      topic.produce({ value: 3 }),
    ])
    const headers = await collect(topic.read(), record => record.headers.join(' '))
    assert.deepEqual(headers, [`traceparent,00-${traceId}-${callerId}-01`, 'traceparent,own', ''])
  })

  it("produce makes a span, which a failure marks, and a handler runs in that span's child", async () => {
    trace.setGlobalTracerProvider({ getTracer: () => ({ startSpan }) as Tracer })
    await using broker = await startBroker()
    await using kafka = connect(broker.bootstrap)
    const topic = kafka.topic('t')
    await inTrace(() => topic.produce({ value: 1 }))
    await failureOf(topic.produce({ value: 1, partition: 99 }))
    const active = Promise.withResolvers<unknown>()
    const consumer = topic.consume(() => active.resolve(trace.getActiveSpan()?.spanContext()), { group: 'g' })
    const handled = await active.promise
    await consumer.stop()
    const [sent, failed, processed] = spans.map(({ id }) => id)
    assert.deepEqual(handled, { traceId, spanId: processed, traceFlags: 1 })
    assert.deepEqual(spans, [
      { name: 'send t', kind: SpanKind.PRODUCER, id: sent, parent: callerId, isEnded: true },
      {
        name: 'send t',
        kind: SpanKind.PRODUCER,
        id: failed,
        parent: undefined,
        status: SpanStatusCode.ERROR,
        isEnded: true,
      },
      { name: 'process t', kind: SpanKind.CONSUMER, id: processed, parent: sent, isEnded: true },
    ])
  })
})
