/**
 * Registry clients evolve the same subjects in turn, and read each other's records.
 *
 * A client's program reads a JSON list of requests, and prints a line of JSON for each. It makes a new client for each
 * request, so that no cache hides the registry. A request with a `record` reads it; any other serializes the order's `value`.
 */
import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { schemaTypes } from '../../src/io/schemas.ts'
import { Cli } from '../../test/support/cli.ts'
import { LocalCluster } from '../../test/support/cluster.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { Tidelog } from '../../test/support/tidelog.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type Order, orderOf, type Topic } from './orders.ts'
import { outputOf, prepared } from './tools.ts'

type Request = Order & ({ readonly mayRegister: boolean } | { readonly record: string })

interface Response {
  /** A record in base64, or the value that was read. */
  readonly result?: unknown
  readonly error?: string
}

const writers = ['confluent', 'kafkajs', 'python', 'go'] as const
const readers = [...writers, 'platformatic'] as const
type Client = (typeof readers)[number]

interface Written extends Order {
  readonly writer: Client
  readonly record: string
}

const waitMs = 60_000

const topics = schemaTypes.flatMap(type =>
  [false, true].map(
    (hasReference): Topic => ({ topic: type.toLowerCase() + (hasReference ? '_split' : '_whole'), type, hasReference }),
  ),
)

/** The pairs that are left out fail with any registry. docs/clients.md lists them. */
function canRead(reader: Client, { writer, type, hasReference }: Written): boolean {
  if (reader === 'platformatic') return !hasReference && (type !== 'PROTOBUF' || writer === 'kafkajs')
  return type !== 'PROTOBUF' || writer !== 'kafkajs' || reader === 'kafkajs'
}

describe('schema registry clients', () => {
  before(() => Promise.all(readers.map(commandOf)))

  it("register and evolve schemas, and read each other's records, on one node", async () => {
    await using dir = await tempDir()
    await using broker = await Tidelog.start({ dataDir: dir.path, httpPort: 0 })
    const url = `http://127.0.0.1:${broker.httpPort}`
    await registerReferences(url)
    const written: Written[] = []
    for (const [version, writer] of writers.entries()) written.push(...(await evolve(url, writer, version)))
    await checkAll([url], written)
    await checkDecoded(url, broker.address, written)
  })

  it("evolve schemas and read each other's records while each of three nodes is killed in turn", async () => {
    await using cluster = await LocalCluster.start()
    const ids = [...cluster.nodes.keys()]
    const urls = ids.map(id => `http://127.0.0.1:${cluster.node(id).http}`)
    await registerReferences(urls[0]!)
    const written: Written[] = []
    // One of the kills hits the controller. The client uses the next node meanwhile.
    for (const [version, writer] of writers.toReversed().entries()) {
      written.push(
        ...(await evolve(urls[version % 3]!, writer, version, () => version > 0 && cluster.kill(ids[version - 1]!))),
      )
      await eventually(waitMs, 'all nodes', () => cluster.recoveries >= version)
    }
    await checkAll(urls, written)
    await checkDecoded(urls[0]!, `127.0.0.1:${cluster.node(ids[1]!).kafka}`, written)
  })
})

/** Confluent's Protobuf serializers register their imports themselves. */
async function registerReferences(url: string): Promise<void> {
  for (const topic of topics.filter(each => each.hasReference && each.type !== 'PROTOBUF')) {
    const { references, customer } = await orderOf(topic, 0)
    await call(`${url}/subjects/${references[0]!.subject}/versions`, { schemaType: topic.type, schema: customer })
  }
}

async function evolve(url: string, writer: Client, version: number, fault?: () => unknown): Promise<Written[]> {
  const ordersOf = (total?: 'string') =>
    Promise.all(topics.map(async topic => ({ ...(await orderOf(topic, version, total)), mayRegister: true })))
  const orders = await ordersOf()
  fault?.()
  const records = await resultsOf(writer, url, orders)
  for (const { error } of await ask(writer, url, await ordersOf('string')))
    assert.match(`${writer}: ${error}`, /\.total: /)
  return orders.map((order, index) => ({ ...order, writer, record: String(records[index]) }))
}

async function checkAll(urls: readonly string[], written: readonly Written[]): Promise<void> {
  const idOf = (record: unknown) => Buffer.from(String(record), 'base64').readInt32BE(1)
  for (const [index, client] of readers.entries()) {
    const url = urls[index % urls.length]!
    const readable = written.filter(each => canRead(client, each))
    assert.deepEqual(
      { [client]: await resultsOf(client, url, readable) },
      { [client]: readable.map(each => each.value) },
    )
    if (client === 'platformatic') continue
    // It finds what the others registered, in its own form of the schema. A Go process knows one version of a message.
    for (const version of Map.groupBy(written, each => each.writer).values()) {
      const found = await resultsOf(
        client,
        url,
        version.map(({ record: _, ...order }) => ({ ...order, mayRegister: false })),
      )
      assert.deepEqual({ [client]: found.map(idOf) }, { [client]: version.map(each => idOf(each.record)) })
    }
  }
  for (const url of urls) {
    for (const { topic } of topics)
      assert.deepEqual(await call(`${url}/subjects/${topic}-value/versions`), [1, 2, 3, 4])
    assert.deepEqual(await call(`${url}/subjects/shop%2Fcustomer.proto/versions`), [1])
  }
}

/** `tidelog consume` reads every client's records. */
async function checkDecoded(url: string, bootstrap: string, written: readonly Written[]): Promise<void> {
  const cli = new Cli(bootstrap)
  await cli.text(['topic', 'create', 'orders'])
  await call(`${url}/api/v1/topics/orders/records`, {
    records: written.map(each => ({ partition: 0, value: { base64: each.record } })),
  })
  const lines = (await cli.text(['consume', 'orders'])).trim().split('\n')
  assert.deepEqual(
    lines.map(line => JSON.parse(line)),
    written.map(each => each.value),
  )
}

async function resultsOf(client: Client, url: string, requests: readonly Request[]): Promise<unknown[]> {
  const responses = await ask(client, url, requests)
  assert.deepEqual(
    responses.flatMap(({ error }, index) => (error ? `${client}, ${requests[index]!.topic}: ${error}` : [])),
    [],
  )
  return responses.map(each => each.result)
}

async function ask(client: Client, url: string, requests: readonly Request[]): Promise<Response[]> {
  const output = await outputOf(await commandOf(client), JSON.stringify(requests.map(each => ({ ...each, url }))))
  const lines = String(output).trim().split('\n')
  assert.equal(lines.length, requests.length)
  return lines.map(line => JSON.parse(line))
}

async function commandOf(client: Client): Promise<string[]> {
  const { source, cache } = await prepared(client === 'go' || client === 'python' ? client : 'javascript')
  if (client === 'python') return [`${cache}/venv/bin/python`, `${source}/client.py`]
  return client === 'go' ? [`${cache}/client`] : [process.execPath, `${cache}/client.cjs`, client]
}

async function call(url: string, body?: object): Promise<unknown> {
  const response = await fetch(
    url,
    body && { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) },
  )
  const text = await response.text()
  assert.ok(response.ok, `${url}: ${text}`)
  return JSON.parse(text)
}
