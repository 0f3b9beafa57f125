/** What the compiler infers from the public types. `npm run check` judges this file; none of it runs. */
import type { Appended, Codec, ConsumedRecord, Kafka, StandardSchema, Topic, TopicPattern } from '../api/types.ts'

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
/** Compiles only if the value has exactly the expected type. */
declare function has<Expected>(): <Actual>(
  value: Actual,
  ...mismatch: Same<Actual, Expected> extends true ? [] : [never]
) => void

interface Order {
  readonly at: Date
}
interface Refund {
  readonly reason: string
}
declare const kafka: Kafka
declare const schema: StandardSchema<{ at: string }, Order>
declare const refundCodec: Codec<Refund>
declare const idCodec: Codec<number>

export function topicsFollowFromTheirOptions(): void {
  has<Topic<unknown, string>>()(kafka.topic('t'))
  has<Topic<Order, string>>()(kafka.topic<Order>('t'))
  has<Topic<Order, string>>()(kafka.topic<Order>('t', { compression: 'zstd' }))
  has<Topic<unknown, string>>()(kafka.topic('t', { codec: 'json', keyCodec: 'string' }))
  has<Topic<string, string>>()(kafka.topic('t', { codec: 'string' }))
  has<Topic<Buffer, string, Uint8Array>>()(kafka.topic('t', { codec: 'bytes' }))
  has<Topic<Buffer, Buffer, Uint8Array>>()(kafka.topic('t', { codec: 'bytes', keyCodec: 'bytes' }))
  has<Topic<Order, Buffer>>()(kafka.topic<Order>('t', { keyCodec: 'bytes' }))
  has<Topic<unknown, unknown>>()(kafka.topic('t', { keyCodec: 'json' }))
  has<Topic<Order, { id: number }>>()(kafka.topic<Order, { id: number }>('t', { keyCodec: 'json' }))
  has<Topic<Refund, number>>()(kafka.topic('t', { codec: refundCodec, keyCodec: idCodec }))
  has<Topic<Order, string, { at: string }>>()(kafka.topic('t', { schema }))
  has<Topic<Order, Buffer, { at: string }>>()(kafka.topic('t', { schema, keyCodec: 'bytes' }))
  has<Topic<Order, number, { at: string }>>()(kafka.topic('t', { schema, keyCodec: idCodec }))
  // @ts-expect-error: `has` notices a difference.
  has<Topic<Refund>>()(kafka.topic<Order>('t'))
  // @ts-expect-error: there is no such codec.
  kafka.topic('t', { codec: 'avro' })
  // @ts-expect-error: the codec is for another type.
  kafka.topic<Order>('t', { codec: refundCodec })
}

export async function producersGiveTheInputOfTheSchema(): Promise<void> {
  const orders = kafka.topic('t', { schema })
  has<Appended>()(await orders.produce({ key: 'ada', value: { at: '2026' } }))
  has<Appended[]>()(await orders.produce([{ value: null }]))
  // @ts-expect-error: this is the schema's output.
  await orders.produce({ value: { at: new Date() } })
  // @ts-expect-error: keys are text.
  await orders.produce({ key: 1, value: null })
  // @ts-expect-error: a record needs a value.
  await orders.produce({ key: 'ada' })
}

export async function consumersGetTheOutputOrATombstone(): Promise<void> {
  const orders = kafka.topic('t', { schema })
  for await (const record of orders.read()) has<ConsumedRecord<Order, string>>()(record)
  orders.consume(({ value }) => has<Order | null>()(value), { group: 'g' })
  orders.consume(({ key }) => has<string | null>()(key), { group: 'g' })
  orders.consumeBatches(records => has<readonly ConsumedRecord<Order>[]>()(records), { group: 'g' })
  // @ts-expect-error: a consumer needs a group.
  orders.consume(() => {}, {})
}

export function aPatternHasTheTypesOfATopic(): void {
  has<TopicPattern<Order, string>>()(kafka.topic<Order>(/t/))
  has<TopicPattern<Order, Buffer>>()(kafka.topic(/t/, { schema, keyCodec: 'bytes' }))
  const sources = [kafka.topic(/t/, { schema }), kafka.topic<Refund>('refunds')]
  kafka.consume(sources, ({ value }) => has<Order | Refund | null>()(value), { group: 'g' })
  // @ts-expect-error: a record goes to one topic.
  kafka.topic(/t/).produce({ value: 1 })
}

export function severalTopicsGiveAUnionThatOwnsNarrows(): void {
  const orders = kafka.topic('orders', { schema })
  const refunds = kafka.topic('refunds', { codec: refundCodec, keyCodec: idCodec })
  kafka.consume(
    [orders, refunds],
    record => {
      has<Order | Refund | null>()(record.value)
      has<string | number | null>()(record.key)
      if (orders.owns(record)) has<Date | undefined>()(record.value?.at)
      else if (refunds.owns(record)) has<string | undefined>()(record.value?.reason)
    },
    { group: 'g' },
  )
  kafka.consumeBatches([orders, refunds], ([first]) => has<Order | Refund | null>()(first!.value), { group: 'g' })
}
