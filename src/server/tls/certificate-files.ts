/** Stores the certificates of a private CA as files in a folder: `NAME.pem` and `NAME.key`. */

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { access, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { systemCode } from '../../base/errors.ts'
import { nodeClock } from '../../platform/clock.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { rename } from '../../platform/disk/held-files.ts'
import { readText } from '../../platform/read-text.ts'
import { type Authority, type Issued, issueAuthority } from './certificate.ts'

const authorityName = 'authority'
const authorityDays = 3_650
const dayMs = 24 * 60 * 60 * 1000
/** Certificates are backdated by this much, to allow for clock skew. */
const earlierMs = 60 * 60 * 1000

export function validityFor(days: number): { readonly fromMs: number; readonly toMs: number } {
  const nowMs = nodeClock.nowMs()
  return { fromMs: nowMs - earlierMs, toMs: nowMs + days * dayMs }
}

/** Returns null if the CA's certificate or key is missing, and an error message if tidelog did not create them. */
export async function readAuthority(dir: string): Promise<Authority | string | null> {
  const path = join(dir, authorityName)
  let texts: readonly [string, string]
  try {
    texts = [await readText(`${path}.pem`), await readText(`${path}.key`)]
  } catch (error) {
    if (systemCode(error) !== 'ENOENT') throw error
    return null
  }
  return authorityIn(...texts) ?? `${path}.pem and ${path}.key are not a CA that tidelog created`
}

function authorityIn(certificateText: string, keyText: string): Authority | null {
  try {
    const certificate = new X509Certificate(certificateText)
    const key = createPrivateKey(keyText)
    const [, name] = /^CN=([^\n]+)$/.exec(certificate.subject) ?? []
    const isOurs = certificate.checkPrivateKey(key) && key.asymmetricKeyType === 'ec'
    return name !== undefined && isOurs ? { name, key } : null
  } catch {
    // OpenSSL cannot parse the certificate or the key.
    return null
  }
}

/**
 * Whether the CA's certificate exists without its private key, which the operator may keep in another place. No new CA
 * should be created then, because no client would trust the new one.
 */
export async function lacksKey(dir: string): Promise<boolean> {
  const isThere = (name: string) =>
    access(join(dir, name)).then(
      () => true,
      () => false,
    )
  return (await isThere(`${authorityName}.pem`)) && !(await isThere(`${authorityName}.key`))
}

export async function makeAuthority(dir: string): Promise<Authority> {
  const name = `tidelog ${new Date(nodeClock.nowMs()).toISOString().slice(0, 10)}`
  const issued = issueAuthority({ name, ...validityFor(authorityDays) })
  await writeIssued(dir, authorityName, issued)
  return { name, key: createPrivateKey(issued.key) }
}

/**
 * Writes the key first, and syncs each file before the next. A broker that reloads in between keeps its old pair until
 * the new certificate and key match.
 */
export async function writeIssued(dir: string, name: string, { certificate, key }: Issued): Promise<void> {
  for (const [file, text, mode] of [
    [`${name}.key`, key, 0o600],
    [`${name}.pem`, certificate, 0o644],
  ] as const) {
    const path = join(dir, file)
    await writeFile(`${path}.new`, text, { mode, flush: true })
    await rename(`${path}.new`, path)
    await syncFolder(dir)
  }
}
