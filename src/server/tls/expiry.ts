/** When the certificates that a node serves or trusts expire, for its metrics, its health and its reloads. */
import { X509Certificate } from 'node:crypto'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'

export const dayMs = 24 * 60 * 60 * 1000
/** From this many days before expiry, the node warns. */
export const warnDays = 30

export interface CertificateExpiry {
  /** `served` is the node's own certificate or one of its chain, and `trusted` one of its trust store. */
  readonly use: 'served' | 'trusted'
  readonly subject: string
  readonly fromMs: number
  readonly untilMs: number
  readonly warnsFromMs: number
}

/** A trusted certificate does not count if the file has a later one of its subject, as it does while a CA is renewed. */
export function expiriesIn(pem: string, use: CertificateExpiry['use']): CertificateExpiry[] {
  const blocks = pem.match(/-----BEGIN (TRUSTED )?CERTIFICATE-----[^-]*-----END \1CERTIFICATE-----/g) ?? []
  const all = blocks.flatMap(block => expiryOf(block, use) ?? [])
  // In a chain, every certificate must be valid.
  return use === 'served' ? all : lastOfEach(all.sort((a, b) => a.untilMs - b.untilMs))
}

/** Joins the certificates of several listeners. The first to expire comes first, and stands for its subject. */
export function earliestOfEach(all: readonly CertificateExpiry[]): CertificateExpiry[] {
  return lastOfEach(all.toSorted((a, b) => b.untilMs - a.untilMs)).sort((a, b) => a.untilMs - b.untilMs)
}

export function expiring(all: readonly CertificateExpiry[], nowMs: number): CertificateExpiry[] {
  return all.filter(({ warnsFromMs }) => nowMs >= warnsFromMs)
}

/** One note for each use, so that an old entry of the trust store does not hide the node's own certificate. */
export function expiryNotes(nodeId: number, all: readonly CertificateExpiry[], nowMs: number): ClusterNote[] {
  return Array.from(Map.groupBy(expiring(all, nowMs), ({ use }) => use).values(), ([first, ...others]) => {
    const { use, subject, untilMs } = first as CertificateExpiry
    const [verb, advice] =
      use === 'served'
        ? ['serves', 'replace its files']
        : ['trusts', 'add its successor to the trust store, and remove it once no client or node depends on it']
    const when = `${untilMs <= nowMs ? 'expired' : 'expires'} at ${new Date(untilMs).toISOString()}`
    const more = others.length === 0 ? '' : ` (and ${others.length} more)`
    const message = `node ${nodeId} ${verb} the certificate ${subject}, which ${when}${more}: ${advice}`
    return { code: 'CERTIFICATE_EXPIRING', message }
  })
}

/** Throws if the chain `next` would be refused for its dates where the chain `current` is accepted. Both are in PEM. */
export function checkRenewal(current: string, next: string, nowMs: number): void {
  if (next === current) return
  const isInvalid = ({ fromMs, untilMs }: CertificateExpiry) => nowMs < fromMs || nowMs >= untilMs
  const chain = expiriesIn(next, 'served')
  const at = chain.findIndex(isInvalid)
  const currentAt = expiriesIn(current, 'served').findIndex(isInvalid)
  // An invalid certificate further up does less harm, because a client may know another path to a CA.
  if (at < 0 || (currentAt >= 0 && currentAt <= at)) return
  const { subject, fromMs, untilMs } = chain[at]!
  const [verb, ms] = nowMs < fromMs ? ['is not valid before', fromMs] : ['expired at', untilMs]
  throw new Error(`the new certificate ${subject} ${verb} ${new Date(ms).toISOString()}`)
}

function lastOfEach(all: readonly CertificateExpiry[]): CertificateExpiry[] {
  return [...new Map(all.map(one => [`${one.use} ${one.subject}`, one])).values()]
}

/** Null for a block that OpenSSL cannot read, and so does not use. */
function expiryOf(block: string, use: CertificateExpiry['use']): CertificateExpiry | null {
  try {
    const { subject, subjectAltName, validFrom, validTo } = new X509Certificate(block)
    const fromMs = Date.parse(validFrom)
    const untilMs = Date.parse(validTo)
    // Tools renew a short-lived certificate when a third of its time is left, which deserves no warning.
    const warnsFromMs = untilMs - Math.min(warnDays * dayMs, (untilMs - fromMs) / 4)
    return { use, subject: (subject || subjectAltName || '').replaceAll('\n', ','), fromMs, untilMs, warnsFromMs }
  } catch {
    return null
  }
}
