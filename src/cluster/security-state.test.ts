import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestFeatureLevel } from '../base/feature-levels.ts'
import type { NodeId } from '../base/ids.ts'
import { listLimits, noLimit, type TenantLimits } from '../security/tenants.ts'
import type { Command } from './commands.ts'
import { Metadata } from './metadata.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'

const id = (n: number) => n.toString(16).padStart(32, '0') as never

function machine() {
  const metadata = new Metadata()
  let asked = 0
  const apply = (command: Command) => {
    const outcome = metadata.apply(command, id(++asked))
    return outcome.ok ? outcome.value : outcome.error
  }
  const nodeId = 1 as NodeId
  const facts = { confirmed: 0, attempted: 0, incarnation: 1, featureLevel: newestFeatureLevel }
  apply({ do: 'registerNode', nodeId, diskId: id(0xd1), ...facts })
  return { metadata, apply }
}

const keys = {
  salt: Buffer.from('salt'),
  iterations: 4096,
  storedKey: Buffer.alloc(32, 1),
  serverKey: Buffer.alloc(32, 2),
}

const give = (user: string, mechanism = 1, isFirst = false): Command => ({
  do: 'changeUsers',
  removals: [],
  credentials: [{ user, mechanism, ...keys }],
  isFirst,
})
const take = (user: string, mechanism = 1): Command => ({
  do: 'changeUsers',
  removals: [{ user, mechanism }],
  credentials: [],
  isFirst: false,
})

const rule = {
  resourceType: 2,
  patternType: 3,
  resourceName: 'a',
  principal: 'User:a',
  host: '*',
  operation: 3,
  permission: 3,
}

test('users cannot be created before the feature level is raised', () => {
  const { apply } = machine()
  assert.equal(apply(give('alice')), 'FEATURE')
  assert.equal(apply({ do: 'setFeatureLevel', level: newestFeatureLevel }), 0)
  assert.equal(apply(give('alice')), 0)
})

test('the first user is a super user, and the last super user cannot be removed', () => {
  const { metadata, apply } = machine()
  const { users } = metadata.security
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  apply(give('alice'))
  apply(give('bob'))
  assert.deepEqual(
    [...users.values()].map(({ isSuper }) => isSuper),
    [true, false],
  )
  assert.equal(apply(take('alice')), 'INVALID')
  assert.equal(apply(give('carol', 2, true)), 0)
  assert.equal(apply(give('carol', 1, true)), 'EXISTS')
  assert.equal(apply(take('alice')), 0)
  assert.equal(apply(take('alice')), 'UNKNOWN')
  assert.deepEqual(
    [...users].map(([name, { isSuper }]) => [name, isSuper]),
    [
      ['bob', false],
      ['carol', true],
    ],
  )
})

test('a user exists until its last credential is removed', () => {
  const { metadata, apply } = machine()
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  apply(give('alice'))
  apply(give('bob', 1))
  apply(give('bob', 2))
  apply(take('bob', 1))
  assert.deepEqual(Object.keys(metadata.security.users.get('bob')?.credentials ?? {}), ['SCRAM-SHA-512'])
  apply(take('bob', 2))
  assert.equal(metadata.security.users.has('bob'), false)
})

test('duplicate ACLs and quotas are stored once, and survive a snapshot', () => {
  const { metadata, apply } = machine()
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  assert.equal(apply({ do: 'changeAcls', removals: [], additions: [rule, rule] }), 1)
  const entity = [
    { type: 'client-id', name: 'c' },
    { type: 'user', name: null },
  ]
  const limit = { entity, key: 'producer_byte_rate', value: 1.5, isRemoved: false }
  apply({ do: 'changeQuotas', changes: [limit, { ...limit, entity: entity.toReversed(), value: 2 }] })
  apply(give('alice'))
  assert.deepEqual(
    [...metadata.security.quotas.values()].map(({ limits }) => [...limits]),
    [[['producer_byte_rate', 2]]],
  )
  const restored = decodeMetadata(encodeMetadata(metadata))
  assert.equal(restored.checksum(), metadata.checksum())
  assert.deepEqual(restored.security.users, metadata.security.users)
  assert.equal(apply({ do: 'changeAcls', removals: [rule, rule], additions: [] }), 1)
  apply({ do: 'changeQuotas', changes: [{ ...limit, isRemoved: true }] })
  assert.deepEqual([metadata.security.acls.size, metadata.security.quotas.size], [0, 0])
})

const tenant = (action: string, name: string, limits: TenantLimits = {}, adopts = false): Command => ({
  do: 'changeTenant',
  name,
  action,
  limits: listLimits(limits),
  adopts,
})
const topic = (name: string, n: number, partitions: number): Command => ({
  do: 'createTopic',
  topicId: id(n),
  name,
  partitions,
  configs: [],
  nowMs: 0,
  replication: { replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false },
})

