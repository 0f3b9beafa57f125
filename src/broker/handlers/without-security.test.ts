/**
 * What tools ask that a plain broker has nothing of: rules, tokens, transactions, moves. Answers were
 * recorded from Apache Kafka 4.3.1 without security; where ours are others, the test says so.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { apis } from '../../wire/api-keys.ts'
import { errorIn, testBroker } from '../testing/test-broker.ts'

const throttleTimeMs = 0
const acl = { resourceType: 2, resourceName: 't', principal: 'User:a', host: '*', operation: 3, permissionType: 3 }
const anyAcl = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  patternTypeFilter: 1,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
}

test("ACL requests without an authorizer are refused with Kafka's error messages", async () => {
  const { ask } = await testBroker()
  for (const version of [1, 2, 3]) {
    const errorMessage = 'No Authorizer is configured.'
    assert.deepEqual(await ask(apis.describeAcls, version, anyAcl), {
      throttleTimeMs,
      errorCode: 54,
      errorMessage: 'No Authorizer is configured on the broker',
      resources: [],
    })
    assert.deepEqual(await ask(apis.createAcls, version, { creations: [acl, acl] }), {
      throttleTimeMs,
      results: Array(2).fill({ errorCode: 54, errorMessage }),
    })
    assert.deepEqual(await ask(apis.deleteAcls, version, { filters: [anyAcl] }), {
      throttleTimeMs,
      filterResults: [{ errorCode: 54, errorMessage, matchingAcls: [] }],
    })
  }
})

test('SASL requests get ILLEGAL_SASL_STATE from a broker without authentication', async () => {
  const { ask } = await testBroker()
  for (const version of [0, 1]) {
    const answer = await ask(apis.saslHandshake, version, { mechanism: 'PLAIN' })
    assert.deepEqual(answer, { errorCode: 34, mechanisms: [] })
  }
  const { errorCode, errorMessage } = await ask(apis.saslAuthenticate, 2, { authBytes: Buffer.from('\0a\0b') })
  assert.deepEqual([errorCode, errorMessage], [34, 'There is no authentication on this broker: connect without SASL.'])
})

test('delegation token requests are refused on an unauthenticated connection', async () => {
  const { ask } = await testBroker()
  const hmac = Buffer.from('x')
  const renewed = { throttleTimeMs, errorCode: 64, expiryTimestampMs: -1 }
  const owner = { ownerPrincipalType: null, ownerPrincipalName: null }
  const created = await ask(apis.createDelegationToken, 3, { ...owner, renewers: [], maxLifetimeMs: -1 })
  assert.deepEqual([created.errorCode, created.principalName, created.tokenId], [64, 'ANONYMOUS', ''])
  assert.deepEqual(await ask(apis.renewDelegationToken, 2, { hmac, renewPeriodMs: -1 }), renewed)
  assert.deepEqual(await ask(apis.expireDelegationToken, 2, { hmac, expiryTimePeriodMs: -1 }), renewed)
  const described = await ask(apis.describeDelegationToken, 3, { owners: null })
  assert.deepEqual(described, { throttleTimeMs, errorCode: 64, tokens: [] })
})

test('ListTransactions without transactions is empty, and reports unknown state filters', async () => {
  const { ask } = await testBroker()
  for (const version of [0, 1, 2]) {
    const request = { stateFilters: ['Ongoing', 'ongoing', 'Nonsense', 'Dead'], producerIdFilters: [5] }
    assert.deepEqual(await ask(apis.listTransactions, version, request), {
      throttleTimeMs,
      errorCode: 0,
      unknownStateFilters: ['ongoing', 'Nonsense'],
      transactionStates: [],
    })
  }
})

test('a standalone broker accepts a partition reassignment only if it is itself the only replica', async () => {
  const { ask, storage } = await testBroker()
  await storage.add('t')
  const reassign = async (name: string, partitionIndex: number, replicas: number[] | null) => {
    const topics = [{ name, partitions: [{ partitionIndex, replicas }] }]
    const { errorCode, responses } = await ask(apis.alterPartitionReassignments, 1, { topics })
    assert.equal(errorCode, 0)
    return errorIn(responses[0]?.partitions[0])
  }
  assert.equal(await reassign('t', 0, null), 'NO_REASSIGNMENT_IN_PROGRESS')
  assert.equal(await reassign('t', 0, [1]), 'NONE')
  for (const replicas of [[], [2], [1, 2], [1, 1]]) {
    assert.equal(await reassign('t', 0, replicas), 'INVALID_REPLICA_ASSIGNMENT')
  }
  assert.equal(await reassign('t', 7, [1]), 'UNKNOWN_TOPIC_OR_PARTITION')
  assert.equal(await reassign('nowhere', 0, null), 'UNKNOWN_TOPIC_OR_PARTITION')
})

test('UpdateFeatures accepts only the current level of a known feature', async () => {
  const { ask } = await testBroker()
  const update = async (version: number, feature: string, maxVersionLevel: number) =>
    errorIn(await ask(apis.updateFeatures, version, { featureUpdates: [{ feature, maxVersionLevel }] }))
  for (const version of [0, 1, 2]) {
    assert.equal(await update(version, 'transaction.version', 2), 'NONE')
    assert.equal(await update(version, 'transaction.version', 1), 'INVALID_UPDATE_VERSION')
    assert.equal(await update(version, 'nonsense', 1), 'INVALID_UPDATE_VERSION')
    assert.equal(errorIn(await ask(apis.updateFeatures, version, { featureUpdates: [] })), 'NONE')
  }
})
