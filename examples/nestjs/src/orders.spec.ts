// The application starts once, with the defaults of NestJS's Kafka transport, and the broker is reset before each test.
import type { INestMicroservice } from '@nestjs/common'
import { ClientKafka, Transport } from '@nestjs/microservices'
import { Test } from '@nestjs/testing'
import { firstValueFrom } from 'rxjs'
import { type EmbeddedBroker, type Snapshot, startBroker } from 'tidelog'
import { appModule } from './app.module'

let broker: EmbeddedBroker
let prepared: Snapshot
let app: INestMicroservice
let shop: ClientKafka

beforeAll(async () => {
  broker = await startBroker()
  for (const topic of ['orders', 'invoices', 'quotes', 'quotes.reply']) await broker.createTopic(topic)
  prepared = await broker.snapshot()

  const client = { brokers: [broker.bootstrap] }
  const module = await Test.createTestingModule({ imports: [appModule(client.brokers)] }).compile()
  app = module.createNestMicroservice({ transport: Transport.KAFKA, options: { client } })
  await app.listen()

  shop = new ClientKafka({ client })
  shop.subscribeToResponseOf('quotes')
  await shop.connect()
}, 60_000)

beforeEach(() => broker.reset(prepared))

afterAll(async () => {
  await Promise.all([shop.close(), app.close()])
  await broker.close()
})

const order = (customer: string, amount: number) => firstValueFrom(shop.emit('orders', { customer, amount }))

async function invoices(): Promise<string[]> {
  // NestJS's default group commits an order when its handler has finished.
  await broker.waitForLag('nestjs-group-server')
  const all: string[] = []
  for await (const { key, value } of broker.read('invoices')) all.push(`${key} ${value}`)
  return all
}

it('charges shipping for a small order', async () => {
  await order('ada', 3)
  expect(await invoices()).toEqual(['ada {"total":8}'])
})

it('invoices each order once', async () => {
  await order('bob', 50)
  await order('eve', 70)
  expect(await invoices()).toEqual(['bob {"total":50}', 'eve {"total":70}'])
})

it.each([
  [49, 54],
  [50, 50],
])('quotes an amount of %i without an invoice', async (amount, total) => {
  expect(await firstValueFrom(shop.send('quotes', { customer: 'ada', amount }))).toEqual({ total })
  expect(await invoices()).toEqual([])
})

it('sends the invoice again when the broker refuses it', async () => {
  const fault = broker.faults.once('Produce', { error: 'NOT_LEADER_OR_FOLLOWER' })
  await broker.produce('orders', { value: JSON.stringify({ customer: 'ada', amount: 60 }) })
  expect(await invoices()).toEqual(['ada {"total":60}'])
  expect(fault.met).toBe(1)
})
