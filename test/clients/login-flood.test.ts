/** Ten thousand wrong passwords, and somebody with the right one amid them. Nothing here is measured in time: `bench/logins.ts` does that. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { LoginFlood } from '../support/login-flood.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const wrongLogins = 10_000
const atATime = 2_500
const visitsAWave = 10

async function logIn(port: number): Promise<KafkaClient> {
  const client = await KafkaClient.connect(port)
  await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
  const { errorCode } = await client.call(apis.saslAuthenticate, 2, { authBytes: Buffer.from('\0admin\0open sesame') })
  assert.equal(errorCode, 0)
  return client
}

it('10,000 wrong passwords each get SASL_AUTHENTICATION_FAILED, while a valid client connects and produces', {
  skip: process.platform !== 'linux',
}, async () => {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: dir.path, env: { TIDELOG_FIRST_USER: 'admin:open sesame' } })
  await using admin = await logIn(tidelog.port)
  await admin.createTopic('good')

  let visits = 0
  // No more often than a machine of its own may: past that it would have to come again.
  const visit = async () => {
    for (let i = 0; i < visitsAWave; i++) {
      await using client = await logIn(tidelog.port)
      const { error, baseOffset } = await client.produce('good', 0, buildBatch([{ value: 'x' }]))
      assert.deepEqual([error, baseOffset], ['NONE', visits++])
    }
  }
  for (let refused = 0; refused < wrongLogins; refused += atATime) {
    const wave = { port: tidelog.port, address: '127.0.5.1', addresses: 250, kind: 'scram', openMax: 500 } as const
    await using logins = LoginFlood.begin({ ...wave, count: atATime, perSecond: wrongLogins })
    const [{ refused: answers }] = await Promise.all([logins.over, visit()])
    assert.deepEqual(answers, { SASL_AUTHENTICATION_FAILED: atATime })
  }
})