test("a tenant's first user is the super user of that tenant, and can only be removed last", () => {
  const { metadata, apply } = machine()
  assert.equal(apply(tenant('add', 'acme')), 'FEATURE')
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  apply(tenant('add', 'acme'))
  assert.equal(apply(give('acme/alice')), 'INVALID')
  for (const user of ['root', 'acme/alice', 'acme/bob', 'other/carol']) assert.equal(apply(give(user)), 0)
  assert.deepEqual(
    [...metadata.security.users.values()].map(({ isSuper }) => isSuper),
    [true, true, false, false],
  )
  assert.deepEqual([apply(take('root')), apply(take('acme/alice'))], ['INVALID', 'INVALID'])
  assert.deepEqual([apply(take('acme/bob')), apply(take('acme/alice'))], [0, 0])
})

test('a tenant needs a valid name, valid limits and a free prefix, and can be removed only when empty', () => {
  const { metadata, apply } = machine()
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  const allow = (principal: string) => apply({ do: 'changeAcls', removals: [], additions: [{ ...rule, principal }] })
  apply(give('root'))
  apply(give('taken/bob'))
  allow('User:token/eve')
  apply(topic('dlq.acme.a', 0xa1, 3))
  for (const name of ['', 'A', 'a.b', 'a/b', 'a_b', 'a'.repeat(64), 'dlq', 'taken', 'token'])
    assert.equal(apply(tenant('add', name, {}, true)), 'INVALID', name)
  assert.equal(apply(tenant('add', 'acme')), 'INVALID')
  for (const limits of [{ partitions: 2 }, { connections: 0 }, { bytes: 1e9 }, { partitions: 3, bytes: 3e6 }])
    assert.equal(apply(tenant('add', 'acme', limits, true)), 'INVALID', JSON.stringify(limits))
  assert.equal(apply(tenant('add', 'acme', { partitions: 4, connections: 9 }, true)), 0)
  assert.deepEqual(
    [apply(tenant('add', 'acme')), apply(tenant('set', 'none')), apply(tenant('x', 'acme'))],
    ['EXISTS', 'UNKNOWN', 'INVALID'],
  )
  assert.equal(apply(topic('acme.b', 0xa2, 2)), 'LIMIT')
  assert.equal(apply(tenant('set', 'acme', { connections: noLimit, produceRate: 5 })), 0)

  const restored = decodeMetadata(encodeMetadata(metadata))
  assert.equal(restored.checksum(), metadata.checksum())
  assert.deepEqual(restored.security.tenants.byName.get('acme')?.limits, { partitions: 4, produceRate: 5 })
  assert.deepEqual(restored.security.tenants.usageOf('acme'), { partitions: 3, bytes: 0 })

  allow('User:acme/bob')
  assert.equal(apply(tenant('remove', 'acme')), 'INVALID')
  apply({ do: 'deleteTopic', topicId: id(0xa1) })
  apply(give('acme/bob'))
  assert.equal(apply(tenant('remove', 'acme')), 'INVALID')
  apply(take('acme/bob'))
  assert.equal(apply(tenant('remove', 'acme')), 1)
  assert.deepEqual(
    [...metadata.security.acls.all()].map(({ principal }) => principal),
    ['User:token/eve'],
  )
  assert.equal(decodeMetadata(encodeMetadata(metadata)).checksum(), metadata.checksum())
})

test('one tenant cannot use up the users or the ACLs of the cluster', () => {
  const { metadata, apply } = machine()
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  apply(give('root'))
  apply(tenant('add', 'acme'))
  for (let i = 0; i < 1000; i++) metadata.security.putUser(`acme/${i}`, { isSuper: i === 0, credentials: {} })
  assert.deepEqual([apply(give('acme/more')), apply(give('acme/7')), apply(give('bob'))], ['LIMIT', 0, 0])
  const additions = Array.from({ length: 10_001 }, (_, i) => ({ ...rule, principal: `User:acme/${i}` }))
  assert.equal(apply({ do: 'changeAcls', removals: [], additions }), 'LIMIT')
})

test("the metadata records which of a user's two SCRAM passwords is older, from feature level 16", () => {
  const { metadata, apply } = machine()
  const earlier = (of = metadata) => of.security.users.get('ada')?.earlierPassword
  apply({ do: 'setFeatureLevel', level: 15 })
  for (const mechanism of [1, 2]) apply(give('ada', mechanism))
  apply({ do: 'setFeatureLevel', level: 16 })
  assert.equal(earlier(), undefined)
  apply(give('ada', 2))
  assert.equal(earlier(), 'SCRAM-SHA-256')
  assert.equal(earlier(decodeMetadata(encodeMetadata(metadata))), 'SCRAM-SHA-256')
  apply(give('ada', 1))
  assert.equal(earlier(), 'SCRAM-SHA-512')
  apply(take('ada', 1))
  assert.equal(earlier(), undefined)
})

