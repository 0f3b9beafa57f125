import assert from 'node:assert/strict'
import { it } from 'node:test'
import { pino } from 'pino'
import { TidelogError } from '../../base/errors.ts'
import { newestFeatureLevel } from '../../base/feature-levels.ts'
import { Metadata } from '../../cluster/metadata.ts'
import { done, refused } from '../../cluster/outcome.ts'
import type { SecurityState } from '../../cluster/security-state.ts'
import { checkOptions } from '../../embed/options.ts'
import { SecurityApi } from '../../engine/api/security-api.ts'
import { ineffectiveDenyNotes } from '../../engine/health/ineffective-denies.ts'
import { MetadataNotUploaded } from '../../node/stored-metadata.ts'
import { operations } from '../../security/acl.ts'
import { aclsOf } from '../../security/acl-spec.ts'
import type { Logger } from '../logging/log.ts'
import { readSettings } from '../settings/settings.ts'
import { makeUsers } from './users.ts'

/** The warnings of a start whose changes of users end with this error. */
async function startWith(error: Error): Promise<string[]> {
  const { security } = new Metadata()
  const api = new SecurityApi(
    () => security,
    () => Promise.reject(error),
  )
  const { settings } = checkOptions({ users: { admin: 'a long password' } })
  const warnings: string[] = []
  const log = { info: () => {}, warn: (_about: unknown, text: string) => warnings.push(text) } as unknown as Logger
  await makeUsers(api, { ...settings, jaasUsers: [{ name: 'alice', password: 'another one' }] }, log)
  return warnings
}

it('a broker starts with a warning if its configured users were created but not yet uploaded to the object store', async () => {
  const warnings = await startWith(new MetadataNotUploaded(done()))
  assert.equal(warnings.filter(text => text.includes('has not confirmed the users')).length, 2)
})

it('a broker does not start if creating its configured users was refused or timed out', async () => {
  await assert.rejects(startWith(new MetadataNotUploaded(refused('INVALID', 'no'))), { code: 'REFUSED' })
  await assert.rejects(startWith(new TidelogError('TIMED_OUT', 'no majority')), { code: 'TIMED_OUT' })
})

it('a new cluster with a SASL listener and an unusable JAAS file starts only if it has another login', async () => {
  const start = (more: Record<string, string>, isNewCluster = true) => {
    const environment = {
      TIDELOG_READS_KAFKA_VARIABLES: 'true',
      KAFKA_LISTENERS: 'SASL_PLAINTEXT://127.0.0.1:1',
      KAFKA_OPTS: '-Djava.security.auth.login.config=jaas.conf',
      ...more,
    }
    const { settings } = readSettings({ flags: new Map(), environment, readFile: () => Buffer.from('') })
    return makeUsers(securityOf(new Metadata().security), settings, pino({ level: 'silent' }), isNewCluster)
  }
  await assert.rejects(start({}), { code: 'CONFIG', message: /jaas.conf is unusable.*no section KafkaServer/ })
  await start({}, false)
  await start({ TIDELOG_FIRST_USER: 'admin:secret' })
  await start({ KAFKA_LISTENERS: 'PLAINTEXT://127.0.0.1:1' })
})

const securityOf = (state: SecurityState) =>
  new SecurityApi(
    () => state,
    async command => state.change(command, newestFeatureLevel),
  )

it('the first user of a JAAS list becomes a super user only if super.users names nobody but ANONYMOUS', async () => {
  const supersWith = async (named: string, more = {}) => {
    const environment = {
      TIDELOG_LISTENERS: 'SASL_PLAINTEXT://127.0.0.1:1',
      TIDELOG_SASL_JAAS_CONFIG: 'PlainLoginModule required user_mailer="secret";',
      TIDELOG_SUPER_USERS: named,
      ...more,
    }
    const { settings } = readSettings({ flags: new Map(), environment, readFile: () => assert.fail() })
    const { security } = new Metadata()
    await makeUsers(securityOf(security), settings, pino({ level: 'silent' }))
    return [...security.users].flatMap(([name, { isSuper }]) => (isSuper ? name : []))
  }
  assert.deepEqual(await supersWith('User:ANONYMOUS'), ['mailer'])
  assert.deepEqual(await supersWith('User:CN=ada'), [])
  assert.deepEqual(await supersWith('User:CN=ada', { TIDELOG_FIRST_USER: 'admin:secret' }), ['admin'])
  const closed = { TIDELOG_ALLOW_EVERYONE_IF_NO_ACL_FOUND: 'false' }
  await assert.rejects(supersWith('User:CN=ada', closed), /need a super user/)
})

it('a start gives effect to the stored denies for subnets, except those that could lock out an administrator', async () => {
  const { security } = new Metadata()
  const read = operations.READ
  const alter = operations.ALTER
  const all = operations.ALL
  const deny = { user: '*', host: '10.1.0.0/16', isDenied: true }
  const additions = [
    { ...deny, operations: [read, alter], topic: 'orders' },
    { ...deny, operations: [operations.DESCRIBE, alter, all], cluster: true },
    { ...deny, operations: [read], topic: 'allowed', isDenied: false },
  ].flatMap(aclsOf)
  const api = securityOf(security)
  await api.change({ do: 'changeAcls', removals: [], additions })
  await makeUsers(api, checkOptions({}).settings, pino({ level: 'silent' }))
  assert.deepEqual(
    additions.map(acl => security.acls.matchesSubnet(acl)),
    [true, true, true, false, false, false],
  )
  const known = { readsGroups: false, userPrefix: '' }
  const [note] = ineffectiveDenyNotes(security, known, { superUsers: new Set(), takesCertificates: false })
  assert.match(note!.message, /^2 deny ACLs .*Alter on the cluster/)
})
