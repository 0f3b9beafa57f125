/** Tests the application against a real broker that runs in the test process. */
import { BadRequestException, type INestMicroservice } from '@nestjs/common'
import { Test } from '@nestjs/testing'
import { type EmbeddedBroker, type Snapshot, startBroker } from 'tidelog'
import { underFaults } from 'tidelog/testing'
import { appModule, transport } from './app.module'
import { KAFKA } from './kafka'
import { OrdersService } from './orders.service'

async function startApp(broker: EmbeddedBroker): Promise<INestMicroservice> {
  for (const topic of ['orders', 'orders.dead', 'invoices']) await broker.createTopic(topic)
  const module = await Test.createTestingModule({ imports: [appModule(broker.bootstrap)] }).compile()
  const app = module.createNestMicroservice({ ...transport(module.get(KAFKA)), logger: false })
  await app.listen()
  return app
}

const order = (broker: EmbeddedBroker, id: string, amount: number) =>
  broker.produce('orders', { key: id, value: JSON.stringify({ id, amount }) })

/** Waits until the application has handled all orders, and gives the records of a topic. */
async function recordsOf(broker: EmbeddedBroker, topic: string): Promise<string[]> {
  await broker.waitForLag('shop', 0, { topics: ['orders'], timeoutMs: 30_000 })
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
    broker = await startBroker()
    app = await startApp(broker)
    empty = await broker.snapshot()
    // The consumer must have its partitions before the first reset.
    await order(broker, 'first', 1)
    await recordsOf(broker, 'invoices')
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

  it('makes a dead letter after the error with which a pipe refuses a payload', async () => {
    jest.spyOn(app.get(OrdersService), 'invoice').mockRejectedValueOnce(new BadRequestException(['id is too short']))
    await order(broker, 'a', 3)
    expect(await recordsOf(broker, 'orders.dead')).toEqual(['a {"id":"a","amount":3}'])
  })
})

describe('an application that stops', () => {
  let broker: EmbeddedBroker
  let app: INestMicroservice

  beforeEach(async () => {
    broker = await startBroker()
    app = await startApp(broker)
  })
  afterEach(async () => {
    await app.close()
    await broker.close()
  })

  it('finishes and commits the order that it is handling', async () => {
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
    expect(await recordsOf(broker, 'invoices')).toEqual(['a {"total":60}'])
  })

  it('exits with a failure if its consumer cannot go on', async () => {
    const exited = new Promise(resolve =>
      jest.spyOn(process, 'exit').mockImplementation(code => resolve(code) as never),
    )
    broker.faults.always('Heartbeat', { error: 'GROUP_AUTHORIZATION_FAILED' })
    expect(await exited).toBe(1)
  })
})

it('invoices every order, whichever fault it meets', async () => {
  await underFaults(async broker => {
    const app = await startApp(broker)
    await order(broker, 'a', 49)
    await order(broker, 'b', 50)
    const invoices = await recordsOf(broker, 'invoices').finally(() => app.close())
    expect([...new Set(invoices)]).toEqual(['a {"total":54}', 'b {"total":50}'])
  })
}, 300_000)
