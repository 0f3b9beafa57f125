/**
 * Credentials that the store refuses, that cannot be renewed, or that are in the wrong place. Every source of
 * credentials here names a mock on loopback.
 */
import assert from 'node:assert/strict'
import { describe, it, type TestContext } from 'node:test'
import type { ObjectStore } from '../../src/io/object-store.ts'
import { ManualClock } from '../../src/io/testing/clock.ts'
import { type Environment, RefreshingCredentialSource } from '../../src/platform/store/credentials.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { AzureMock, azureError } from '../support/azure-mock.ts'
import { serve } from '../support/identity-provider.ts'
import { eventually } from '../support/waiting.ts'
import { put } from './contract.ts'

const minuteMs = 60_000
const hourMs = 3_600_000
const dayMs = 86_400_000

async function opened(t: TestContext, url: string, environment: Environment, clock = new ManualClock()) {
  const store = (await openStore(url, environment, { clock })) as ObjectStore
  t.after(() => store.close())
  return store
}

describe('credentials that the store refuses', () => {
  for (const [status, code, source] of [
    [401, 'InvalidAuthenticationInfo', 'managed-identity'],
    [401, 'AuthenticationRequired', 'google-metadata'],
    [400, 'ExpiredToken', 'container'],
    [403, 'AccessDenied', 'container'],
  ] as const) {
    it(`are replaced after ${status} ${code}`, async t => {
      let issued = 0
      using agent = await serve((_, response) => {
        const token = `token-${++issued}`
        const ofAmazon = { AccessKeyId: token, SecretAccessKey: 's', Expiration: '2999-01-01' }
        response.end(JSON.stringify({ access_token: token, expires_in: 86_399, ...ofAmazon }))
      })
      using server = await serve((request, response) => {
        const isRevoked = /token-1\b/.test(request.headers.authorization ?? '')
        request.resume()
        response.writeHead(isRevoked ? status : 201).end(isRevoked ? `<Error><Code>${code}</Code></Error>` : '')
      })
      const host = `127.0.0.1:${agent.port}`
      const environment = {
        AZURE_POD_IDENTITY_AUTHORITY_HOST: `http://${host}`,
        AWS_CONTAINER_CREDENTIALS_FULL_URI: `http://${host}`,
        GCE_METADATA_HOST: host,
      }
      const place = {
        'managed-identity': 'azure://tide/logs?',
        'google-metadata': 's3://tide?provider=gcs&',
        container: 's3://tide?',
      }
      const url = `${place[source]}endpoint=http://127.0.0.1:${server.port}&credentials=${source}`
      const store = await opened(t, url, environment)
      await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_DENIED' })
      await eventually(5_000, 'a put with a new token', () => put(store, 'a', 'x').catch(() => null))
      assert.equal(issued, 2)
    })
  }

  it('cause about one renewal a minute if the refusals continue', async () => {
    const clock = new ManualClock()
    let loads = 0
    const source = new RefreshingCredentialSource(async () => ({ endMs: clock.nowMs() + dayMs + loads++ }), clock)
    await source.current()
    for (let ms = 0; ms < hourMs; ms += 500) {
      source.refused()
      await clock.run(500)
    }
    assert.ok(loads > 55 && loads < 70, `${loads} loads`)
  })
})

