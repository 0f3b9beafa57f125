/** A broker that knows its clients by their certificates, with an issuing CA as its only trust anchor, and the command line with it. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrors } from '../../src/wire/kafka-errors.ts'
import { Cli } from '../support/cli.ts'
import { type Custom, cn, customCa, customCertificate, email, o } from '../support/custom-certificates.ts'
import { askHttp, askKafka, probeHttp, probeKafka, probePeer, probeText, probeWebSocket } from '../support/probes.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'

const root = customCa('root')
const issuing = customCa('issuing', root)
const issue = (...subject: Buffer[]) => customCertificate(subject, { by: issuing })
const admin = issue(o('shop'), cn('admin'), email('a@b'))
const issuer = new TokenIssuer('one')

describe('client certificate authentication', () => {
  let dir: TempDir
  let tidelog: Tidelog
  let peerPort: number

  async function saved(name: string, text: string): Promise<string> {
    await writeFile(join(dir.path, name), text)
    return join(dir.path, name)
  }

  async function cliOf(name: string, { cert, key }: Custom): Promise<Cli> {
    const store = await saved(`${name}.pem`, key + cert)
    const lines = ['security.protocol=SSL', 'ssl.truststore.location=ca.pem', `ssl.keystore.location=${store}`]
    return new Cli(tidelog.address, { TIDELOG_CLIENT_CONFIG: await saved(`${name}.properties`, lines.join('\n')) })
  }

  before(async () => {
    dir = await tempDir()
    peerPort = await steadyPort()
    const node = issue()
    tidelog = await Tidelog.start({
      dataDir: join(dir.path, 'data'),
      flags: ['--node-id', '1', '--peers', `1@127.0.0.1:${peerPort}`],
      set: {
        listeners: 'SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0',
        'ssl.keystore.location': await saved('node.pem', node.key + node.cert),
        'ssl.truststore.location': await saved('ca.pem', issuing.cert),
        'ssl.client.auth': 'required',
        'listener.name.sasl_ssl.ssl.client.auth': 'required',
        'ssl.principal.mapping.rules': 'RULE:^(.*),O=shop$/$1/',
        'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
        'super.users': 'User:emailAddress=a@b,CN=admin',
        'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(await saved('keys.json', issuer.keySet)).href,
        'sasl.oauthbearer.allow.unverified.audience': 'true',
        'sasl.oauthbearer.allow.unverified.issuer': 'true',
      },
      textPort: 0,
      httpPort: 0,
    })
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  async function addAcl(principal: string, permission: 'allow' | 'deny'): Promise<void> {
    const onAll = { resourcePatternType: 3, principal, host: '*', operation: 2 }
    const creations = [
      { resourceType: 2, resourceName: '*' },
      { resourceType: 4, resourceName: 'kafka-cluster' },
    ].map(resource => ({ ...resource, ...onAll, permissionType: permission === 'allow' ? 3 : 2 }))
    const response = await askKafka(tidelog.port, { tls: admin }, [apis.createAcls, 1, { creations }])
    assert.deepEqual(
      response?.results.map(({ errorCode }) => errorCode),
      [0, 0],
    )
  }

  /** Whether the ACLs allow a request, on each listener. */
  async function allowed(tls: Custom): Promise<boolean[]> {
    const metadata = await askKafka(tidelog.port, { tls }, [apis.metadata, 1, { topics: [{ name: 'probed' }] }])
    assert.ok(metadata !== null)
    return [
      metadata.topics[0]?.errorCode !== kafkaErrors.TOPIC_AUTHORIZATION_FAILED,
      await probeText(tidelog.textPort, { tls }),
      await probeWebSocket(tidelog.httpPort, { tls }),
      await probeHttp('/metrics')(tidelog.httpPort, { tls }),
      await probeHttp('/api/v1/topics/probed')(tidelog.httpPort, { tls }),
    ]
  }
  const everywhere = (isAllowed: boolean) => Array.from({ length: 5 }, () => isAllowed)

  it('a super user whose certificate subject is spelled as in earlier releases stays a super user', async () => {
    assert.deepEqual(await allowed(admin), everywhere(true))
  })

  const java = 'User:1.2.840.113549.1.9.1=#1603614062'
  const openssl = 'User:emailAddress=a@b'
  for (const [name, allow, deny] of [
    ['ann', java, openssl],
    ['bob', openssl, java],
  ] as const) {
    it(`one certificate matches both an allow ACL for ${allow} and a deny ACL for ${deny}`, async () => {
      const client = issue(o('shop'), cn(name), email('a@b'))
      assert.deepEqual(await allowed(client), everywhere(false))
      await addAcl(`${allow},CN=${name}`, 'allow')
      assert.deepEqual(await allowed(client), everywhere(true))
      await addAcl(`${deny},CN=${name}`, 'deny')
      assert.deepEqual(await allowed(client), everywhere(false))
    })
  }

  it('a subject that matches no principal mapping rule is refused, except with SASL or between nodes', async () => {
    const tls = issue(o('guests'), cn('eve'))
    assert.equal(await probeKafka(tidelog.port, { tls }), false)
    await tidelog.logs(/no rule of ssl\.principal\.mapping\.rules matches its subject 'CN=eve,O=guests'/)
    const token = issuer.token({ sub: 'eve', exp: Math.floor(Date.now() / 1000) + 3_600 })
    assert.equal(await probeKafka(tidelog.portOf('SASL_SSL'), { tls, token }), true)
    assert.equal(await probePeer(peerPort, { tls }), true)
  })

  it('a broker that trusts only an intermediate CA refuses certificates from its root or other signers', async () => {
    const sibling = customCa('sibling', root)
    for (const by of [root, sibling, admin]) {
      const { cert, key } = customCertificate([o('shop'), cn('admin')], { by })
      const tls = { cert: cert + by.cert, key }
      assert.equal(await probeKafka(tidelog.port, { tls }), false)
      assert.equal(await probePeer(peerPort, { tls }), false)
    }
  })

  it('the CLI trusts an intermediate CA, and presents its client certificate at the HTTP port', async () => {
    assert.match(await (await cliOf('admin', admin)).text(['cluster', 'info']), /1 node/)
  })

  it('`cluster health` tells an unauthorized user which ACL is missing', async () => {
    const { code, stderr } = await (await cliOf('carl', issue(o('shop'), cn('carl')))).run(['cluster', 'health'])
    assert.match(stderr, /User:CN=carl is not authorised for \/api\/v1\/cluster.*DESCRIBE on the cluster/)
    assert.equal(code, 4)
  })

  it("the broker's log and `health` warn if OAuth tokens for any audience are accepted", async () => {
    const setting = /set sasl\.oauthbearer\.expected\.audience/
    assert.match(tidelog.logged('warn').join(), setting)
    assert.match((await askHttp(tidelog.httpPort, { tls: admin }, '/readyz')).text, setting)
    // Without credentials, which is how the image asks.
    assert.match(await new Cli(tidelog.address).text(['health', '--http', `127.0.0.1:${tidelog.httpPort}`]), setting)
  })
})
