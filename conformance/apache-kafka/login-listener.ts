/** The configs of Apache Kafka's second listener: TLS, SCRAM and PLAIN, and sessions so short that a test outlives several. */
import assert from 'node:assert/strict'
import { pbkdf2Sync, randomBytes } from 'node:crypto'
import { apis } from '../../src/wire/api-keys.ts'
import { TestAuthority } from '../../test/support/certificates.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { steadyPort } from '../../test/support/tidelog.ts'

export type LoginListener = Awaited<ReturnType<typeof loginListener>>

/** SCRAM must escape `=` and `,`. Unicode normalization, which Kafka omits, would change the password's ligature. */
const user = 'cn=ada,o=tide'
const password = 'Gezeiten-Flüt-ﬁ-潮-🌊'
const sessionMs = 4_000
const modules = 'org.apache.kafka.common.security'

/** The user has only a password for PLAIN. `setScramPassword` adds those for SCRAM. */
export async function loginListener(dir: string) {
  const authority = await TestAuthority.make(dir)
  const { certificate, key } = authority.issue('kafka')
  const configs = {
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL',
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.certificate.chain': certificate.replaceAll('\n', ' '),
    'ssl.keystore.key': key.replaceAll('\n', ' '),
    'sasl.enabled.mechanisms': 'SCRAM-SHA-256,SCRAM-SHA-512,PLAIN',
    'listener.name.secure.scram-sha-256.sasl.jaas.config': `${modules}.scram.ScramLoginModule required;`,
    'listener.name.secure.scram-sha-512.sasl.jaas.config': `${modules}.scram.ScramLoginModule required;`,
    'listener.name.secure.plain.sasl.jaas.config': `${modules}.plain.PlainLoginModule required "user_${user}"="${password}";`,
    'connections.max.reauth.ms': `${sessionMs}`,
  }
  return { port: await steadyPort(), caFile: authority.caFile, user, password, sessionMs, configs }
}

/** For both mechanisms, through the plaintext listener. Kafka takes one mechanism of a user in each request. */
export async function setScramPassword(port: number, name: string, secret: string): Promise<void> {
  await using client = await KafkaClient.connect(port)
  for (const [at, bits] of [256, 512].entries()) {
    const salt = randomBytes(16)
    const iterations = 4096
    const saltedPassword = pbkdf2Sync(secret, salt, iterations, bits / 8, `sha${bits}`)
    const upsertions = [{ name, mechanism: at + 1, iterations, salt, saltedPassword }]
    const { results } = await client.call(apis.alterUserScramCredentials, 0, { deletions: [], upsertions })
    assert.equal(results[0]?.errorCode, 0)
  }
}
