/** Issues certificates into a directory. Creates the CA that signs them if the directory has none yet. */
import { isIP } from 'node:net'
import { join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { makeSyncedFolder } from '../../platform/disk/new-folder.ts'
import { type Authority, issue } from '../../server/tls/certificate.ts'
import { lacksKey, makeAuthority, readAuthority, validityFor, writeIssued } from '../../server/tls/certificate-files.ts'
import { CliError } from '../terminal/failure.ts'

interface CertificateRequest {
  readonly name: string
  /** Empty for a client certificate. */
  readonly hosts: readonly string[]
}

const authorityName = 'authority'

export async function issueFor(
  { name, hosts }: CertificateRequest,
  { dir, days }: { readonly dir: string; readonly days: number },
): Promise<void> {
  const isName = (text: string) => /^[a-z0-9_]([a-z0-9_.-]*[a-z0-9_])?$/i.test(text)
  const wrong = [name, ...hosts].find(text => !isName(text) && isIP(text) === 0)
  if (wrong !== undefined) throw new CliError(exitCodes.usage, `'${wrong}' is not a host name or IP address`)
  if (name === authorityName) throw new CliError(exitCodes.usage, `'${name}' is reserved for the files of the CA`)
  await makeSyncedFolder(dir, 0o700)
  const authority = await authorityIn(dir)
  const issued = issue({ name, hosts: reachedAs(hosts), ...validityFor(days) }, authority)
  const file = name.replaceAll(':', '-')
  await writeIssued(dir, file, issued)
  const certificate = join(dir, `${file}.pem`)
  const key = join(dir, `${file}.key`)
  const until = new Date(validityFor(days).toMs).toISOString().slice(0, 10)
  process.stdout.write(`${certificate} and ${key} are valid until ${until}\n`)
  if (hosts.length === 0) return
  const ca = join(dir, `${authorityName}.pem`)
  process.stdout.write(`tidelog start --tls-cert ${certificate} --tls-key ${key} --tls-ca ${ca}\n`)
}

/**
 * Adds the loopback addresses to `localhost`. The broker advertises to a local client the IP address that the client
 * connected to, so the certificate must also be valid for that address.
 */
function reachedAs(hosts: readonly string[]): string[] {
  return [...new Set(hosts.flatMap(host => (host === 'localhost' ? [host, '127.0.0.1', '::1'] : [host])))]
}

async function authorityIn(dir: string): Promise<Authority> {
  const known = await readAuthority(dir)
  if (typeof known === 'string') throw new CliError(exitCodes.runtime, known)
  if (known !== null) return known
  if (await lacksKey(dir)) {
    throw new CliError(
      exitCodes.notFound,
      `${join(dir, authorityName)}.key is missing: put it back while you run this command`,
    )
  }
  return makeAuthority(dir)
}
