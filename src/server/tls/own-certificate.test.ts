/** The authority of a node that was given no certificate: clients trust it for years, whatever happens to its files. */
import assert from 'node:assert/strict'
import { mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { makeOwnCertificate } from './own-certificate.ts'

describe('the CA that a standalone broker creates', () => {
  let dataDir = ''
  const path = (name: string) => join(dataDir, 'tls', name)
  const start = () => makeOwnCertificate(dataDir, ['a.example'])
  const trusted = () => readFile(path('authority.pem'), 'utf8')

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'tidelog-tls-'))
    await start()
  })
  afterEach(() => rm(dataDir, { recursive: true }))

  it('stays the same across restarts', async () => {
    const before = await trusted()
    await start()
    assert.equal(await trusted(), before)
  })

  it('is not replaced if its key is missing, because clients would no longer trust the broker', async () => {
    const before = await trusted()
    await rename(path('authority.key'), path('elsewhere'))
    await assert.rejects(start(), { code: 'CONFIG', message: /authority\.key is missing.*put it back/ })
    assert.equal(await trusted(), before)
    await rename(path('elsewhere'), path('authority.key'))
    await start()
    assert.equal(await trusted(), before)
  })

  it('is refused if its files are empty, and created again if both are deleted', async () => {
    const before = await trusted()
    for (const name of ['authority.key', 'authority.pem']) await writeFile(path(name), '')
    await assert.rejects(start(), { code: 'CONFIG', message: /are not a CA that tidelog created/ })
    for (const name of ['authority.key', 'authority.pem']) await rm(path(name))
    await start()
    assert.notEqual(await trusted(), before)
  })
})
