import assert from 'node:assert/strict'
import { test } from 'node:test'
import { apis } from '../../wire/api-keys.ts'
import { errorIn, testBroker } from '../testing/test-broker.ts'

const authorizer = { 'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }
const admin = { principal: 'User:admin' }
const rule = {
  resourceType: 2,
  resourceName: 'orders',
  principal: 'User:a',
  host: '*',
  operation: 3,
  permissionType: 3,
}
const anyRule = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  patternTypeFilter: 1,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
}

async function world() {
  const { ask, storage } = await testBroker({ ...authorizer, 'super.users': 'User:admin' })
  const create = async (...creations: (typeof rule & { resourcePatternType?: number })[]) =>
    (await ask(apis.createAcls, 3, { creations }, admin)).results
  const describe = async (filter: Partial<Record<keyof typeof anyRule, unknown>>) => {
    const { resources } = await ask(apis.describeAcls, 3, { ...anyRule, ...filter } as never, admin)
    return resources.map(({ resourceName, patternType, acls }) => `${resourceName} ${patternType} ${acls.length}`)
  }
  return { ask, storage, create, describe }
}

test('ACLs are created, and are described and deleted by filters', async () => {
  const { ask, create, describe } = await world()
  const rules = [
    rule,
    { ...rule, principal: 'User:b' },
    { ...rule, resourceName: 'or', resourcePatternType: 4 },
    { ...rule, resourceName: '*' },
  ]
  assert.deepEqual((await create(...rules, rule)).map(errorIn), Array(5).fill('NONE'))
  assert.deepEqual(await describe({}), ['orders 3 2', 'or 4 1', '* 3 1'])
  assert.deepEqual(await describe({ resourceNameFilter: 'orders' }), ['orders 3 2'])
  assert.deepEqual(await describe({ resourceNameFilter: 'orders', patternTypeFilter: 2 }), [
    'orders 3 2',
    'or 4 1',
    '* 3 1',
  ])
  assert.deepEqual(await describe({ principalFilter: 'User:b' }), ['orders 3 1'])
  const filters = [
    { ...anyRule, principalFilter: 'User:b' },
    { ...anyRule, resourceNameFilter: 'nothing' },
  ]
  const { filterResults } = await ask(apis.deleteAcls, 3, { filters }, admin)
  assert.deepEqual(
    filterResults.map(({ matchingAcls }) => matchingAcls.map(({ principal }) => principal)),
    [['User:b'], []],
  )
  const results = filterResults.flatMap(result => [result, ...result.matchingAcls])
  assert.deepEqual(
    results.map(({ errorMessage }) => errorMessage),
    [null, null, null],
  )
  assert.deepEqual(await describe({}), ['orders 3 1', 'or 4 1', '* 3 1'])
})

test('an invalid ACL is refused without failing the others in the request', async () => {
  const { create, describe } = await world()
  const wrong = [
    { resourceType: 9 },
    { resourceName: '' },
    { resourcePatternType: 2 },
    { operation: 99 },
    { operation: 1 },
    { permissionType: 1 },
    { principal: 'a' },
    { resourceType: 4 },
  ]
  const answers = await create(rule, ...wrong.map(change => ({ ...rule, ...change })))
  assert.deepEqual(answers.map(errorIn), ['NONE', ...wrong.map(() => 'INVALID_REQUEST')])
  assert.deepEqual(await describe({}), ['orders 3 1'])
})

test('a client without the Alter permission on the cluster cannot create ACLs', async () => {
  const { ask } = await world()
  const { results } = await ask(apis.createAcls, 3, { creations: [rule] })
  assert.deepEqual(results.map(errorIn), ['CLUSTER_AUTHORIZATION_FAILED'])
})

test('an ACL with an empty host or a malformed subnet is refused, and any other host is stored, as in Kafka', async () => {
  const { create, storage } = await world()
  const refused = ['', '10.1.0.0/33', '10.1.0/16', '10.1.0.0/', '::/129', 'example.com/8']
  const stored = ['10.1.2.3/16', '2001:db8::/32', 'localhost']
  const results = await create(...[...refused, ...stored].map(host => ({ ...rule, host })))
  assert.deepEqual(results.map(errorIn), [...refused.map(() => 'INVALID_REQUEST'), ...stored.map(() => 'NONE')])
  assert.deepEqual(
    Array.from(storage.security.state.acls.all(), ({ host }) => host),
    stored,
  )
})
