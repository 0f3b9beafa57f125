import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { Turns } from '../../io/turns.ts'
import { type Acl, type AclFilter, matches } from '../../security/acl.ts'
import { AclIndex } from '../../security/acl-index.ts'
import { machineClock } from '../testing/engine-broker.ts'
import { searchAcls } from './acl-search.ts'

const plain = { resourceType: 2, patternType: 3, host: '*', operation: 3, permission: 3 }
const anyAcl: AclFilter = {
  resourceType: 1,
  patternType: 1,
  resourceName: null,
  principal: null,
  host: null,
  operation: 1,
  permission: 1,
}
const search = (acls: AclIndex, filters: readonly AclFilter[]) =>
  searchAcls(acls, filters, () => true, new Turns(machineClock))

function indexOf(acls: readonly Acl[]): AclIndex {
  const index = new AclIndex()
  for (const acl of acls) index.add(acl)
  return index
}

test('an indexed ACL search returns the same ACLs as a full scan, in the same order', async () => {
  const prng = new Prng(1)
  const names = ['*', 'a', 'ab', 'abc', 'b']
  const principals = ['User:a', 'User:b', 'User:*']
  const hosts = ['*', '192.0.2.1']
  const acls = Array.from({ length: 200 }, () => ({
    ...plain,
    patternType: prng.pick([3, 4]),
    resourceName: prng.pick(names),
    principal: prng.pick(principals),
    host: prng.pick(hosts),
  }))
  const filters = Array.from({ length: 500 }, () => ({
    ...anyAcl,
    patternType: prng.pick([1, 2, 3, 4]),
    resourceName: prng.pick([null, 'abcd', '', ...names]),
    principal: prng.pick([null, null, ...principals]),
    host: prng.pick([null, null, ...hosts]),
  }))
  const index = indexOf(acls)
  const expected = filters.map(filter => [...index.all()].filter(acl => matches(filter, acl)))
  const searching = search(index, filters)
  // All filters see the ACLs of the moment at which the search began.
  for (const acl of acls) index.remove(acl)
  assert.deepEqual(await searching, expected)
})

/** 2,000 ACLs that count how often any of their fields is read. */
function counted(of: (at: number) => Pick<Acl, 'resourceName' | 'principal'>) {
  const counts = { reads: 0 }
  const get = (acl: Acl, field: keyof Acl) => {
    counts.reads++
    return acl[field]
  }
  return { counts, acls: Array.from({ length: 2_000 }, (_, at) => new Proxy<Acl>({ ...plain, ...of(at) }, { get })) }
}

test('an ACL search does not read every ACL for every filter', async () => {
  const { acls, counts } = counted(at => ({ resourceName: `t${at}`, principal: `User:${at}` }))
  const kinds = [
    { resourceName: 't7' },
    { resourceName: 't7', patternType: 2 },
    { principal: 'User:7' },
    { host: '::1' },
  ]
  const index = indexOf(acls)
  counts.reads = 0
  await search(
    index,
    Array.from({ length: 400 }, (_, at) => ({ ...anyAcl, ...kinds[at % 4] })),
  )
  assert.ok(counts.reads < 10 * acls.length, `${counts.reads} reads`)
})

test('an ACL check does not scan the ACLs that other principals have on the same resource', () => {
  const { acls, counts } = counted(at => ({ resourceName: '*', principal: `User:${at}` }))
  const index = indexOf(acls)
  counts.reads = 0
  const question = { principal: 'User:7', host: '192.0.2.1', operation: 3, resourceType: 2 }
  assert.equal(index.decide({ ...question, resourceName: 't' }), 'allowed')
  assert.equal(index.allowsAny(question), true)
  assert.ok(counts.reads < 50, `${counts.reads} reads`)
})
