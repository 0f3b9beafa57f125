/** The cluster secret of `cluster start`. Without one, any account of the machine could join a node, and read everything. */
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { systemCode } from '../../base/errors.ts'
import { secretIn } from '../../server/settings/cluster-settings.ts'

/** Returns the nodes' flags for the secret. Creates its file if that is missing, or if a crash has left it empty. */
export async function secretFlags(dataDir: string): Promise<string[]> {
  if (process.env['TIDELOG_CLUSTER_SECRET_FILE']) return []
  const path = join(dataDir, 'cluster-secret')
  const file = await readFile(path).catch(error => (systemCode(error) === 'ENOENT' ? null : Promise.reject(error)))
  if (file === null || secretIn(file) === null)
    await writeFile(path, `${randomBytes(32).toString('hex')}\n`, { mode: 0o600 })
  return ['--cluster-secret-file', path]
}
