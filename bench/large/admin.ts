/** Probes of admin requests that name thousands of topics, ACLs or subjects, or go to a broker that has as many. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { apis } from '../../src/wire/api-keys.ts'
import type { KafkaClient } from '../../test/support/kafka-client.ts'
import { avroOf, registryAt } from '../../test/support/registry.ts'
import { brokerProbe } from './broker.ts'
import { stepMsMax } from './probe.ts'
import { assertNoErrors, call, chunks, ensureTopics, inLanes, names, newTopics, timeoutMs } from './requests.ts'

const topicResource = 2

export const create = brokerProbe({ counts: 'topics', size: 2_500 }, async function* (broker, size) {
  const client = await broker.connect()
  yield await broker.measure('create in one request', size, () => createTopics(client, names('topic', size)))
})

export const topics = brokerProbe({ counts: 'topics', size: 10_000 }, async function* (broker, size) {
  const existing = names('topic', size)
  const added = names('added', 300)
  await ensureTopics(broker.process.port, newTopics(existing))
  await broker.settled()
  const client = await broker.connect()
  yield await broker.measure('create 300 more', added.length, async () => {
    for (const some of chunks(added, 100)) await createTopics(client, some)
  })
  yield await broker.measure('describe all configs', size, async () => {
    const resources = existing.map(resourceName => ({
      resourceType: topicResource,
      resourceName,
      configurationKeys: null,
    }))
    assertNoErrors((await call(client, apis.describeConfigs, 4, { resources })).results)
  })
  yield await broker.measure('delete in one request', size, async () => {
    const request = { topics: existing.map(name => ({ name })), timeoutMs }
    assertNoErrors((await call(client, apis.deleteTopics, 6, request)).responses)
  })
})

export const apply = brokerProbe({ counts: 'topics', size: 5_000 }, async function* (broker, size) {
  const file = join(broker.dir, 'topics.json')
  await writeFile(file, JSON.stringify({ topics: names('topic', size).map(name => ({ name, partitions: 1 })) }))
  const words = ['apply', file, '-b', broker.process.address]
  const run = () => promisify(execFile)(broker.program, words, { timeout: stepMsMax, maxBuffer: Infinity })
  yield await broker.measure('apply', size, run)
  yield await broker.measure('apply again', size, run)
})

const authorizing = {
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users': 'User:ANONYMOUS',
}

export const acls = brokerProbe({ counts: 'ACLs', size: 20_000, set: authorizing }, async function* (broker, size) {
  const client = await broker.connect()
  const allowRead = { operation: 3, permissionType: 3 }
  const all = names('team', size).map(name => ({ resourceName: name, principal: `User:${name}` }))
  yield await broker.measure('create by thousands', size, async () => {
    for (const some of chunks(all, 1_000)) {
      const creations = some.map(acl => ({ ...acl, ...allowRead, resourceType: topicResource, host: '*' }))
      assertNoErrors((await call(client, apis.createAcls, 2, { creations })).results)
    }
  })
  const filters = all.slice(0, size / 10).map(({ resourceName, principal }) => ({
    resourceTypeFilter: topicResource,
    resourceNameFilter: resourceName,
    principalFilter: principal,
    hostFilter: '*',
    ...allowRead,
  }))
  yield await broker.measure('delete a tenth', filters.length, async () => {
    const { filterResults } = await call(client, apis.deleteAcls, 2, { filters })
    const deleted = filterResults.flatMap(({ matchingAcls }) => matchingAcls)
    assertNoErrors([...filterResults, ...deleted])
    assert.equal(deleted.length, filters.length)
  })
})

export const subjects = brokerProbe({ counts: 'subjects', size: 10_000 }, async function* (broker, size) {
  const registry = registryAt(broker.url)
  yield await broker.measure('register', size, () =>
    inLanes(names('subject', size), 8, subject => registry.add(subject, avroOf(subject.replaceAll(/\W/g, '_')))),
  )
  yield await broker.measure('list with schemas', size, async () => {
    assert.equal((await registry.ok('GET /subjects')).length, size)
    await registry.ok('GET /schemas')
  })
  yield await broker.measureStart(size)
})

async function createTopics(client: KafkaClient, all: readonly string[]): Promise<void> {
  assertNoErrors((await call(client, apis.createTopics, 7, { topics: newTopics(all), timeoutMs })).topics)
}
