/**
 * The empty file `jaas` says that a JAAS file was named at the founding of this data directory. So the cluster can still
 * take that file's users after a crash in its first start, or after the file was corrected.
 */
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Settings } from '../settings/types.ts'

/** Call before the node writes its identity, whose sync of the directory covers this file too. */
export async function noteJaasFile({ dataDir, cluster, jaasFile }: Settings): Promise<void> {
  if (jaasFile === undefined || cluster?.join !== undefined || existsSync(join(dataDir, 'identity'))) return
  await writeFile(join(dataDir, 'jaas'), '')
}

export const beganWithJaasFile = ({ dataDir, jaasFile }: Settings): boolean =>
  jaasFile !== undefined && existsSync(join(dataDir, 'jaas'))
