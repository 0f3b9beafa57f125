/**
 * Roles with the variables that ECS and EKS set. Their real addresses appear only in the functions that choose a URL: every request of
 * these tests goes to a mock on loopback.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { ManualClock } from '../../src/io/testing/clock.ts'
import { containerEndpointOf, credentialsOfContainer } from '../../src/platform/store/container-credentials.ts'
import { credentialsIn } from '../../src/platform/store/credentials.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { stsEndpointOf } from '../../src/platform/store/web-identity.ts'
import { tempDir } from '../support/temp-dir.ts'
import { put } from './contract.ts'

const irsa = {
  AWS_STS_REGIONAL_ENDPOINTS: 'regional',
  AWS_DEFAULT_REGION: 'us-west-2',
  AWS_REGION: 'us-west-2',
  AWS_ROLE_ARN: 'arn:aws:iam::111122223333:role/tide',
  AWS_WEB_IDENTITY_TOKEN_FILE: '/var/run/secrets/eks.amazonaws.com/serviceaccount/token',
}
const ecs = { AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: '/v2/credentials/7c1f' }
const full = (url: string) => ({ AWS_CONTAINER_CREDENTIALS_FULL_URI: url })

describe('the endpoint for AWS credentials', () => {
  it('is the regional STS for an EKS service account', () => {
    const chosen = (more: object) => stsEndpointOf({ ...irsa, ...more }, 'eu-west-1').href
    assert.equal(chosen({}), 'https://sts.us-west-2.amazonaws.com/')
    assert.equal(chosen({ AWS_REGION: '' }), 'https://sts.us-west-2.amazonaws.com/')
    assert.equal(chosen({ AWS_REGION: '', AWS_DEFAULT_REGION: '' }), 'https://sts.eu-west-1.amazonaws.com/')
    const china = { AWS_REGION: 'cn-north-1', AWS_ROLE_ARN: 'arn:aws-cn:iam::111122223333:role/tide' }
    assert.equal(chosen(china), 'https://sts.cn-north-1.amazonaws.com.cn/')
    const europe = { AWS_REGION: 'eusc-de-east-1', AWS_ROLE_ARN: 'arn:aws-eusc:iam::111122223333:role/tide' }
    assert.equal(chosen(europe), 'https://sts.eusc-de-east-1.amazonaws.eu/')
    assert.equal(chosen({ AWS_ENDPOINT_URL: 'https://all.test' }), 'https://all.test/')
    const both = { AWS_ENDPOINT_URL: 'https://all.test', AWS_ENDPOINT_URL_STS: 'https://sts.test' }
    assert.equal(chosen(both), 'https://sts.test/')
    assert.throws(() => chosen({ AWS_REGION: 'other.test/' }), { code: 'CONFIG', message: /AWS_REGION/ })
    const foreign = { AWS_ROLE_ARN: 'arn:minio:iam:::role/tide' }
    assert.throws(() => chosen(foreign), { code: 'CONFIG', message: /AWS_ENDPOINT_URL_STS/ })
  })

  it('is the agent of ECS or of EKS Pod Identity', () => {
    for (const environment of [ecs, { ...ecs, ...full('https://other.test') }])
      assert.equal(containerEndpointOf(environment).href, 'http://169.254.170.2/v2/credentials/7c1f')
    for (const url of [
      'http://169.254.170.23/v1/credentials',
      'http://[fd00:ec2::23]/v1/credentials',
      'http://localhost:2773/a?b',
      'http://[::1]/',
      'https://other.test/',
    ])
      assert.equal(containerEndpointOf(full(url)).href, url)
  })

  it('is refused if it is an unknown host without TLS', () => {
    for (const environment of [
      {},
      full('http://other.test/'),
      full('http://127.0.0.1.other.test/'),
      full('file:///token'),
      { AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: '@other.test/' },
    ])
      assert.throws(() => containerEndpointOf(environment), { code: 'CONFIG', message: /AWS_CONTAINER_CREDENTIALS_/ })
  })

  it('is not used unless the store’s URL asks for it, and the error says how', () => {
    assert.throws(() => credentialsIn(irsa, new ManualClock()), {
      code: 'CONFIG',
      message: /add &credentials=web-identity/,
    })
    assert.throws(() => credentialsIn(ecs, new ManualClock()), {
      code: 'CONFIG',
      message: /add &credentials=container/,
    })
  })
})

async function mock(t: TestContext, respond: RequestListener): Promise<string> {
  const server = createServer(respond).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

describe('container credentials', { timeout: 50_000 }, () => {
  it('sign requests, and are renewed with the rotated token file', async t => {
    const dir = await tempDir()
    t.after(() => dir[Symbol.asyncDispose]())
    const clock = new ManualClock()
    const agent = await mock(t, ({ method, url, headers: { authorization } }, response) => {
      const Expiration = new Date(clock.nowMs() + 3_600_000).toISOString()
      const keys = { AccessKeyId: `KEY${authorization}`, SecretAccessKey: 's', Token: `${method} ${url}`, Expiration }
      response.end(JSON.stringify(keys))
    })
    const signed: string[] = []
    const s3 = await mock(t, ({ headers }, response) => {
      signed.push(`${/Credential=(\w+)/.exec(headers.authorization ?? '')?.[1]} ${headers['x-amz-security-token']}`)
      response.end()
    })
    const file = join(dir.path, 'token')
    const environment = {
      ...full(`${agent}/v1/credentials`),
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: file,
      AWS_CONTAINER_AUTHORIZATION_TOKEN: 'unused',
    }
    const store = await openStore(`s3://tide?endpoint=${s3}&credentials=container`, environment, { clock })
    assert.ok(store !== null)
    t.after(() => store.close())
    await writeFile(file, '\ufeffone\r\n')
    await put(store, 'a', 'x')
    await writeFile(file, 'two')
    await put(store, 'a', 'x')
    clock.advance(3_600_000)
    await put(store, 'a', 'x')
    assert.deepEqual(
      signed,
      ['one', 'one', 'two'].map(token => `KEY${token} GET /v1/credentials`),
    )
  })

  it('that cannot be fetched fail with the cause and no secret, and are retriable if the agent is not ready', async t => {
    for (const [status, body, code, message] of [
      [400, '{"code":"InvalidToken","message":"hush is old"}', 'STORE_DENIED', /InvalidToken: … is old \(HTTP 400\)/],
      [400, 'no association for hush\n', 'STORE_DENIED', /no association for …/],
      [200, '{"SecretAccessKey":"hush2"', 'STORE_DENIED', /sent no credentials/],
      [200, 'x'.repeat(100_000), 'STORE_BUSY', /too long/],
      [503, '', 'STORE_BUSY', /HTTP 503/],
      [0, '', 'STORE_BUSY', /cannot be reached/],
    ] as const) {
      const agent = await mock(t, (_, response) => (status ? response.writeHead(status).end(body) : response.destroy()))
      const environment = { ...full(agent), AWS_CONTAINER_AUTHORIZATION_TOKEN: 'hush' }
      const asked = async () => credentialsOfContainer(environment, new ManualClock()).current()
      await assert.rejects(asked, { code, message })
      await assert.rejects(asked, (error: Error) => !error.message.includes('hush'))
    }
  })

  it('time out after 10 s without a response', async t => {
    const clock = new ManualClock()
    const agent = await mock(t, () => clock.advance(10_000))
    const asked = async () => credentialsOfContainer(full(agent), clock).current()
    await assert.rejects(asked, { code: 'STORE_BUSY', message: /no response within 10 s/ })
  })
})
