/** Generates a certificate for a machine that needs one and has none configured. */
import type { Logger } from '../logging/log.ts'
import { ownFiles } from '../settings/tls-settings.ts'
import type { Settings } from '../settings/types.ts'

export async function makeCertificate({ dataDir, host, advertise, httpNames }: Settings, log: Logger): Promise<void> {
  const { makeOwnCertificate } = await import('./own-certificate.ts')
  await makeOwnCertificate(dataDir, [host, ...(advertise === null ? [] : [advertise.host]), ...httpNames])
  log.info(`this node has generated its certificate; clients must trust ${ownFiles(dataDir).authority}`)
}
