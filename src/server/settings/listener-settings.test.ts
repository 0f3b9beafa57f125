/** Certificates, client certificates and mechanisms of single listeners. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { readSettings } from './settings.ts'

const three = {
  listeners: 'INSIDE://:1,OUTSIDE://:2,LOGINS://:3',
  'listener.security.protocol.map': 'INSIDE:SSL,OUTSIDE:SSL,LOGINS:SASL_SSL',
  'ssl.truststore.location': 'all-ca.pem',
  'ssl.client.auth': 'required',
}

function read(
  set: Readonly<Record<string, string>>,
  environment: Readonly<Record<string, string>> = {},
  flags: readonly [string, string[]][] = [
    ['tls-cert', ['all.pem']],
    ['tls-key', ['all.key']],
  ],
) {
  const given = Object.entries(set).map(([name, text]) => `${name}=${text}`)
  const all = new Map<string, string[]>([...flags, ['set', given]])
  const { settings, warnings } = readSettings({ flags: all, environment, readFile: () => assert.fail('no file') })
  const found = settings.listeners?.map(({ tls, clientAuth, mechanisms }) => {
    const [certificate, authorities] = [tls?.certificate, tls?.authorities].map(pem =>
      pem && 'file' in pem ? pem.file : null,
    )
    return [certificate, authorities, clientAuth, mechanisms?.join() ?? null]
  })
  return { found, warnings }
}

describe('a listener', () => {
  it('inherits the broker-wide TLS settings', () => {
    assert.deepEqual(read(three).found, [
      ['all.pem', 'all-ca.pem', 'required', null],
      ['all.pem', 'all-ca.pem', 'required', null],
      ['all.pem', 'all-ca.pem', 'none', null],
    ])
  })

  it('can override TLS and SASL settings, also from the environment', () => {
    const own = {
      'listener.name.outside.ssl.keystore.location': 'outside.pem',
      'listener.name.outside.ssl.client.auth': 'none',
      'listener.name.logins.sasl.enabled.mechanisms': 'PLAIN',
    }
    const environment = {
      TIDELOG_LISTENER_NAME_LOGINS_SSL_CLIENT_AUTH: 'required',
      TIDELOG_LISTENER_NAME_LOGINS_SSL_TRUSTSTORE_LOCATION: 'clients-ca.pem',
    }
    assert.deepEqual(read({ ...three, ...own }, environment).found, [
      ['all.pem', 'all-ca.pem', 'required', null],
      ['outside.pem', 'all-ca.pem', 'none', null],
      ['all.pem', 'clients-ca.pem', 'required', 'PLAIN'],
    ])
  })

  it('can have its own certificate when there is no broker-wide one', () => {
    const { 'ssl.client.auth': _, 'ssl.truststore.location': __, ...rest } = three
    const { found, warnings } = read({ ...rest, 'listener.name.inside.ssl.keystore.location': 'inside.pem' }, {}, [])
    assert.deepEqual(found, [['inside.pem', null, 'none', null]])
    assert.match(warnings.join(), /OUTSIDE, LOGINS needs a certificate/)
  })

  it('can override only TLS and SASL settings, and only with valid values', () => {
    for (const name of ['inside.max.connections', 'inside.gssapi.sasl.jaas.config', 'ssl.client.auth']) {
      assert.throws(
        () => read({ ...three, [`listener.name.${name}`]: 'tell-nobody' }),
        (error: Error) => {
          return (
            /single listeners have ssl\.\*, sasl\.enabled\.mechanisms and MECHANISM\.sasl\.jaas\.config of their own/.test(
              error.message,
            ) && !/tell-nobody/.test(error.message)
          )
        },
      )
    }
    const wrong = { ...three, 'listener.name.inside.sasl.enabled.mechanisms': 'MAGIC' }
    assert.throws(() => read(wrong), /sasl\.enabled\.mechanisms/)
    const { warnings } = read({ ...three, 'listener.name.elsewhere.ssl.client.auth': 'none' })
    assert.match(warnings.join(), /the listener ELSEWHERE have no effect/)
  })

  it("that is not opened, such as that of Kafka's controllers, stops nothing with its settings", () => {
    const ofControllers = {
      listeners: 'PLAINTEXT://localhost:1,CONTROLLER://:2',
      'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT',
      'sasl.mechanism.controller.protocol': 'PLAIN',
      'listener.name.controller.sasl.enabled.mechanisms': 'PLAIN,GSSAPI',
      'listener.name.controller.plain.sasl.jaas.config': 'PlainLoginModule required user_a="b";',
      'listener.name.controller.gssapi.sasl.jaas.config': 'Krb5LoginModule required;',
      'listener.name.controller.max.connections': '10',
    }
    const { found, warnings } = read(ofControllers, {}, [])
    assert.deepEqual(found, [[null, null, 'none', null]])
    assert.equal(warnings.filter(text => /the listener CONTROLLER have no effect/.test(text)).length, 1)
    const misplaced = { 'listener.name.plaintext.plain.sasl.jaas.config': 'PlainLoginModule required user_a="b";' }
    assert.throws(() => read({ ...ofControllers, ...misplaced }, {}, []), /no listener uses SASL/)
  })
})
