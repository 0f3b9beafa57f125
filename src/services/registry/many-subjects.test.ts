import assert from 'node:assert/strict'
import { test } from 'node:test'
import { settle, type TestBroker, testBroker } from '../../broker/testing/test-broker.ts'
import { guidIndexOf, guidOf } from '../../cluster/schemas/guids.ts'
import { StoredRegistry } from '../../cluster/schemas/stored-registry.ts'
import { registryLimits, type SchemaReference, type SubjectChange } from '../../cluster/schemas/types.ts'
import { serveRegistry } from './operations.ts'

function change(registry: StoredRegistry, subject: string, what: SubjectChange) {
  const basis = { subject, revision: registry.subject(subject).revision, defaultsRevision: 0 }
  const position = { number: registry.revision + 1, nextSegmentId: 0, restarts: 0, isNewGeneration: false }
  return registry.apply({ ...what, ...basis }, position)
}

function register(registry: StoredRegistry, subject: string, references: SchemaReference[] = []): number {
  const text = Buffer.from(`{"type":"fixed","name":"${subject}","size":1}`)
  const schema = { type: 'AVRO', text, hash: subject, references } as const
  const version = { version: 1, id: 0, isDeleted: false, reusesId: false, nowMs: 0 }
  return Number(change(registry, subject, { do: 'registerSchema', ...schema, ...version, ...registryLimits(1 << 20) }))
}

const remove = (registry: StoredRegistry, subject: string, isPermanent: boolean) =>
  change(registry, subject, { do: 'deleteSchemas', versions: [1], isPermanent })

function filled(count: number, registry = new StoredRegistry(() => {})): StoredRegistry {
  for (let i = 0; i < count; i++) register(registry, `s${i}`)
  return registry
}

/** Returns the operation's result, and how often it yielded to the event loop. */
async function serve({ broker, clock }: TestBroker, key: string, given: object = {}) {
  let isDone = false
  let yields = 0
  const serving = serveRegistry(broker.gateway('User:a'), key, given).finally(() => (isDone = true))
  for (await settle(); !isDone; await settle()) {
    yields++
    clock.advance(0)
  }
  const response = await serving
  assert.ok('result' in response)
  return { result: response.result, yields }
}

test('the schema registry lets other requests run while it lists or indexes thousands of schemas', async () => {
  const broker = await testBroker()
  const registry = filled(5000, broker.storage.metadata.current?.registry)
  const guid = guidOf(registry.schemas.get(1)!)
  const found = await serve(broker, 'GET /schemas/guids/:guid/ids', { guid })
  assert.deepEqual(found.result, [{ context: '.', id: 1 }])
  assert.ok(found.yields > 0)
  for (const key of ['GET /subjects', 'GET /schemas', 'summaries']) {
    const { result, yields } = await serve(broker, key)
    assert.equal((result as unknown[]).length, 5000)
    assert.ok(yields > 0, key)
  }
  register(registry, 'a')
  assert.deepEqual((await serve(broker, 'GET /subjects', { limit: 3 })).result, ['a', 's0', 's1'])
})

test('the schema registry updates its GUID index after a registration or deletion without rereading other schemas', t => {
  const registry = filled(100)
  const idsOf = (guid: string) => guidIndexOf(registry).idsOf(guid)
  const first = guidOf(registry.schemas.get(1)!)
  assert.deepEqual(idsOf(first), [1])
  const reads = t.mock.getter(registry, 'schemas')
  const id = register(registry, 'new')
  remove(registry, 's0', true)
  assert.deepEqual(idsOf(first), [])
  assert.equal(reads.mock.callCount(), 0)
  assert.deepEqual(idsOf(guidOf(registry.schemas.get(id)!)), [id])
})

test('deleting a schema reads only the schemas that refer to its subject', t => {
  const registry = filled(100)
  register(registry, 'user', [{ name: 's0', subject: 's0', version: 1, id: 1 }])
  const reads = t.mock.method(registry.schemas, 'get')
  assert.equal(remove(registry, 's0', false), 'referenced')
  assert.equal(reads.mock.callCount(), 1)
  assert.equal(remove(registry, 'user', false), 0)
  assert.equal(remove(registry, 's0', false), 0)
  assert.equal(remove(registry, 's0', true), 'referenced')
  assert.equal(remove(registry, 'user', true), 0)
  assert.equal(remove(registry, 's0', true), 0)
})