test("an ACL's host matches as a subnet only if the ACL was added at feature level 17 or later", () => {
  const { metadata, apply } = machine()
  const common = {
    resourceType: 2,
    patternType: 3,
    resourceName: 't',
    principal: 'User:a',
    operation: 3,
    permission: 3,
  }
  const earlier = { ...common, host: '10.1.0.0/16' }
  const later = { ...common, host: '10.2.0.0/16' }
  const add = (acl: typeof earlier, matchesSubnets: boolean) =>
    apply({ do: 'changeAcls', removals: [], additions: [acl], matchesSubnets })
  const verdicts = () => {
    const restored = decodeMetadata(encodeMetadata(metadata))
    assert.equal(restored.checksum(), metadata.checksum())
    return ['10.1.0.1', '10.2.0.1'].map(host => restored.security.acls.decide({ ...common, host }))
  }
  apply({ do: 'setFeatureLevel', level: 16 })
  assert.deepEqual([add(earlier, false), add(later, true)], [1, 'FEATURE'])
  apply({ do: 'setFeatureLevel', level: 17 })
  assert.deepEqual([add(later, true), add(later, false)], [1, 0])
  assert.deepEqual(verdicts(), ['denied', 'allowed'])
  assert.equal(add(earlier, true), 1)
  assert.deepEqual(verdicts(), ['allowed', 'allowed'])
})

const supersOf = ({ security }: Metadata) => [...security.users].flatMap(([name, { isSuper }]) => (isSuper ? name : []))
const named = (command: Command) => ({ ...command, hasNamedSuperUsers: true }) as Command
const demote = (user: string): Command => ({
  do: 'changeUsers',
  removals: [],
  credentials: [],
  isFirst: false,
  demotions: [user],
})

test('a first user that is no super user, and a demotion, are refused at the feature level of release 0.8.0', () => {
  const { apply } = machine()
  apply({ do: 'setFeatureLevel', level: 17 })
  assert.deepEqual([named(give('alice')), give('alice'), demote('alice')].map(apply), ['FEATURE', 0, 'FEATURE'])
})

test('where the configs name the super users, the cluster and a tenant need no stored one, but the last user stays', () => {
  const { metadata, apply } = machine()
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  apply({ do: 'changeTenant', name: 'acme', action: 'add', limits: [], adopts: false })
  assert.equal(apply(named(give('acme/a'))), 'INVALID')
  // A node with other configs must be able to change users too.
  const changes = [
    named(give('alice')),
    give('bob'),
    named(give('acme/a')),
    give('acme/b'),
    take('acme/a'),
    take('bob'),
  ]
  assert.deepEqual([changes.map(apply), supersOf(metadata)], [[0, 0, 0, 0, 0, 0], []])
  assert.equal(apply(named(take('alice'))), 'INVALID')
})

test('the last super user can be demoted only where the configs name others, and cannot be deleted there either', () => {
  const { metadata, apply } = machine()
  apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  for (const command of [give('alice'), give('bob', 1, true), give('carol')]) apply(command)
  assert.deepEqual([demote('nobody'), demote('bob'), demote('alice')].map(apply), ['UNKNOWN', 0, 'INVALID'])
  assert.deepEqual([apply(named(take('alice'))), supersOf(metadata)], ['INVALID', ['alice']])
  assert.deepEqual([apply(named(demote('alice'))), supersOf(metadata)], [0, []])
})

test('as in release 0.8.0, a command is refused if a user after its first would begin the cluster or a tenant', () => {
  const { apply } = machine()
  apply({ do: 'setFeatureLevel', level: 17 })
  apply({ do: 'changeTenant', name: 'acme', action: 'add', limits: [], adopts: false })
  for (const users of [
    ['acme/a', 'alice'],
    ['alice', 'acme/a'],
  ]) {
    const credentials = users.map(user => ({ user, mechanism: 1, ...keys }))
    assert.equal(apply({ do: 'changeUsers', removals: [], credentials, isFirst: false }), 'INVALID')
  }
})

test('below feature level 18, users without a super user among them cannot be changed, as in release 0.8.0', () => {
  const { metadata, apply } = machine()
  const ordinary = { isSuper: false, credentials: { 'SCRAM-SHA-256': keys } }
  apply({ do: 'setFeatureLevel', level: 17 })
  apply({ do: 'changeTenant', name: 'acme', action: 'add', limits: [], adopts: false })
  metadata.security.putUser('alice', ordinary)
  metadata.security.putUser('acme/a', ordinary)
  assert.deepEqual([give('bob'), give('root', 1, true), give('acme/b')].map(apply), ['INVALID', 0, 'INVALID'])
})
