import assert from 'node:assert/strict'
import { test } from 'node:test'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { errorIn } from '../../broker/testing/test-broker.ts'
import { mechanismNumbers } from '../../cluster/security-state.ts'
import { keysOf, saltPassword, scramMechanisms } from '../../security/scram.ts'
import { UserAuthenticator } from '../../security/users.ts'
import { apis } from '../../wire/api-keys.ts'
import type { BrokerEvent } from './events.ts'

const random = { bytes: (length: number) => Buffer.alloc(length, 7) }
const place = { address: '192.0.2.1', isPrivate: true }

test('a user created on one node authenticates on all nodes, and ACLs apply on all of them', async () => {
  await using cluster = await EngineCluster.start(3)
  const ids = [1, 2, 3]
  const keys = await keysOf('secret', random)
  const credentials = keys.map(({ mechanism, ...rest }) => ({
    user: 'alice',
    mechanism: mechanismNumbers[mechanism],
    ...rest,
  }))
  // Whoever is asked, whether it leads the metadata or not.
  const made = await cluster
    .node(2)
    .engine.security.change({ do: 'changeUsers', removals: [], credentials, isFirst: true })
  assert.deepEqual(made, { error: 'NONE', message: null })
  await cluster.until('all nodes know her', () =>
    ids.every(id => cluster.node(id).engine.security.state.users.size === 1),
  )
  for (const id of ids) {
    const { engine, ask } = cluster.node(id)
    const users = () => engine.security.state.users
    const logins = new UserAuthenticator({ users, clock: machineClock, random, failureDelayMs: 0 })
    const { principal } = await logins.byPassword('alice', 'secret', place)
    const request = {
      creations: [
        { resourceType: 2, resourceName: `t${id}`, principal: 'User:b', host: '*', operation: 3, permissionType: 3 },
      ],
    }
    assert.equal(errorIn((await ask(apis.createAcls, 3, request, { principal })).results[0]), 'NONE')
    assert.equal(errorIn((await ask(apis.createAcls, 3, request)).results[0]), 'CLUSTER_AUTHORIZATION_FAILED')
  }
  await cluster.until('all nodes have all rules', () =>
    ids.every(id => cluster.node(id).engine.security.state.acls.size === 3),
  )
})

test('changing a password for only one SCRAM mechanism is logged, and all nodes use the newest password', async () => {
  const events: BrokerEvent[] = []
  await using cluster = await EngineCluster.start(3, { onEvent: (_, event) => events.push(event) })
  const how = { salt: Buffer.from('salt'), iterations: 4096 }
  for (const [at, name] of scramMechanisms.entries()) {
    const saltedPassword = await saltPassword(name, `for ${name}`, how)
    const upsertions = [{ name: 'ada', mechanism: mechanismNumbers[name], ...how, saltedPassword }]
    const request = { deletions: [], upsertions }
    const { results } = await cluster
      .node(1 + at)
      .ask(apis.alterUserScramCredentials, 0, request, { principal: 'User:ada' })
    assert.equal(errorIn(results[0]), 'NONE')
  }
  assert.deepEqual(
    events.filter(({ event }) => event === 'password kept'),
    [{ event: 'password kept', user: 'ada', mechanism: 'SCRAM-SHA-256' }],
  )
  for (const id of [1, 2, 3]) {
    const { engine } = cluster.node(id)
    await engine.catchUp()
    const users = () => engine.security.state.users
    const logins = new UserAuthenticator({ users, clock: machineClock, random, failureDelayMs: 0 })
    await logins.byPassword('ada', 'for SCRAM-SHA-512', place)
    await assert.rejects(logins.byPassword('ada', 'for SCRAM-SHA-256', place))
  }
})
