import assert from 'node:assert/strict'
import { it } from 'node:test'
import { pino } from 'pino'
import { TidelogError } from '../../base/errors.ts'
import { newestFeatureLevel } from '../../base/feature-levels.ts'
import { Metadata } from '../../cluster/metadata.ts'
import { done, refused } from '../../cluster/outcome.ts'
import type { SecurityState } from '../../cluster/security-state.ts'
import { checkOptions } from '../../embed/options.ts'
import { SecurityStore } from '../../engine/api/security-store.ts'
import { MetadataNotUploaded } from '../../node/stored-metadata.ts'
import type { Logger } from '../logging/log.ts'
import { readSettings } from '../settings/settings.ts'
import { makeUsers } from './users.ts'

/** The warnings of a start whose changes of users end with this error. */
async function startWith(error: Error): Promise<string[]> {
  const { security } = new Metadata()
  const store = new SecurityStore(
    () => security,
    () => Promise.reject(error),
  )
  const { settings } = checkOptions({ users: { admin: 'a long password' } })
  const warnings: string[] = []
  const log = { info: () => {}, warn: (_about: unknown, text: string) => warnings.push(text) } as unknown as Logger
  await makeUsers(store, { ...settings, jaasUsers: [{ name: 'alice', password: 'another one' }] }, log)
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
    return makeUsers(storeOf(new Metadata().security), settings, pino({ level: 'silent' }), isNewCluster)
  }
  await assert.rejects(start({}), { code: 'CONFIG', message: /jaas.conf is unusable.*no section KafkaServer/ })
  await start({}, false)
  await start({ TIDELOG_FIRST_USER: 'admin:secret' })
  await start({ KAFKA_LISTENERS: 'PLAINTEXT://127.0.0.1:1' })
})

const storeOf = (state: SecurityState) =>
  new SecurityStore(
    () => state,
    async command => state.change(command, newestFeatureLevel),
  )
