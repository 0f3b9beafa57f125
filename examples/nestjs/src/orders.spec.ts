/** Tests the application against a real broker that runs in the test process. */
import type { INestMicroservice } from '@nestjs/common'
import { Test } from '@nestjs/testing'
import { lastValueFrom } from 'rxjs'
import { type EmbeddedBroker, type Snapshot, startBroker } from 'tidelog'
import { underFaults } from 'tidelog/testing'
import { KafkaClient, KafkaServer } from 'tidelog-nestjs/kafka'
import { getQueueToken, type Queue } from 'tidelog-nestjs/queue'
import { appModule } from './app.module'
import { type Order, OrdersService } from './orders.service'
import { ReceiptsProcessor } from './receipts.processor'

async function startApp(broker: EmbeddedBroker): Promise<INestMicroservice> {
  for (const topic of ['orders', 'orders.dead', 'invoices', 'quotes']) await broker.createTopic(topic)
  const imports = [appModule(broker.bootstrap, `http://${broker.http}`)]
  const module = await Test.createTestingModule({ imports }).compile()
  const app = module.createNestMicroservice({ strategy: module.get(KafkaServer), logger: false })
  await app.listen()
  return app
}

const order = (broker: EmbeddedBroker, id: string, amount: number) =>
  broker.produce('orders', { key: id, value: JSON.stringify({ id, amount }) })

/** Waits until the application has handled all orders, and gives the records of a topic. */
async function recordsOf(broker: EmbeddedBroker, topic: string): Promise<string[]> {
  await broker.waitForLag('shop-server', 0, { topics: ['orders'], timeoutMs: 30_000 })
  const all: string[] = []
  for await (const { key, value } of broker.read(topic)) all.push(`${key} ${value}`)
  return all
}

afterEach(() => jest.restoreAllMocks())

describe('an application that starts once, with a reset of the broker before each test', () => {
  let broker: EmbeddedBroker
  let app: INestMicroservice
  let empty: Snapshot

  beforeAll(async () => {
    broker = await startBroker({ http: true })
    app = await startApp(broker)
    empty = await broker.snapshot()
  })
  beforeEach(() => broker.reset(empty))
  afterAll(async () => {
    await app.close()
    await broker.close()
  })

  it('retries an order whose handler fails', async () => {
    const invoice = jest.spyOn(app.get(OrdersService), 'invoice').mockRejectedValueOnce(new Error('No database.'))
    await order(broker, 'a', 3)
    expect(await recordsOf(broker, 'invoices')).toEqual(['a {"total":8}'])
    expect(invoice).toHaveBeenCalledTimes(2)
  })

  it('makes a dead letter of an invalid order, and invoices the next', async () => {
    await order(broker, 'a', 0)
    await order(broker, 'b', 50)
    expect(await recordsOf(broker, 'invoices')).toEqual(['b {"total":50}'])
    expect(await recordsOf(broker, 'orders.dead')).toEqual(['a {"id":"a","amount":0}'])
  })

  it('replies to a request for a quote', async () => {
    const quote = app.get<KafkaClient>('KAFKA').send('quotes', { id: 'a', amount: 3 })
    expect(await lastValueFrom(quote)).toEqual({ total: 8 })
  })
})

it('finishes and commits the order that it is handling when it stops', async () => {
  const broker = await startBroker({ http: true })
  const app = await startApp(broker)
  const service = app.get(OrdersService)
  const closed = new Promise(resolve => {
    jest.spyOn(service, 'invoice').mockImplementationOnce(placed => {
      resolve(app.close())
      return service.invoice(placed)
    })
  })
  broker.faults.once('Produce', { delayMs: 200, clientId: 'shop' })
  await order(broker, 'a', 60)
  await closed
  expect(await recordsOf(broker, 'invoices').finally(() => broker.close())).toEqual(['a {"total":60}'])
})

it('invoices every order and sends its receipt, whichever fault it meets', async () => {
  const test = async (broker: EmbeddedBroker) => {
    const app = await startApp(broker)
    try {
      await order(broker, 'a', 49)
      await order(broker, 'b', 50)
      expect([...new Set(await recordsOf(broker, 'invoices'))]).toEqual(['a {"total":54}', 'b {"total":50}'])
      await app.get<Queue<Order>>(getQueueToken('receipts')).idle({ timeoutMs: 30_000 })
      expect(app.get(ReceiptsProcessor).sent).toEqual(new Set(['a', 'b']))
    } finally {
      await app.close()
    }
  }
  await underFaults(test, { broker: { http: true } })
}, 300_000)
