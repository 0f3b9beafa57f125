/** What cert-manager's CA issuer makes of a Certificate, and how the kubelet puts that Secret into a volume. */
import { copyFileSync, existsSync, mkdtempSync, renameSync, symlinkSync } from 'node:fs'
import { basename, join } from 'node:path'
import { mustRun } from '../../support/commands.ts'

interface CertificateSpec {
  readonly commonName: string
  readonly dnsNames: readonly string[]
  readonly usages: readonly string[]
}

/** Each call is a renewal, with a new key. The CA stays in the folder `issuer`. */
export async function issue(issuer: string, volume: string, { commonName, dnsNames, usages }: CertificateSpec) {
  const create = (...words: string[]) =>
    mustRun({ cwd: issuer }, 'openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '90', ...words)
  if (!existsSync(join(issuer, 'ca.crt'))) await create('-subj', '/CN=issuer', '-keyout', 'ca.key', '-out', 'ca.crt')
  const named = usages.map(usage => usage.replace(/ (.)/, (_, letter) => letter.toUpperCase()))
  const extensions = [
    'basicConstraints=critical,CA:FALSE',
    `subjectAltName=${dnsNames.map(name => `DNS:${name}`)}`,
    `keyUsage=critical,${named.filter(usage => !usage.endsWith('Auth'))}`,
    `extendedKeyUsage=${named.filter(usage => usage.endsWith('Auth'))}`,
  ]
  const next = mkdtempSync(join(volume, '..version-'))
  await create(
    ...['-subj', `/CN=${commonName}`, '-CA', 'ca.crt', '-CAkey', 'ca.key'],
    ...['-keyout', join(next, 'tls.key'), '-out', join(next, 'tls.crt')],
    ...extensions.flatMap(extension => ['-addext', extension]),
  )
  copyFileSync(join(issuer, 'ca.crt'), join(next, 'ca.crt'))
  // The files are links through `..data`, which is replaced in one step.
  symlinkSync(basename(next), join(volume, '..next'))
  renameSync(join(volume, '..next'), join(volume, '..data'))
  for (const key of ['tls.crt', 'tls.key', 'ca.crt']) {
    if (!existsSync(join(volume, key))) symlinkSync(`..data/${key}`, join(volume, key))
  }
}
