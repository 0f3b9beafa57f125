import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from '../base/testing/fast-check.ts'
import { type Acl, operations, patternTypes, permissions, resourceTypes } from './acl.ts'
import { AclIndex } from './acl-index.ts'

const { TOPIC } = resourceTypes
const allow: Acl = {
  resourceType: TOPIC,
  patternType: patternTypes.LITERAL,
  resourceName: 'orders',
  principal: 'User:alice',
  host: '*',
  operation: operations.READ,
  permission: permissions.ALLOW,
}
const deny = { ...allow, permission: permissions.DENY }
const prefixed = { ...allow, patternType: patternTypes.PREFIXED }

function indexOf(...acls: Acl[]) {
  const index = new AclIndex()
  for (const acl of acls) index.add(acl)
  const ask = (
    operation: keyof typeof operations,
    resourceName = 'orders',
    principal = 'User:alice',
    host = '10.0.0.1',
  ) => index.decide({ principal, host, operation: operations[operation], resourceType: TOPIC, resourceName })
  return { index, ask }
}

test('an ALLOW ACL applies only to its principal, resource, host and operation', () => {
  const { ask } = indexOf(allow, { ...allow, principal: 'User:bob', host: '10.0.0.2' })
  assert.equal(ask('READ'), 'allowed')
  assert.equal(ask('WRITE'), 'denied')
  assert.equal(ask('READ', 'orders', 'User:carol'), 'denied')
  assert.equal(ask('READ', 'orders', 'User:bob'), 'denied')
  assert.equal(ask('READ', 'orders', 'User:bob', '10.0.0.2'), 'allowed')
  assert.equal(ask('READ', 'others'), 'silent')
})

test('READ, WRITE, DELETE and ALTER imply DESCRIBE, and ALTER_CONFIGS implies DESCRIBE_CONFIGS', () => {
  for (const operation of [operations.READ, operations.WRITE, operations.DELETE, operations.ALTER, operations.ALL]) {
    assert.equal(indexOf({ ...allow, operation }).ask('DESCRIBE'), 'allowed')
  }
  const { ask } = indexOf({ ...allow, operation: operations.ALTER_CONFIGS })
  assert.deepEqual([ask('DESCRIBE_CONFIGS'), ask('DESCRIBE')], ['allowed', 'denied'])
})

test('a DENY ACL overrides every ALLOW, but only for its own operation and resources', () => {
  const { ask } = indexOf(
    allow,
    { ...allow, operation: operations.ALL, resourceName: '*' },
    { ...deny, resourceName: 'ord', patternType: patternTypes.PREFIXED },
  )
  assert.deepEqual([ask('READ'), ask('DESCRIBE'), ask('READ', 'others')], ['denied', 'allowed', 'allowed'])
})

test('prefixed and wildcard ACLs match every name that they cover, until they are removed', () => {
  const { index, ask } = indexOf(
    { ...prefixed, resourceName: 'or' },
    { ...allow, principal: 'User:*', resourceName: '*' },
  )
  assert.deepEqual([ask('READ', 'or'), ask('READ', 'o', 'User:x')], ['allowed', 'allowed'])
  index.remove({ ...allow, principal: 'User:*', resourceName: '*' })
  assert.deepEqual([ask('READ', 'orders'), ask('READ', 'o')], ['allowed', 'silent'])
})

test('the check whether a user may access at least one topic respects DENY ACLs by name, prefix and wildcard', () => {
  const may = (...acls: Acl[]) =>
    indexOf(...acls).index.allowsAny({
      principal: 'User:alice',
      host: 'h',
      operation: operations.READ,
      resourceType: TOPIC,
    })
  assert.equal(may(), false)
  assert.equal(may(allow), true)
  assert.equal(may(allow, deny), false)
  assert.equal(may({ ...allow, resourceName: '*' }, deny), true)
  assert.equal(may(allow, { ...deny, resourceName: '*' }), false)
  assert.equal(
    may({ ...prefixed, resourceName: 'ab' }, { ...prefixed, resourceName: 'a', permission: permissions.DENY }),
    false,
  )
  assert.equal(
    may({ ...prefixed, resourceName: 'a' }, { ...prefixed, resourceName: 'ab', permission: permissions.DENY }),
    true,
  )
})

/** The same question asked of every rule, one by one. */
function decideSlowly(acls: readonly Acl[], name: string, principal: string, host: string, operation: number) {
  const here = acls.filter(({ patternType, resourceName }) =>
    patternType === patternTypes.PREFIXED ? name.startsWith(resourceName) : [name, '*'].includes(resourceName),
  )
  const mine = here.filter(acl => ['User:*', principal].includes(acl.principal) && ['*', host].includes(acl.host))
  const implying =
    operation === operations.DESCRIBE ? [3, 4, 6, 7] : operation === operations.DESCRIBE_CONFIGS ? [11] : []
  const isDenied = mine.some(acl => acl.permission === permissions.DENY && [2, operation].includes(acl.operation))
  const isAllowed = mine.some(
    acl => acl.permission === permissions.ALLOW && [2, operation, ...implying].includes(acl.operation),
  )
  return here.length === 0 ? 'silent' : isAllowed && !isDenied ? 'allowed' : 'denied'
}

test('the ACL index gives the same decisions as a scan of all ACLs, after random additions and removals', () => {
  const name = fc.constantFrom('a', 'ab', 'abc', 'b', '*')
  const principal = fc.constantFrom('User:*', 'User:a', 'User:b')
  const host = fc.constantFrom('*', 'h', 'i')
  const operation = fc.integer({ min: 2, max: 11 })
  const acl = fc.record({
    resourceType: fc.constant(TOPIC),
    patternType: fc.constantFrom(3, 4),
    resourceName: name,
    principal,
    host,
    operation,
    permission: fc.constantFrom(2, 3, 3, 3),
  })
  const question = fc.tuple(
    fc.constantFrom('a', 'abc', 'abcd', 'c'),
    fc.constantFrom('User:a', 'User:c'),
    fc.constantFrom('h', 'j'),
    operation,
  )
  fc.assert(
    fc.property(
      fc.array(acl, { maxLength: 12 }),
      fc.array(fc.nat(11)),
      question,
      (rules, gone, [asked, who, from, what]) => {
        const index = new AclIndex()
        for (const rule of rules) index.add(rule)
        for (const i of gone) if (rules[i] !== undefined) index.remove(rules[i])
        const left = [...index.all()]
        const found = index.decide({
          principal: who,
          host: from,
          operation: what,
          resourceType: TOPIC,
          resourceName: asked,
        })
        assert.equal(found, decideSlowly(left, asked, who, from, what))
      },
    ),
    { seed: 14, numRuns: 2_000 },
  )
})
