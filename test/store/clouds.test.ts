/**
 * Credentials of Google and Amazon, and encryption with a customer's key. Every request goes to a mock on loopback.
 * Amazon's libraries read `process.env`, so the tests set their endpoints and `HOME` there, and never remove them.
 */
import assert from 'node:assert/strict'
import { createHash, generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, describe, it, type TestContext } from 'node:test'
import { jwtVerify } from 'jose'
import { ManualClock } from '../../src/io/testing/clock.ts'
import type { Environment } from '../../src/platform/store/credentials.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { tempDir } from '../support/temp-dir.ts'
import { put } from './contract.ts'

const dir = await tempDir()
after(() => dir[Symbol.asyncDispose]())

function written(name: string, content: string | object): string {
  writeFileSync(join(dir.path, name), typeof content === 'string' ? content : JSON.stringify(content))
  return join(dir.path, name)
}

type Asked = Pick<IncomingMessage, 'method' | 'url' | 'headers'> & { readonly body: string }
type Reply = readonly [status: number, body?: string | object, headers?: Record<string, string>]

/** Starts an HTTP server that records its requests. A reply with status 0 closes the connection. */
async function mock(t: TestContext, respond: (request: Asked) => Reply = () => [200]) {
  const asked: Asked[] = []
  const server = createServer(async (request, response) => {
    const { method, url, headers } = request
    const one = { method, url, headers, body: (await request.toArray()).join('') }
    asked.push(one)
    const [status, body = '', sent = {}] = respond(one)
    if (status === 0) response.destroy()
    else response.writeHead(status, sent).end(typeof body === 'string' ? body : JSON.stringify(body))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  return { host, origin: `http://${host}`, asked }
}

async function opened(t: TestContext, query: string, environment: Environment, respond?: (request: Asked) => Reply) {
  const bucket = await mock(t, respond)
  const clock = new ManualClock()
  const store = await openStore(`s3://tide?endpoint=${bucket.origin}&${query}`, environment, { clock })
  assert.ok(store !== null)
  t.after(() => store.close())
  /** Returns the headers that the store sent. */
  const write = async (onlyNew = false) => {
    await put(store, 'a', 'x', onlyNew)
    return bucket.asked.at(-1)?.headers ?? {}
  }
  return { store, clock, write, asked: bucket.asked }
}

const formOf = (request: Asked | undefined) => Object.fromEntries(new URLSearchParams(request?.body))
const keys = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' }

describe('authentication at Google Cloud Storage', { timeout: 50_000 }, () => {
  const [fromFile, fromMetadata] = ['file', 'metadata'].map(name => `provider=gcs&credentials=google-${name}`) as [
    string,
    string,
  ]
  const fileWith = (content: string | object) => ({ GOOGLE_APPLICATION_CREDENTIALS: written('google.json', content) })
  function serviceAccount(origin: string, id: string) {
    const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
    const private_key = privateKey.export({ type: 'pkcs8', format: 'pem' })
    const key = { client_email: 'tide@example.test', private_key_id: id, private_key, token_uri: `${origin}/token` }
    return { publicKey, environment: fileWith({ type: 'service_account', ...key }) }
  }

  it('exchanges a service account’s key for a token, and renews it with the rotated key', async t => {
    const oauth = await mock(t, () => [200, { access_token: `t${oauth.asked.length}`, expires_in: 3599 }])
    const { clock, write } = await opened(t, fromFile, serviceAccount(oauth.origin, 'first').environment)
    const headers = await write(true)
    assert.deepEqual([headers.authorization, headers['x-goog-if-generation-match']], ['Bearer t1', '0'])
    for (const sent of [headers, await write()]) {
      assert.match(String(sent['x-goog-hash']), /^crc32c=/)
      assert.doesNotMatch(Object.keys(sent).join(), /x-amz-/)
    }
    const { publicKey } = serviceAccount(oauth.origin, 'second')
    clock.advance(3_600_000)
    assert.equal((await write()).authorization, 'Bearer t2')
    const { grant_type, assertion = '' } = formOf(oauth.asked[1])
    const claims = { issuer: 'tide@example.test', audience: `${oauth.origin}/token`, maxTokenAge: 1 }
    const jwt = await jwtVerify(assertion, publicKey, { ...claims, currentDate: new Date(clock.nowMs()) })
    assert.deepEqual(
      [grant_type, jwt.protectedHeader.kid, jwt.payload['scope']],
      [
        'urn:ietf:params:oauth:grant-type:jwt-bearer',
        'second',
        'https://www.googleapis.com/auth/devstorage.read_write',
      ],
    )
  })

  it('exchanges a federated token, with or without a service account', async t => {
    const sts = await mock(t, ({ url, headers }) =>
      url === '/v1/token'
        ? [200, { access_token: 'federated', expires_in: 3600 }]
        : [200, { accessToken: `for ${headers.authorization}`, expireTime: '2999-01-01T00:00:00Z' }],
    )
    const pool = {
      type: 'external_account',
      audience: '//pool',
      subject_token_type: 'jwt',
      token_url: `${sts.origin}/v1/token`,
    }
    const direct = await opened(
      t,
      fromFile,
      fileWith({ ...pool, credential_source: { file: written('jwt', 'one\n') } }),
    )
    assert.equal((await direct.write()).authorization, 'Bearer federated')
    const { audience, subject_token, subject_token_type } = formOf(sts.asked[0])
    assert.deepEqual([audience, subject_token, subject_token_type], ['//pool', 'one', 'jwt'])
    const credential_source = {
      file: written('jwt', { id: 'two' }),
      format: { type: 'json', subject_token_field_name: 'id' },
    }
    const impersonation = {
      credential_source,
      service_account_impersonation_url: `${sts.origin}/a:generateAccessToken`,
    }
    const indirect = await opened(t, fromFile, fileWith({ ...pool, ...impersonation }))
    assert.equal((await indirect.write()).authorization, 'Bearer for Bearer federated')
    assert.equal(formOf(sts.asked[1])['subject_token'], 'two')
  })

  it('refuses an unusable credentials file before any request, and quotes no secret', async t => {
    const { origin, asked } = await mock(t)
    const key = { type: 'service_account', client_email: 'a', private_key: 'hush', token_uri: origin }
    for (const [content, message] of [
      ['{"private_key": hush', /neither a service account's key nor/],
      [{ type: 'authorized_user', refresh_token: 'hush' }, /neither a service account's key nor/],
      [key, /private_key is damaged/],
      [{ ...key, token_uri: 'ftp://127.0.0.1' }, /token_uri must be an https URL/],
      [{ type: 'external_account', token_url: origin, credential_source: { url: origin } }, /only from a file/],
    ] as const) {
      await assert.rejects(opened(t, fromFile, fileWith(content)), { code: 'CONFIG', message })
      await assert.rejects(opened(t, fromFile, fileWith(content)), (error: Error) => !error.message.includes('hush'))
    }
    await assert.rejects(opened(t, fromFile, keys), { code: 'CONFIG', message: /GOOGLE_APPLICATION_CREDENTIALS/ })
    assert.deepEqual(asked, [])
  })

  it('says why a token is refused, and keeps tokens out of errors', async t => {
    const oauth = await mock(t, ({ body }) => [
      400,
      { error: 'invalid_grant', error_description: body.split('assertion=')[1] },
    ])
    const revoked = await opened(t, fromFile, serviceAccount(oauth.origin, 'old').environment)
    await assert.rejects(revoked.write(), { code: 'STORE_DENIED', message: /invalid_grant: … \(HTTP 400\)/ })
    const agent = await mock(t, () => [200, { access_token: 'hush', expires_in: 60 }])
    const denial = '<Error><Code>AuthenticationRequired</Code><Message>hush</Message></Error>'
    const denied = await opened(t, fromMetadata, { GCE_METADATA_HOST: agent.host }, () => [401, denial])
    await assert.rejects(denied.write(), { code: 'STORE_DENIED', message: /AuthenticationRequired: … / })
  })

  it("retries while a new pod's metadata server is not ready, and backs off if it gets the same token", async t => {
    const early: Reply[] = [[0], [404, 'Not Found'], [500]]
    let leftS = 290
    const agent = await mock(t, () => early.shift() ?? [200, { access_token: 'same', expires_in: leftS }])
    const { clock, write } = await opened(t, fromMetadata, { GCE_METADATA_HOST: agent.host })
    for (; early.length > 0; clock.advance(1000)) await assert.rejects(write(), { code: 'STORE_BUSY' })
    for (; leftS > 40; leftS -= 5, clock.advance(5000)) assert.equal((await write()).authorization, 'Bearer same')
    assert.ok(agent.asked.length <= 7, `${agent.asked.length} requests`)
    assert.deepEqual(
      [agent.asked[0]?.url, agent.asked[0]?.headers['metadata-flavor']],
      ['/computeMetadata/v1/instance/service-accounts/default/token', 'Google'],
    )
  })
})

const signerOf = ({ authorization = '', 'x-amz-security-token': token }: Asked['headers']) =>
  `${/Credential=(\w+)/.exec(authorization)?.[1]} ${token}`

describe('the role of an EC2 instance', { timeout: 50_000 }, () => {
  async function instance(t: TestContext, respond: (request: Asked) => Reply) {
    const agent = await mock(t, respond)
    Object.assign(process.env, { HOME: dir.path, AWS_EC2_METADATA_SERVICE_ENDPOINT: agent.origin })
    return { agent, ...(await opened(t, 'credentials=instance', process.env)) }
  }
  const version2 =
    (credentials: () => string | object) =>
    ({ method, url, headers }: Asked): Reply => {
      if (method === 'PUT') return [200, 'session']
      if (headers['x-aws-ec2-metadata-token'] !== 'session') return [401]
      return [200, url?.endsWith('/security-credentials/tide') ? credentials() : 'tide']
    }

  it('signs requests, even while the metadata service returns only expired credentials', async t => {
    let role = { AccessKeyId: 'ONE', SecretAccessKey: 's', Token: 't', Expiration: '1970-01-01T00:00:00Z' }
    const { agent, clock, write } = await instance(
      t,
      version2(() => role),
    )
    for (let count = 0; count < 5; count++) assert.equal(signerOf(await write()), 'ONE t')
    assert.equal(agent.asked.length, 3)
    role = { ...role, AccessKeyId: 'TWO', Expiration: '2999-01-01T00:00:00Z' }
    clock.advance(600_000)
    assert.equal(signerOf(await write()), 'TWO t')
  })

  it('that cannot be fetched gives an error with the likely cause and no secret', async t => {
    const cases: [(request: Asked) => Reply, string, RegExp][] = [
      [({ method }) => [method === 'PUT' ? 0 : 401], 'STORE_BUSY', /hop limit/],
      [({ method }) => [method === 'PUT' ? 200 : 404], 'STORE_DENIED', /has no role/],
      [() => [429], 'STORE_BUSY', /HTTP 429/],
      [version2(() => 'hush'), 'STORE_BUSY', /^(?!.*hush).*sent no credentials/],
    ]
    for (const [respond, code, message] of cases)
      await assert.rejects((await instance(t, respond)).write(), { code, message })
  })

  it('is refused if the given metadata endpoint differs from the one in process.env', async t => {
    const { agent } = await instance(t, () => [500])
    const environment = { AWS_EC2_METADATA_SERVICE_ENDPOINT: `${agent.origin}/other` }
    await assert.rejects(opened(t, 'credentials=instance', environment), /process\.env/)
  })
})

describe('an S3 store with credentials=sso', { timeout: 50_000 }, () => {
  const cache = `.aws/sso/cache/${createHash('sha1').update('work').digest('hex')}.json`
  const login = {
    accessToken: 'hush',
    clientId: 'c',
    clientSecret: 's',
    refreshToken: 'r',
    expiresAt: '2999-01-01T00:00:00Z',
  }
  async function profile(t: TestContext, token: object, respond: (request: Asked) => Reply, name = 'dev') {
    const portal = await mock(t, respond)
    mkdirSync(join(dir.path, '.aws/sso/cache'), { recursive: true })
    written(cache, token)
    const config = `[profile dev]\nsso_session = work\nsso_account_id = 111122223333\nsso_role_name = Tide\ndefaults_mode = auto
[profile chained]\nrole_arn = arn:aws:iam::111122223333:role/tide\ncredential_source = Ec2InstanceMetadata
[sso-session work]\nsso_region = eu-west-1\nsso_start_url = https://work.example.test/start`
    const endpoints = ['AWS_ENDPOINT_URL_SSO', 'AWS_ENDPOINT_URL_SSO_OIDC', 'AWS_EC2_METADATA_SERVICE_ENDPOINT']
    Object.assign(process.env, Object.fromEntries(endpoints.map(name => [name, portal.origin])), {
      HOME: dir.path,
      AWS_CONFIG_FILE: written('config', config),
      AWS_SHARED_CREDENTIALS_FILE: written('credentials', ''),
      AWS_PROFILE: name,
      AWS_DEFAULTS_MODE: 'auto',
    })
    return { portal, ...(await opened(t, 'credentials=sso', process.env)) }
  }

  it('refreshes its token, and contacts only the two SSO services', async t => {
    const { portal, write } = await profile(t, { ...login, expiresAt: '2020-01-01T00:00:00Z' }, ({ url, headers }) => {
      if (url === '/token') return [200, { accessToken: 'fresh', expiresIn: 3600, refreshToken: 'r2' }]
      const sessionToken = headers['x-amz-sso_bearer_token']
      return [200, { roleCredentials: { accessKeyId: 'SSO', secretAccessKey: 's', sessionToken, expiration: 9e12 } }]
    })
    assert.equal(signerOf(await write()), 'SSO fresh')
    assert.deepEqual(
      portal.asked.map(({ url }) => url),
      ['/token', '/federation/credentials?role_name=Tide&account_id=111122223333'],
    )
    assert.match(readFileSync(join(dir.path, cache), 'utf8'), /"r2"/)
  })

  it('advises `aws sso login` for a missing or revoked token, and uses the new one without a restart', async t => {
    const roleCredentials = { accessKeyId: 'SSO', secretAccessKey: 's', sessionToken: 't', expiration: 9e12 }
    const replies: Reply[] = [[401, { message: 'hush is revoked' }], [429], [200, { roleCredentials }]]
    const { clock, write } = await profile(t, {}, () => replies.shift() ?? [500])
    await assert.rejects(write(), { code: 'STORE_DENIED', message: /aws sso login/ })
    written(cache, login)
    clock.advance(1000)
    await assert.rejects(write(), { code: 'STORE_DENIED', message: /… is revoked.*aws sso login/ })
    clock.advance(1000)
    await assert.rejects(write(), { code: 'STORE_BUSY' })
    clock.advance(1000)
    assert.equal(signerOf(await write()), 'SSO t')
  })

  it('refuses an AWS profile that does not use SSO, without sending a request', async t => {
    const { portal, write } = await profile(t, login, () => [500], 'chained')
    await assert.rejects(write(), { code: 'STORE_DENIED', message: /chained is not configured with SSO/ })
    assert.deepEqual(portal.asked, [])
  })
})

describe('an error from AWS STS', { timeout: 50_000 }, () => {
  it('with status 400 is retriable only if its cause is transient', async t => {
    for (const [error, message, code] of [
      ['Throttling', 'Rate exceeded', 'STORE_BUSY'],
      ['IDPCommunicationError', 'The provider is slow', 'STORE_BUSY'],
      ['InvalidIdentityToken', "Couldn't retrieve verification key from your identity provider", 'STORE_BUSY'],
      ['InvalidIdentityToken', 'Incorrect token audience', 'STORE_DENIED'],
    ]) {
      const sts = await mock(t, () => [400, `<Error><Code>${error}</Code><Message>${message}</Message></Error>`])
      const role = {
        AWS_WEB_IDENTITY_TOKEN_FILE: written('jwt', 'hush'),
        AWS_ROLE_ARN: 'a',
        AWS_ENDPOINT_URL_STS: sts.origin,
      }
      await assert.rejects((await opened(t, 'credentials=web-identity', role)).write(), { code }, error)
    }
  })
})

describe('an S3 store with sse=kms', { timeout: 50_000 }, () => {
  const sse = 'x-amz-server-side-encryption'

  it('names the KMS key in a signed header of every put', async t => {
    const key = 'arn:aws:kms:eu-west-1:111122223333:key/7c1f'
    const { write } = await opened(t, `sse=kms&kmsKey=${key}`, keys, () => [200, '', { [sse]: 'aws:kms' }])
    for (const headers of [await write(), await write(true)]) {
      assert.deepEqual([headers[sse], headers[`${sse}-aws-kms-key-id`]], ['aws:kms', key])
      assert.ok(headers.authorization?.includes(`${sse};${sse}-aws-kms-key-id`))
    }
    const google = await opened(t, 'provider=gcs&sse=kms&kmsKey=projects/p/cryptoKeys/k', keys)
    for (const headers of [await google.write(), await google.write(true)]) {
      assert.equal(headers['x-goog-encryption-kms-key-name'], 'projects/p/cryptoKeys/k')
      assert.doesNotMatch(Object.keys(headers).join(), /x-amz-/)
    }
  })

  it('stops writing after the first put if the server ignores the encryption header', async t => {
    const { write, asked } = await opened(t, 'sse=kms', keys)
    await assert.rejects(write(), { code: 'STORE_UNKNOWN', message: /ignores sse=kms/ })
    await assert.rejects(write(), { code: 'STORE_UNFIT', message: /ignores sse=kms/ })
    assert.equal(asked.length, 1)
  })

  it('reports a retriable error when KMS throttles', async t => {
    for (const code of ['ThrottlingException', 'KMS.ThrottlingException', 'KMS.KMSInternalException']) {
      const { write } = await opened(t, 'sse=kms', keys, () => [400, `<Error><Code>${code}</Code></Error>`])
      await assert.rejects(write(), { code: 'STORE_BUSY' })
    }
  })
})
