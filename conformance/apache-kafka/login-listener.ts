/** The configs of Apache Kafka's second listener: TLS, SCRAM and PLAIN, and sessions so short that a test outlives several. */
import { TestAuthority } from '../../test/support/certificates.ts'
import { steadyPort } from '../../test/support/tidelog.ts'

export type LoginListener = Awaited<ReturnType<typeof loginListener>>

/** SCRAM must escape `=` and `,`. Unicode normalization, which Kafka omits, would change the password's ligature. */
const [user, password] = ['cn=ada,o=tide', 'Gezeiten-Flüt-ﬁ-潮-🌊']
const sessionMs = 4_000
const modules = 'org.apache.kafka.common.security'

/** The user has only a password for PLAIN. Credentials for SCRAM are set with a request. */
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