describe('expiring object store credentials', () => {
  it('cause a warning after half of their lifetime if renewals fail, until a renewal succeeds', async () => {
    const clock = new ManualClock()
    const endMs = clock.nowMs() + hourMs
    let loads = 0
    let isFailing = false
    const source = new RefreshingCredentialSource(async () => {
      loads++
      if (isFailing) throw new Error('the role is gone')
      return { endMs: clock.nowMs() + hourMs }
    }, clock)
    const use = async (forMs: number) => {
      for (let ms = 0; ms < forMs; ms += 1_000) await Promise.all([source.current(), clock.run(1_000)])
    }
    await source.current()
    isFailing = true
    await use(29 * minuteMs)
    assert.equal(source.warning(), null)
    await use(11 * minuteMs)
    const expiry = new Date(endMs).toISOString()
    assert.equal(
      source.warning(),
      `the store's credentials expire at ${expiry}, and cannot be renewed: the role is gone`,
    )
    assert.ok(loads <= 12, `${loads} loads`)
    isFailing = false
    await clock.run(minuteMs)
    await eventually(5_000, 'the end of the warning without a request', () => source.warning() === null)
  })

  it('are renewed at the time that Entra ID gives in `refresh_in`', async t => {
    let issued = 0
    using agent = await serve((_, response) =>
      response.end(JSON.stringify({ access_token: `${++issued}`, expires_in: 86_399, refresh_in: 3_600 })),
    )
    await using mock = await AzureMock.start()
    const clock = new ManualClock()
    const environment = { AZURE_POD_IDENTITY_AUTHORITY_HOST: `http://127.0.0.1:${agent.port}` }
    const store = await opened(t, `${mock.storeUrl}&credentials=managed-identity`, environment, clock)
    await put(store, 'a', 'x')
    clock.advance(hourMs)
    await eventually(5_000, 'the renewal', async () => {
      await put(store, 'a', 'x')
      return mock.requests.at(-1)?.headers.authorization === 'Bearer 2'
    })
  })

  it('cause a warning before they expire if they cannot be renewed, as with SAS and session tokens', async t => {
    await using mock = await AzureMock.start()
    const clock = new ManualClock()
    const after = (ms: number) => new Date(clock.nowMs() + ms).toISOString()
    for (const [times, warns] of [
      ['si=policy', false],
      [`se=${after(31 * dayMs)}`, false],
      [`se=${after(29 * dayMs)}`, true],
      [`se=${after(365 * dayMs)}&ske=${after(dayMs)}`, true],
      [`st=${after(-5 * hourMs)}&se=${after(3 * hourMs)}`, false],
      [`st=${after(-7 * hourMs)}&se=${after(hourMs)}`, true],
      [`se=${after(-1)}`, true],
    ] as const) {
      const store = await opened(t, mock.storeUrl, { AZURE_STORAGE_SAS_TOKEN: `sv=1&sig=hush&${times}` }, clock)
      assert.equal(/AZURE_STORAGE_SAS_TOKEN expired? at/.test(store.credentialsWarning?.() ?? ''), warns, times)
    }
    const keys = { AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 's' }
    const url = `s3://tide?${mock.storeUrl.split('?')[1]}`
    assert.equal((await opened(t, url, keys, clock)).credentialsWarning?.(), null)
    const temporary = await opened(t, url, { ...keys, AWS_CREDENTIAL_EXPIRATION: after(hourMs) }, clock)
    assert.match(temporary.credentialsWarning?.() ?? '', /AWS_SESSION_TOKEN expire at/)
  })
})

describe('a pasted secret', () => {
  it('appears in no error message if it was put in a variable that expects a file path', async t => {
    await using mock = await AzureMock.start()
    const endpoint = mock.storeUrl.split('endpoint=')[1] as string
    const services = {
      AWS_ROLE_ARN: 'role',
      AWS_ENDPOINT_URL_STS: endpoint,
      AWS_CONTAINER_CREDENTIALS_FULL_URI: endpoint,
      AZURE_CLIENT_ID: 'client',
      AZURE_TENANT_ID: 'tenant',
      AZURE_AUTHORITY_HOST: endpoint,
    }
    for (const [name, place] of Object.entries({
      AWS_SHARED_CREDENTIALS_FILE: 's3://tide?credentials=file',
      AWS_WEB_IDENTITY_TOKEN_FILE: 's3://tide?credentials=web-identity',
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: 's3://tide?credentials=container',
      GOOGLE_APPLICATION_CREDENTIALS: 's3://tide?provider=gcs&credentials=google-file',
      AZURE_FEDERATED_TOKEN_FILE: 'azure://tide/logs?credentials=workload-identity',
    })) {
      for (const secret of ['eyJhush.a/b', `'{"private_key":"hush"}'`, `[default]\nkey=${'hush'.repeat(2_000)}`]) {
        const opening = opened(t, `${place}&endpoint=${endpoint}`, { ...services, [name]: secret })
        await assert.rejects(
          opening.then(store => put(store, 'a', 'x')),
          ({ message, cause }: Error) => {
            assert.doesNotMatch(`${message} ${cause}`, /hush/)
            return message.includes(`${name} cannot be read`)
          },
        )
      }
    }
    assert.deepEqual(mock.requests, [])
  })

  it('works as a SAS token in quotes or in a connection string, and a stray quote is reported', async t => {
    const sas = 'sp=rwdl&sv=2024-11-04&sig=a%2Bb%3D'
    await using mock = await AzureMock.start({
      change: (reply, { url }) => (url?.endsWith(`?${sas}`) ? reply : azureError(403, 'AuthenticationFailed')),
    })
    const endpoint = `BlobEndpoint=${mock.storeUrl.split('endpoint=')[1]}/`
    const open = (AZURE_STORAGE_SAS_TOKEN: string) => opened(t, mock.storeUrl, { AZURE_STORAGE_SAS_TOKEN })
    const inString = `SharedAccessSignature=${sas}`
    for (const token of [`"${sas}"`, `'?${sas}'`, `${endpoint};${inString}`, `"${inString};${endpoint}"`])
      assert.equal(await put(await open(token), 'a', 'x'), 'stored')
    await assert.rejects(open(`${sas}",`), { code: 'CONFIG', message: /stray quote/ })
  })
})
