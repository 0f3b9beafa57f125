/** `tidelog/kafka` finds the meter provider that a program has registered with OpenTelemetry's real API. */
import assert from 'node:assert/strict'
import { afterEach, it } from 'node:test'
import { type Attributes, type Meter, metrics, type ObservableCallback } from '@opentelemetry/api'
import { append, collect, cutOff, member } from '../../src/clients/kafka/testing/consumers.ts'
import { rigged } from '../../src/clients/kafka/testing/rig.ts'

/** Returns the measurements so far, and a function that collects the gauges. */
function register() {
  const lines: string[] = []
  const observers = new Set<ObservableCallback>()
  const textOf = (value: number, attributes: Attributes = {}) =>
    `${value.toFixed(1)} ${Object.values(attributes).join(' ')}`
  const instrument = (name: string) => {
    const note = (value: number, attributes?: Attributes) => void lines.push(`${name} ${textOf(value, attributes)}`)
    return { add: note, record: note }
  }
  const meter: Partial<Meter> = {
    createCounter: instrument,
    createHistogram: instrument,
    createObservableGauge: () => ({
      addCallback: observer => observers.add(observer as ObservableCallback),
      removeCallback: observer => observers.delete(observer as ObservableCallback),
    }),
  }
  metrics.setGlobalMeterProvider({ getMeter: () => meter as Meter })
  const lags = () => {
    const all: string[] = []
    for (const observer of observers) void observer({ observe: (...point) => all.push(textOf(...point)) })
    return all
  }
  return { lines, lags, observers }
}

afterEach(() => metrics.disable())

it(
  'produce, read and handlers are counted and timed, with the type of their errors',
  rigged({ topics: { t: 1 } }, async rig => {
    const { lines } = register()
    const topic = rig.connect().topic('t')
    await assert.rejects(topic.produce([{ value: 1, partition: 9 }, { value: undefined }]))
    await topic.produce({ value: 1 })
    await collect(topic.read())
    await member(rig, {}, ({ attempt }) => (attempt === 1 ? Promise.reject(new RangeError()) : rig.sleep(2000))).has(1)
    assert.deepEqual(lines, [
      'messaging.client.sent.messages 2.0 send send kafka t USAGE',
      'messaging.client.operation.duration 0.0 send send kafka t USAGE',
      'messaging.client.sent.messages 1.0 send send kafka t',
      'messaging.client.operation.duration 0.0 send send kafka t',
      'messaging.client.consumed.messages 1.0 receive receive kafka t 0',
      'messaging.client.consumed.messages 1.0 process process kafka t 0 g',
      'messaging.process.duration 0.0 process process kafka t 0 g RangeError',
      'messaging.client.consumed.messages 1.0 process process kafka t 0 g',
      'messaging.process.duration 2.0 process process kafka t 0 g',
    ])
  }),
)

it(
  'the lag is reported to a provider that comes late, while it is known and its consumer runs',
  rigged({ topics: { t: 1 } }, async rig => {
    const { consumer } = member(rig)
    await consumer.ready
    await rig.sleep(1000)
    const { lags, observers } = register()
    consumer.pause()
    await append(rig, [1, 2, 3])
    await rig.sleep(31_000)
    assert.deepEqual(lags(), ['3.0 kafka t 0 g'])
    cutOff(rig)
    await rig.sleep(15_000)
    assert.deepEqual([consumer.status.partitions.length, lags()], [1, []])
    await consumer.stop()
    assert.equal(observers.size, 0)
  }),
)
