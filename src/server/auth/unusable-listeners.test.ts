import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readSettings } from '../settings/settings.ts'
import { unusableListeners } from './unusable-listeners.ts'

const keys = ['jwks.endpoint.url=file:///keys.json', 'expected.audience=a', 'expected.issuer=b'].map(
  line => `sasl.oauthbearer.${line}`,
)

for (const [listener, mechanisms, hasUsers, warning, ...more] of [
  ['PLAINTEXT://:1', 'PLAIN', false, /^$/],
  ['SASL_PLAINTEXT://:1', 'SCRAM-SHA-256', false, /SASL_PLAINTEXT: there are no users/],
  ['SASL_PLAINTEXT://:1', 'PLAIN,SCRAM-SHA-256', true, /^$/],
  ['SASL_PLAINTEXT://:1', 'PLAIN', true, /from another host: PLAIN needs TLS/],
  ['SASL_PLAINTEXT://localhost:1', 'PLAIN', true, /^$/],
  ['SASL_PLAINTEXT://:1', 'OAUTHBEARER', true, /OAUTHBEARER needs/],
  ['SASL_PLAINTEXT://:1', 'OAUTHBEARER', false, /^$/, ...keys],
] as const) {
  test(`the startup warning for listener ${listener} with ${mechanisms} and ${hasUsers ? 'some' : 'no'} users matches ${warning}`, () => {
    const set = [`listeners=${listener}`, `sasl.enabled.mechanisms=${mechanisms}`, ...more]
    const { settings } = readSettings({
      flags: new Map([['set', set]]),
      environment: {},
      readFile: () => assert.fail(),
    })
    assert.match(unusableListeners(settings, hasUsers).join(), warning)
  })
}
