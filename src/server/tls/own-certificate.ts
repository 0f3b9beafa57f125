/**
 * Generates the certificate of a node that is reachable from other machines and has none configured. A node with a
 * first user does this so that no password or record travels in plaintext. The CA stays in the data directory, where
 * operators can get it for their clients. The certificate is reissued at each start, with the machine's current names.
 */
import { mkdir } from 'node:fs/promises'
import { hostname, networkInterfaces } from 'node:os'
import { dirname, join } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { plainHost } from '../../platform/sockets/address.ts'
import { ownFiles } from '../settings/tls-settings.ts'
import { issue } from './certificate.ts'
import { lacksKey, makeAuthority, readAuthority, validityFor, writeIssued } from './certificate-files.ts'

const days = 800

/** The certificate covers `names`, and the machine's own host name and addresses. */
export async function makeOwnCertificate(dataDir: string, names: readonly string[]): Promise<void> {
  const folder = dirname(ownFiles(dataDir).authority)
  await mkdir(folder, { recursive: true, mode: 0o700 })
  await syncFolder(dataDir)
  if (await lacksKey(folder)) {
    throw new TidelogError(
      'CONFIG',
      `TLS: ${join(folder, 'authority.key')} is missing: put it back, or also remove authority.pem next to it; the node then creates a new CA, which clients must trust`,
    )
  }
  const authority = (await readAuthority(folder)) ?? (await makeAuthority(folder))
  if (typeof authority === 'string') throw new TidelogError('CONFIG', `TLS: ${authority}`)
  const addresses = Object.values(networkInterfaces()).flatMap(all => all ?? [])
  const hosts = new Set([
    ...names.filter(name => !isEverywhere(name)).map(plainHost),
    hostname(),
    'localhost',
    // Skip link-local addresses, which other machines cannot use.
    ...addresses.map(({ address }) => address).filter(address => !address.startsWith('fe80')),
  ])
  const issued = issue({ name: hostname(), hosts: [...hosts], ...validityFor(days) }, authority)
  await writeIssued(folder, 'node', issued)
}

const isEverywhere = (host: string) => host === '0.0.0.0' || host === '::'
