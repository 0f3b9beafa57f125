/** Where the keys of an S3 server come from besides the environment: files, a program, and a token service on loopback. */
import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, beforeEach, describe, it } from 'node:test'
import { ManualClock } from '../../src/io/testing/clock.ts'
import type { Credentials, Environment } from '../../src/platform/store/credentials.ts'
import { credentialsOfFile, parseProfiles } from '../../src/platform/store/credentials-file.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { credentialsOfIdentity } from '../../src/platform/store/web-identity.ts'
import { S3Server, s3Environment, skipWithoutS3 } from '../support/s3-server.ts'
import { put } from './contract.ts'

const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret } = s3Environment
const keys = (name: string) => `aws_access_key_id = ${name}\naws_secret_access_key = secret of ${name}\n`

describe('S3 credentials', { timeout: 50_000 }, () => {
  let folder: string
  let clock: ManualClock
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'tidelog-test-'))
  })
  after(() => rm(folder, { recursive: true, force: true }))
  beforeEach(() => {
    clock = new ManualClock()
  })
  const written = async (text: string, name = 'credentials') => {
    const path = join(folder, name)
    await writeFile(path, text)
    return { AWS_SHARED_CREDENTIALS_FILE: path }
  }

  it('in a file are parsed in the format of the AWS tools', () => {
    const text = `# mine\n[default]\n${keys('a')}\r\n[profile other]\r\nAWS_Access_Key_Id=b\r\nregion = x\r\nodd line\r\n`
    const profiles = parseProfiles(text)
    assert.deepEqual(Object.fromEntries(profiles.get('default') ?? []), {
      aws_access_key_id: 'a',
      aws_secret_access_key: 'secret of a',
    })
    assert.equal(profiles.get('other')?.get('aws_access_key_id'), 'b')
  })

  it('in a file are reloaded when the file changes', async () => {
    const environment = await written(`[default]\n${keys('first')}[mine]\n${keys('mine')}`)
    const source = await credentialsOfFile(environment, clock)
    assert.equal((await source.current()).accessKeyId, 'first')
    await written(`[default]\n${keys('second')}aws_session_token = t`)
    assert.equal((await source.current()).accessKeyId, 'first', 'it was looked at just now')
    await clock.run(1_000)
    assert.deepEqual(
      { ...(await source.current()) },
      { accessKeyId: 'second', secretAccessKey: 'secret of second', sessionToken: 't', endMs: clock.nowMs() + 1_000 },
    )
    await written('')
    await clock.run(1_000)
    await assert.rejects(async () => source.current(), { code: 'STORE_DENIED', message: /has no profile \[default\]/ })
    await written(`[default]\n${keys('third')}`)
    await clock.run(1_000)
    assert.equal((await source.current()).accessKeyId, 'third')
  })

  it('from credential_process are renewed before they expire', async () => {
    const counter = join(folder, 'count')
    await writeFile(counter, '')
    const ends = (ms: number) => new Date(clock.nowMs() + ms).toISOString()
    const program = (end: string) =>
      `[default]\ncredential_process = printf x >>'${counter}'; printf '{"Version":1,"AccessKeyId":"%s","SecretAccessKey":"s","Expiration":"${end}"}' "$(cat '${counter}')"\n`
    const source = await credentialsOfFile(await written(program(ends(3_600_000))), clock)
    const now = async () => (await source.current()).accessKeyId
    assert.deepEqual([await now(), await now()], ['x', 'x'])
    await clock.run(3_600_000 - 299_000)
    assert.equal(await now(), 'x', 'nobody waits for the new ones while the old ones hold')
    while ((await now()) === 'x') await new Promise(resolve => setTimeout(resolve, 5))
    assert.equal(await now(), 'xx')
  })

  it('that are invalid are reported without their content', async () => {
    const refused = async (text: string, sentence: RegExp) => {
      const opened = written(text).then(environment => credentialsOfFile(environment, clock))
      const asked = opened.then(source => source.current())
      await assert.rejects(asked, ({ message }: Error) => {
        assert.match(message, sentence)
        assert.doesNotMatch(message, /hush/)
        return true
      })
    }
    await refused('[default]\naws_secret_access_key = hush\n', /has neither aws_access_key_id and/)
    await refused('[other]\n', /has no profile \[default\]/)
    await refused('[default]\ncredential_process = echo hush; echo hush >&2; exit 3', /ended with 3$/)
    await refused('[default]\ncredential_process = echo hush', /did not print credentials/)
    await assert.rejects(credentialsOfFile({}, clock), { code: 'CONFIG', message: /AWS_SHARED_CREDENTIALS_FILE/ })
    const nowhere = { AWS_SHARED_CREDENTIALS_FILE: join(folder, 'nothing') }
    await assert.rejects(credentialsOfFile(nowhere, clock), { code: 'CONFIG', message: /cannot be read \(ENOENT\)/ })
  })

  it('for a web identity are requested only from the configured STS endpoint, without redirects', async () => {
    const asked: { headers: IncomingHttpHeaders; body: URLSearchParams }[] = []
    let answer = { status: 200, text: '', location: '' }
    const service = createServer(async (request, response) => {
      asked.push({
        headers: request.headers,
        body: new URLSearchParams(Buffer.concat(await request.toArray()).toString()),
      })
      response.writeHead(answer.status, answer.location === '' ? {} : { location: answer.location }).end(answer.text)
    })
    await new Promise<void>(resolve => service.listen(0, '127.0.0.1', resolve))
    const origin = `http://127.0.0.1:${(service.address() as AddressInfo).port}`
    try {
      const token = join(folder, 'token')
      const environment: Environment = { AWS_WEB_IDENTITY_TOKEN_FILE: token, AWS_ROLE_ARN: 'arn:aws:iam::1:role/tide' }
      assert.throws(() => credentialsOfIdentity(environment, 'eu-west-1', clock), {
        code: 'CONFIG',
        message: /AWS_ENDPOINT_URL_STS/,
      })
      const source = credentialsOfIdentity({ ...environment, AWS_ENDPOINT_URL_STS: origin }, 'eu-west-1', clock)
      const ask = async (): Promise<Credentials> => source.current()
      await assert.rejects(ask(), { code: 'STORE_DENIED', message: /AWS_WEB_IDENTITY_TOKEN_FILE cannot be read/ })
      await writeFile(token, 'hush-token\n')
      await clock.run(1_000)
      answer = {
        status: 403,
        text: '<Error><Code>ExpiredToken</Code><Message>hush-token is old</Message></Error>',
        location: '',
      }
      await assert.rejects(ask(), { code: 'STORE_DENIED', message: /refused: ExpiredToken: … is old \(HTTP 403\)/ })
      await clock.run(1_000)
      answer = { status: 307, text: '', location: `${origin}/elsewhere` }
      await assert.rejects(ask(), { code: 'STORE_DENIED', message: /refused: no reason given \(HTTP 307\)/ })
      assert.equal(asked.length, 2, 'no redirection is followed')
      await clock.run(1_000)
      const end = new Date(clock.nowMs() + 3_600_000).toISOString()
      const found = `<AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>${end}</Expiration>`
      answer = { status: 200, text: `<Response><Credentials>${found}</Credentials></Response>`, location: '' }
      const { accessKeyId, secretAccessKey, sessionToken } = await ask()
      assert.deepEqual([accessKeyId, secretAccessKey, sessionToken], ['a', 's', 't'])
      assert.deepEqual(Object.fromEntries(asked.at(-1)?.body ?? []), {
        Action: 'AssumeRoleWithWebIdentity',
        Version: '2011-06-15',
        RoleArn: 'arn:aws:iam::1:role/tide',
        RoleSessionName: 'tidelog',
        WebIdentityToken: 'hush-token',
      })
    } finally {
      service.closeAllConnections()
      service.close()
    }
  })

  it('in a file can be replaced without reopening the store', { skip: skipWithoutS3 }, async () => {
    await using server = await S3Server.start(join(folder, 's3'))
    const environment = await written(
      '[default]\naws_access_key_id = OLDKEY\naws_secret_access_key = old\n',
      'changing',
    )
    const store = await openStore(`${server.storeUrl()}&credentials=file`, environment)
    assert.ok(store !== null)
    await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_DENIED' })
    await written(`[default]\naws_access_key_id = ${id}\naws_secret_access_key = ${secret}\n`, 'changing')
    const untilMs = Date.now() + 10_000
    while ((await put(store, 'a', 'x').catch(() => 'refused')) !== 'stored') assert.ok(Date.now() < untilMs)
    await store.close()
  })
})
