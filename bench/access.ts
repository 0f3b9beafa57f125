/**
 * What it costs to ask whether a client may: each request asks once for every topic that it names. No broker and no network, the rules alone.
 *
 *     node bench/access.ts [--rules N]
 */
import { parseArgs } from 'node:util'
import { AclAuthorizer } from '../src/broker/access/acl-authorizer.ts'
import { type Access, accessRules, allowAll } from '../src/broker/access/api-permissions.ts'
import { SecurityState } from '../src/cluster/security-state.ts'
import { SecurityApi } from '../src/engine/api/security-api.ts'
import { operations, patternTypes, permissions, resourceTypes } from '../src/security/acl.ts'
import { printMachine } from './machine.ts'

const { values } = parseArgs({ options: { rules: { type: 'string', default: '10000' } } })
const rules = Number(values.rules)
const users = 100
const rounds = 5
const questions = 1_000_000

const state = new SecurityState(() => {})
state.putUser('root', { isSuper: true, credentials: {} })
for (let i = 0; i < rules; i++) {
  state.putAcl({
    resourceType: resourceTypes.TOPIC,
    patternType: i % 10 === 0 ? patternTypes.PREFIXED : patternTypes.LITERAL,
    resourceName: `topic-${i}`,
    principal: `User:user-${i % users}`,
    host: '*',
    operation: operations.READ,
    permission: permissions.ALLOW,
  })
}
const security = new SecurityApi(
  () => state,
  () => Promise.reject(new Error('nothing is changed')),
)
const acls = new AclAuthorizer(security, { hasAuthorizer: false, superUsers: new Set(), isOpenWithoutRules: false })
/** Those of one user. */
const names = Array.from({ length: Math.min(rules / users, 100) }, (_, i) => `topic-${i * users + 1}`)

function nsEach(ask: (name: string) => unknown): number {
  const times = Array.from({ length: rounds }, () => {
    const beganMs = performance.now()
    for (let i = 0; i < questions; i++) ask(names[i % names.length] as string)
    return ((performance.now() - beganMs) / questions) * 1e6
  })
  return Math.min(...times)
}

const asked = (access: Access, principal: string) => nsEach(name => access.check(principal, accessRules.fetch, name))

printMachine()
const index = {
  principal: 'User:user-1',
  host: '127.0.0.1',
  operation: operations.READ,
  resourceType: resourceTypes.TOPIC,
}
const rows = {
  'no rules': asked(allowAll, 'User:user-1'),
  'a connection that asked before': asked(acls.from('127.0.0.1'), 'User:user-1'),
  'the first time': nsEach(resourceName => state.acls.decide({ ...index, resourceName })),
}
console.log(`${rules} rules, ns for each question:`)
for (const [what, ns] of Object.entries(rows)) console.log(`  ${what.padEnd(32)}${ns.toFixed(0).padStart(6)}`)
