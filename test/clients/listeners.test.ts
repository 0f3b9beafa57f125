/** Several listeners of one broker: whoever comes by one of them is told that one, and all lead to the same records. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { connect } from 'node:tls'
import { Kafka, type KafkaConfig, logLevel } from 'kafkajs'
import { apis } from '../../src/wire/api-keys.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const set = {
  listeners: 'INSIDE://127.0.0.1:0,OUTSIDE://127.0.0.1:0',
  'listener.security.protocol.map': 'INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT',
}

describe('several listeners of one broker', () => {
  it('each advertise their own address in Metadata', async () => {
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({ dataDir: dir.path, set })
    const ports = [tidelog.port, tidelog.portOf('OUTSIDE')]
    assert.equal(new Set([0, ...ports]).size, 3)
    for (const port of ports) {
      await using client = await KafkaClient.connect(port)
      const { brokers } = await client.call(apis.metadata, 9, { topics: [] })
      assert.deepEqual(
        brokers.map(broker => broker.port),
        [port],
      )
    }
  })

  it('serve the same records', { skip: withoutKcat }, async () => {
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({ dataDir: dir.path, set })
    await kcat(tidelog.address, ['-P', '-t', 'shared'], { input: 'through one\n' })
    const read = await kcat(`127.0.0.1:${tidelog.portOf('OUTSIDE')}`, ['-C', '-t', 'shared', '-e', '-q'])
    assert.equal(read.stdout, 'through one\n')
  })

  it('each have their own certificate and authentication settings', async () => {
    await using dir = await tempDir()
    const authority = await TestAuthority.make(dir.path)
    const inside = await authority.files('inside')
    const outside = await authority.files('outside')
    const own = {
      listeners: 'INSIDE://127.0.0.1:0,OUTSIDE://127.0.0.1:0',
      'listener.security.protocol.map': 'INSIDE:SSL,OUTSIDE:SASL_SSL',
      'listener.name.outside.ssl.keystore.certificate.chain': readFileSync(outside.certFile, 'utf8'),
      'listener.name.outside.ssl.keystore.key': readFileSync(outside.keyFile, 'utf8'),
      'listener.name.outside.ssl.truststore.location': authority.caFile,
      'listener.name.outside.ssl.client.auth': 'required',
      'listener.name.outside.sasl.enabled.mechanisms': 'SCRAM-SHA-256',
    }
    const env = { TIDELOG_FIRST_USER: 'admin:open sesame' }
    await using tidelog = await Tidelog.start({ dataDir: dir.path, env, flags: tlsFlags(inside), set: own })
    const shown = (port: number) =>
      new Promise((resolve, reject) => {
        const socket = connect({ port, host: '127.0.0.1', ca: authority.certificate }, () => {
          resolve(socket.getPeerX509Certificate()?.subject)
          socket.destroy()
        })
        socket.on('error', reject)
      })
    assert.deepEqual([await shown(tidelog.port), await shown(tidelog.portOf('OUTSIDE'))], ['CN=inside', 'CN=outside'])
    const logIn = async (mechanism: 'scram-sha-256' | 'plain', certificate: { cert?: string; key?: string }) => {
      const admin = new Kafka({
        brokers: [`127.0.0.1:${tidelog.portOf('OUTSIDE')}`],
        ssl: { ca: authority.certificate, ...certificate },
        sasl: { mechanism, username: 'admin', password: 'open sesame' } as KafkaConfig['sasl'] & object,
        logLevel: logLevel.NOTHING,
        retry: { retries: 0 },
      }).admin()
      await admin.connect()
      await admin.disconnect()
    }
    const { certificate: cert, key } = authority.issue('alice', { hosts: [] })
    await logIn('scram-sha-256', { cert, key })
    await assert.rejects(logIn('plain', { cert, key }), /SASL mechanism/)
    await assert.rejects(logIn('scram-sha-256', {}))
    await tidelog.logs(/it presented no certificate/)
  })
})
