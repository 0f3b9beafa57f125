/**
 * Azure Blob Storage as documented. Every request of these tests goes to a mock on loopback: the real address of the
 * metadata service appears only in the function that chooses a URL.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, it, type TestContext } from 'node:test'
import { ropeOf } from '../../src/base/rope.ts'
import { type ObjectStore, pagesOf } from '../../src/io/object-store.ts'
import { ManualClock } from '../../src/io/testing/clock.ts'
import { identityAgentOf } from '../../src/platform/store/azure-identities.ts'
import { checkReadsBack, checkStore } from '../../src/platform/store/check.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { AzureMock, azureError } from '../support/azure-mock.ts'
import { tempDir } from '../support/temp-dir.ts'
import { put, storeContract, textOf } from './contract.ts'

const withKey = { AZURE_STORAGE_KEY: btoa('made up') }

storeContract('a mock of Azure', {
  async open() {
    const mock = await AzureMock.start()
    const store = (await openStore(mock.storeUrl, withKey)) as ObjectStore
    return { store, close: () => store.close().then(() => mock[Symbol.asyncDispose]()) }
  },
})

async function azure(
  t: TestContext,
  habits: Partial<AzureMock> = {},
  environment: Record<string, string> = withKey,
  query = '',
) {
  const clock = new ManualClock()
  const mock = await AzureMock.start(habits)
  t.after(() => mock[Symbol.asyncDispose]())
  const store = (await openStore(mock.storeUrl + query, environment, { clock })) as ObjectStore
  t.after(() => store.close())
  return { mock, store, clock }
}

async function service(t: TestContext, reply: (request: IncomingMessage, body: string) => [number, object]) {
  const server = createServer(async (request, response) => {
    const [status, fields] = reply(request, await text(request))
    response.writeHead(status).end(JSON.stringify(fields))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
}

describe('the client of Azure Blob Storage', () => {
  for (const ignoresStartFrom of [false, true]) {
    it(`continues a listing through empty pages${ignoresStartFrom ? ', where startFrom is ignored' : ''}`, async t => {
      const { store } = await azure(t, { emptyPages: 2, ignoresStartFrom })
      for (const key of ['f/a', 'f/b', 'f/c']) await put(store, key, 'x')
      const pages: string[][] = []
      for await (const { entries } of pagesOf(store, 'f/', 'f/b')) pages.push(entries.map(({ key }) => key))
      assert.deepEqual(pages, [[], [], ['f/c']])
    })
  }

  it("does not mistake a proxy's page for an empty list or a missing object", async t => {
    const { store, mock } = await azure(t, { change: () => [200, {}, '<html>Welcome</html>'] })
    await assert.rejects(store.list('', ''), { code: 'STORE_UNFIT' })
    mock.change = () => [404, {}, 'Not Found']
    await assert.rejects(store.get('a', { last: 1 }), { code: 'STORE_UNFIT' })
    await assert.rejects(store.remove(['a']), { code: 'STORE_UNFIT' })
  })

  it('reads the end of a short object with one request, and never mixes up two versions of a long one', async t => {
    const { store, mock } = await azure(t)
    mock.blobs.set('mock/a', Buffer.from('0123456789'))
    assert.equal(textOf((await store.get('a', { last: 10 })).bytes), '0123456789')
    assert.equal(mock.requests.length, 1)
    mock.change = reply => {
      mock.blobs.set('mock/a', Buffer.from('a longer replacement'))
      return reply
    }
    await assert.rejects(store.get('a', { last: 3 }), { code: 'STORE_BUSY' })
  })

  it('tells a put of unknown outcome from a throttled or refused one by its error code', async t => {
    const { store, mock } = await azure(t)
    for (const [status, name, code] of [
      [500, 'OperationTimedOut', 'STORE_UNKNOWN'],
      [503, 'ServerBusy', 'STORE_BUSY'],
      [409, 'ContainerBeingDeleted', 'STORE_UNFIT'],
      [412, 'LeaseIdMissing', 'STORE_UNFIT'],
    ] as const) {
      mock.change = () => azureError(status, name)
      await assert.rejects(put(store, 'a', 'x', true), { code, message: new RegExp(`${name}: Refused. .HTTP`) })
    }
  })

  it('returns the blobs that it could not delete, and reports an error only for locked ones', async t => {
    const { store, mock } = await azure(t)
    for (const [status, code] of [
      [503, 'ServerBusy'],
      [409, 'BlobImmutableDueToPolicy'],
      [412, 'LeaseIdMissing'],
    ] as const) {
      mock.change = (reply, { url }) => (url?.endsWith('/b') ? azureError(status, code) : reply)
      assert.deepEqual(await store.remove(['a', 'b', 'c']), ['b'])
      assert.equal(store.traits?.deleteError?.includes(code) ?? false, status !== 503)
    }
  })

  for (const habit of ['isDeleteSoft', 'hasVersions'] as const) {
    it(`makes \`store check\` warn that deleted blobs are kept if the account has "${habit}"`, async t => {
      const { store, mock } = await azure(t, { [habit]: true })
      const failed = async () =>
        (await checkStore(store, undefined, { races: 1 })).flatMap(one => (one.isGood ? [] : one.sentence))
      assert.match((await failed()).join(), /^the bucket keeps.*soft delete/)
      mock[habit] = false
      assert.deepEqual(await failed(), [])
      assert.equal(mock.blobs.size, 0)
    })
  }

  it('refuses a storage account with a hierarchical namespace at startup', async t => {
    const { store } = await azure(t, { isHierarchical: true })
    await assert.rejects(checkReadsBack(store), { code: 'STORE_UNFIT', message: /hierarchical namespace/ })
  })

  it('serves other requests while it hashes a large upload', async t => {
    const { store, mock, clock } = await azure(t)
    const putting = put(store, 'large', ropeOf(Buffer.alloc(6 << 20)))
    await put(store, 'small', 'x')
    await store.list('', '')
    assert.deepEqual(
      mock.requests.map(({ url }) => url?.includes('large')),
      [false, false],
    )
    await clock.run(1)
    assert.equal(await putting, 'stored')
  })

  it('connects through HTTPS_PROXY', async t => {
    const proxy = await service(t, () => [400, {}])
    const target = await service(t, () => [400, {}])
    proxy.server.on('connect', (_, socket: Socket) => socket.end('HTTP/1.1 403 Forbidden\r\n\r\n'))
    const url = `azure://tide/logs?endpoint=${target.url.replace('http', 'https')}`
    const store = (await openStore(url, { ...withKey, HTTPS_PROXY: proxy.url })) as ObjectStore
    t.after(() => store.close())
    await assert.rejects(store.get('a', { from: 0, length: 1, pieces: [1] }), /the proxy .* refused the tunnel/)
  })
})

describe('Azure credentials', () => {
  it('that are missing or in the wrong variable are refused before any request, and are not quoted', async () => {
    const sas = 'sv=2022-11-02&sp=rwdl&sig=hush'
    for (const [environment, message, query = ''] of [
      [
        { AZURE_CLIENT_ID: 'id', AWS_ACCESS_KEY_ID: 'hush' },
        /set AZURE_STORAGE_KEY or .* credentials=workload-identity/,
      ],
      [{ AZURE_STORAGE_KEY: `?${sas}` }, /put a SAS token into AZURE_STORAGE_SAS_TOKEN/],
      [{ AZURE_STORAGE_KEY: 'AccountName=tide;AccountKey=hush' }, /only its AccountKey/],
      [{ AZURE_STORAGE_SAS_TOKEN: 'sig=hush' }, /whole SAS token/],
      [{ ...withKey, AZURE_STORAGE_SAS_TOKEN: sas }, /only one/],
      [withKey, /needs AZURE_CLIENT_ID and AZURE_TENANT_ID/, '&credentials=workload-identity'],
    ] as const) {
      await using mock = await AzureMock.start()
      const opening = openStore(`${mock.storeUrl}${query}`, environment)
      await assert.rejects(opening, { code: 'CONFIG', message })
      await assert.rejects(opening, ({ message }: Error) => !message.includes('hush'))
    }
  })

  it("that Azure refuses give an error with Azure's explanation and without the token", async t => {
    const change = (_: unknown, { url = '' }: IncomingMessage) =>
      azureError(403, 'AuthenticationFailed', `Request date header too old: ${url.replaceAll('&', '&amp;')}`)
    const { store } = await azure(t, { change }, { AZURE_STORAGE_SAS_TOKEN: 'sv=1&sig=hush%2Bhush%3D' })
    await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_DENIED', message: /date header too old.*sig=… / })
  })

  it('of a workload identity are renewed after they expire, with the rotated token file', async t => {
    await using dir = await tempDir()
    const asked: string[] = []
    const entra = await service(t, ({ url }, body) => {
      const form = new URLSearchParams(body)
      asked.push(`${url} ${form.get('client_id')} ${form.get('scope')}`)
      const assertion = form.get('client_assertion')
      if (assertion === 'hush') return [400, { error: 'invalid_client', error_description: 'AADSTS700213: hush' }]
      return [200, { access_token: `for-${assertion}`, expires_in: 3599 }]
    })
    const file = join(dir.path, 'token')
    const environment = {
      ...withKey,
      AZURE_CLIENT_ID: 'app',
      AZURE_TENANT_ID: 'tenant',
      AZURE_FEDERATED_TOKEN_FILE: file,
      AZURE_AUTHORITY_HOST: `${entra.url}/`,
    }
    const { store, mock, clock } = await azure(t, {}, environment, '&credentials=workload-identity')
    for (const token of ['first', 'second']) {
      await writeFile(file, `${token}\n`)
      await Promise.all([put(store, 'a', 'x'), put(store, 'b', 'x')])
      assert.equal(mock.requests.at(-1)?.headers.authorization, `Bearer for-${token}`)
      clock.advance(7_200_000)
    }
    assert.deepEqual(asked, Array(2).fill('/tenant/oauth2/v2.0/token app https://storage.azure.com/.default'))
    await writeFile(file, 'hush')
    await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_DENIED', message: /AADSTS700213: … / })
  })

  it('of a managed identity fail retriably while their endpoint is down, and expire at `expires_on`', async t => {
    const replies: [number, object][] = []
    const agent = await service(
      t,
      ({ headers }) =>
        (headers['metadata'] === 'true' && replies.shift()) || [400, { error_description: 'Identity not found' }],
    )
    const { store, mock, clock } = await azure(
      t,
      {},
      { AZURE_POD_IDENTITY_AUTHORITY_HOST: agent.url },
      '&credentials=managed-identity',
    )
    for (const status of [404, 410, 429, 500]) {
      replies.push([status, {}])
      await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_BUSY' })
      clock.advance(1000)
    }
    replies.push([
      200,
      { access_token: 'cached', expires_in: '86400', expires_on: `${Math.floor(clock.nowMs() / 1000) + 600}` },
    ])
    await put(store, 'a', 'x')
    assert.equal(mock.requests.at(-1)?.headers.authorization, 'Bearer cached')
    clock.advance(600_000)
    await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_DENIED', message: /Identity not found/ })
  })

  it('of a managed identity are fetched from IDENTITY_ENDPOINT in Azure Container Apps', async t => {
    const agent = await service(t, ({ headers, url }) => [
      200,
      { access_token: `${headers['x-identity-header']}${url}`, expires_on: '4000000000' },
    ])
    const environment = {
      IDENTITY_ENDPOINT: `${agent.url}/msi`,
      IDENTITY_HEADER: 'own',
      AZURE_CLIENT_ID: 'app',
      AZURE_POD_IDENTITY_AUTHORITY_HOST: agent.url,
    }
    const { store, mock } = await azure(t, {}, environment, '&credentials=managed-identity')
    await put(store, 'a', 'x')
    assert.match(
      mock.requests[0]?.headers.authorization ?? '',
      /^Bearer own\/msi\?api-version=2019-08-01&.*&client_id=app$/,
    )
  })

  it('of a managed identity come from the instance metadata service by default', () => {
    const query = 'api-version=2018-02-01&resource=https%3A%2F%2Fstorage.azure.com%2F'
    assert.equal(identityAgentOf({}).url.href, `http://169.254.169.254/metadata/identity/oauth2/token?${query}`)
  })
})
