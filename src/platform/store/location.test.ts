import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { describe, it } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import {
  bucketUrlOf,
  containerUrlOf,
  InvalidStoreLocation,
  isGoogle,
  parseStoreLocation,
  type S3Location,
  storeText,
} from './location.ts'
import { openStore } from './open.ts'

describe('an object store location', () => {
  it('can be an S3 bucket with a prefix, a folder, or "off"', () => {
    assert.deepEqual(parseStoreLocation('s3://logs/tide/a/?region=eu-west-1'), {
      kind: 's3',
      bucket: 'logs',
      prefix: 'tide/a/',
      region: 'eu-west-1',
      endpoint: null,
      credentials: 'environment',
    })
    assert.deepEqual(parseStoreLocation('s3://logs?endpoint=http://127.0.0.1:7070/'), {
      kind: 's3',
      bucket: 'logs',
      prefix: '',
      region: 'us-east-1',
      endpoint: 'http://127.0.0.1:7070',
      credentials: 'environment',
    })
    assert.deepEqual(parseStoreLocation('./folder'), { kind: 'folder', path: './folder' })
    assert.deepEqual(parseStoreLocation('off'), { kind: 'off' })
  })

  it('is formatted as text that parses to the same location', () => {
    for (const text of [
      's3://logs/tide?region=eu-west-1',
      's3://logs/?region=x&endpoint=http://[::1]:7070',
      's3://logs/?region=x&credentials=web-identity',
      's3://logs/env=prod?endpoint=https://store.test&addressing=virtual',
      's3://logs?endpoint=https://store.test&provider=gcs',
      's3://logs?endpoint=https://storage.googleapis.com&credentials=google-metadata',
      's3://logs?region=x&sse=kms',
      's3://logs?region=x&sse=kms&kmsKey=arn:aws:kms:x:111122223333:alias/tide',
      './a b',
      'off',
    ]) {
      const place = parseStoreLocation(text)
      assert.ok(!(place instanceof InvalidStoreLocation))
      assert.deepEqual(parseStoreLocation(storeText(place)), place)
    }
  })

  it('is recognized as Google Cloud Storage by its endpoint, or by provider=gcs', () => {
    const endpoints = ['storage.googleapis.com', 'store.test&provider=gcs', 'store.test', 'notgoogleapis.com']
    const found = endpoints.map(one => isGoogle(parseStoreLocation(`s3://logs?endpoint=https://${one}`) as S3Location))
    assert.deepEqual(found, [true, true, false, false])
    assert.ok(
      parseStoreLocation('s3://logs?endpoint=https://store.test&provider=other') instanceof InvalidStoreLocation,
    )
  })

  it('gives a virtual-hosted or a path-style URL, depending on its bucket, endpoint and `addressing`', () => {
    for (const [text, url] of Object.entries({
      's3://logs?region=eu-west-1': 'https://logs.s3.eu-west-1.amazonaws.com',
      's3://logs?region=cn-north-1&addressing=path': 'https://s3.cn-north-1.amazonaws.com.cn/logs',
      's3://logs?region=eusc-de-east-1': 'https://logs.s3.eusc-de-east-1.amazonaws.eu',
      's3://logs?region=us-isob-east-1': 'https://logs.s3.us-isob-east-1.sc2s.sgov.gov',
      's3://my_logs?endpoint=https://storage.googleapis.com': 'https://storage.googleapis.com/my_logs',
      [`s3://${'logs.'.repeat(20)}test?endpoint=https://store.test`]: `https://store.test/${'logs.'.repeat(20)}test`,
      's3://my.logs?region=eu-west-1': 'https://s3.eu-west-1.amazonaws.com/my.logs',
      's3://logs?endpoint=https://store.test:9000': 'https://store.test:9000/logs',
      's3://logs?endpoint=https://store.test:9000&addressing=virtual': 'https://logs.store.test:9000',
    })) {
      const place = parseStoreLocation(text)
      assert.ok(!(place instanceof InvalidStoreLocation) && place.kind === 's3')
      assert.equal(bucketUrlOf(place), url)
    }
  })

  it('can name an Azure container, and is formatted as it was given', () => {
    for (const [text, url] of Object.entries({
      'azure://tide/logs': 'https://tide.blob.core.windows.net/logs',
      'azure://tide/logs/a/b?credentials=workload-identity': 'https://tide.blob.core.windows.net/logs',
      'azure://tide/logs/a?endpoint=http://127.0.0.1:10000/tide': 'http://127.0.0.1:10000/tide/logs',
    })) {
      const place = parseStoreLocation(text)
      assert.ok(!(place instanceof InvalidStoreLocation) && place.kind === 'azure')
      assert.deepEqual([containerUrlOf(place), storeText(place)], [url, text])
    }
  })

  it('is refused with a message that names the invalid part', () => {
    const wrong: Record<string, RegExp> = {
      '': /names no store/,
      's3://logs': /lacks its region/,
      's3:///tide?region=a': /no bucket/,
      's3://Logs?region=a': /no bucket/,
      's3://my_logs?region=a': /no bucket/,
      's3://logs?region=a&sse=aes': /sse= without kms/,
      's3://logs?region=a&kmsKey=a': /kmsKey= without sse=kms/,
      's3://logs?region=a&sse=kms&kmsKey=a%0Ab': /invalid kmsKey/,
      's3://logs?endpoint=https://storage.googleapis.com&sse=kms': /needs kmsKey/,
      's3://logs?region=a&credentials=google-file': /needs endpoint=https:\/\/storage.googleapis.com/,
      's3://logs?endpoint=http://storage.googleapis.com&credentials=google-file': /needs endpoint=https/,
      's3:logs': /must have the form/,
      's3://logs/a//b?region=a': /prefix/,
      's3://logs/a/../b?region=a': /prefix/,
      's3://logs/%zz?region=a': /prefix/,
      's3://logs?regoin=a': /unknown parameter regoin/,
      's3://logs?region=a&region=b': /region twice/,
      's3://logs?region=a b': /an invalid region/,
      's3://logs?endpoint=localhost:7070': /an invalid endpoint/,
      's3://logs?endpoint=http://a/b': /more than scheme, host and port/,
      's3://logs?region=a&credentials=provider': /without one of environment, file, web-identity/,
      'https://s3.example/logs': /s3:\/\/BUCKET\?endpoint=URL/,
      's3://logs?region=a&addressing=dns': /without virtual or path/,
      's3://logs?endpoint=http://127.0.0.1:7070&addressing=virtual': /needs a host name/,
      's3://logs?endpoint=http://[::1]&addressing=virtual': /needs a host name/,
      'azure://tide': /no container/,
      'azure://logs.blob.core.windows.net/a': /no storage account/,
      'azure://tide/a--b': /no container/,
      'azure://tide/logs/a./b': /end with a dot/,
      'azure://tide/logs?sv=1&sig=x': /holds credentials.*AZURE_STORAGE_SAS_TOKEN/,
      'azure://tide/logs?region=a': /unknown parameter region/,
      'azure://tide/logs?credentials=file': /without one of environment, workload-identity/,
      'azure://tide/logs?endpoint=https://store.test/logs': /invalid endpoint/,
      'azure://tide/logs?endpoint=https://me:pw@store.test': /invalid endpoint/,
      'azure://tide/logs?endpoint=http://store.test&credentials=managed-identity': /need an https endpoint/,
      'abfss://logs@tide.dfs.core.windows.net': /for Azure write azure:/,
      'https://tide.blob.core.windows.net/logs': /for Azure write azure:/,
      'gs://logs': /not gs:/,
      'file:///logs': /plain path/,
    }
    for (const [text, sentence] of Object.entries(wrong)) {
      const place = parseStoreLocation(text)
      assert.ok(place instanceof InvalidStoreLocation, `${text} is taken`)
      assert.match(place.sentence, sentence)
    }
  })

  it('that contains a secret is refused without repeating the secret', () => {
    const secret = 'hush7hush'
    for (const text of [
      `s3://me:${secret}@logs/a?region=a`,
      `s3://${secret}@logs/a?region=a`,
      `s3://logs?region=a&secret_access_key=${secret}`,
      `s3://logs?region=a&${secret}`,
      `s3://logs?endpoint=http://me:${secret}@127.0.0.1:1`,
      `s3://logs?region=${secret}!`,
      `s3://logs?region=a&credentials=${secret}`,
      `http://me:${secret}@127.0.0.1:1`,
    ]) {
      const place = parseStoreLocation(text)
      assert.ok(place instanceof InvalidStoreLocation, `${text} is taken`)
      assert.doesNotMatch(place.sentence, new RegExp(secret))
    }
  })

  const mistakes: Readonly<Record<string, RegExp>> = {
    'DefaultEndpointsProtocol=https;AccountName=tide;AccountKey=hush/7+hush==': /azure:\/\/ACCOUNT.*AZURE_STORAGE_KEY/,
    'BlobEndpoint=https://tide.blob.core.windows.net;SharedAccessSignature=sig=hush': /connection string/,
    'UseDevelopmentStorage=true': /connection string/,
    'arn:aws:s3:::hush/tide': /ARN.*s3:\/\/BUCKET/,
    '"s3://logs/hush?region=a"': /quotes/,
    "'azure://tide/logs?sig=hush'": /quotes/,
    '“s3://logs/hush”': /quotes/,
    '"/mnt/hush"': /quotes/,
    'store=s3://logs/hush': /s3:\/\/BUCKET.*\.\//,
    's3//logs/hush?region=a': /s3:\/\/BUCKET/,
    'gs:hush': /s3:\/\/BUCKET/,
    'minio:9000/hush': /s3:\/\/BUCKET/,
    'logs.s3.eu-west-1.amazonaws.com/hush': /s3:\/\/BUCKET/,
    '$(STORE_hush)': /s3:\/\/BUCKET/,
  }

  it('that looks like a mistyped bucket is refused instead of being used as a folder', () => {
    for (const [text, sentence] of Object.entries(mistakes)) {
      const place = parseStoreLocation(text)
      assert.ok(place instanceof InvalidStoreLocation, `${text} is taken`)
      assert.match(place.sentence, sentence)
      assert.doesNotMatch(place.sentence, /hush/)
    }
    for (const path of ['store', 'my.store/a=b', 'a b', './env=prod', '/mnt/a:b', 'C:\\store', 'c:/a', '..\\a=b'])
      assert.deepEqual(parseStoreLocation(path), { kind: 'folder', path })
  })

  it('that looks mistyped and holds data is refused, with advice that opens the data', {
    skip: process.platform === 'win32',
  }, async () => {
    await using dir = await tempDir()
    const path = `test/../${relative('.', dir.path)}/logs?region=hush`
    await mkdir(join(path, '.unfinished'), { recursive: true })
    assert.ok(parseStoreLocation(path) instanceof InvalidStoreLocation, 'as `store check` leaves it')
    await mkdir(join(path, 'ab'.repeat(16)))
    await assert.rejects(openStore(path, {}), { code: 'CONFIG', message: /^(?!.*hush).*has data: begin it with \.\// })
    assert.deepEqual(parseStoreLocation(`./${path}`), { kind: 'folder', path: `./${path}` })
  })

  it('on S3 fails to open without credentials in the environment, and the error names the missing variables', async () => {
    const url = 's3://logs?endpoint=http://127.0.0.1:9'
    await assert.rejects(openStore(url, {}), { code: 'CONFIG', message: /AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY/ })
    await assert.rejects(openStore(url, { AWS_ACCESS_KEY_ID: 'a' }), { message: /set AWS_SECRET_ACCESS_KEY/ })
    assert.equal(await openStore('off', {}), null)
  })
})
