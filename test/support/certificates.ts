/** An authority for the length of a test, and what it signs: good certificates, and such as must be refused. */
import { createPrivateKey } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type CertificateSpec, type Issued, issue, issueAuthority } from '../../src/server/tls/certificate.ts'

const hourMs = 60 * 60 * 1000
/** Of one that lasts for less than a month the log warns. */
const hoursDefault = 24 * 90
const hosts = ['localhost', '127.0.0.1', '::1']

/** Where the two files of a certificate lie. */
export interface CertificateFiles {
  readonly certFile: string
  readonly keyFile: string
}

export class TestAuthority {
  readonly caFile: string
  readonly #dir: string
  readonly #name: string
  readonly #issued: Issued

  private constructor(dir: string, name: string, issued: Issued) {
    this.caFile = join(dir, `${name}.pem`)
    this.#dir = dir
    this.#name = name
    this.#issued = issued
  }

  static async make(dir: string, name = 'authority'): Promise<TestAuthority> {
    const authority = new TestAuthority(dir, name, issueAuthority({ name, ...lasting(hoursDefault) }))
    await writeFile(authority.caFile, authority.#issued.certificate)
    return authority
  }

  get certificate(): string {
    return this.#issued.certificate
  }

  /** For `hours` from an hour ago on; none of its hosts are given for a client. */
  issue(
    name: string,
    { hours = hoursDefault, ...wish }: Partial<CertificateSpec> & { readonly hours?: number } = {},
  ): Issued {
    const authority = { name: this.#name, key: createPrivateKey(this.#issued.key) }
    return issue({ name, hosts, ...lasting(hours), ...wish }, authority)
  }

  /** Written to two files named after it. */
  async files(name: string, wish: Parameters<TestAuthority['issue']>[1] = {}): Promise<CertificateFiles> {
    const { certificate, key } = this.issue(name, wish)
    const files = { certFile: join(this.#dir, `${name}.crt`), keyFile: join(this.#dir, `${name}.key`) }
    await Promise.all([writeFile(files.certFile, certificate), writeFile(files.keyFile, key)])
    return files
  }
}

function lasting(hours: number): { readonly fromMs: number; readonly toMs: number } {
  const fromMs = Date.now() - hourMs
  return { fromMs, toMs: fromMs + hours * hourMs }
}

export function tlsFlags({ certFile, keyFile }: CertificateFiles, ca?: TestAuthority): string[] {
  return ['--tls-cert', certFile, '--tls-key', keyFile, ...(ca === undefined ? [] : ['--tls-ca', ca.caFile])]
}
