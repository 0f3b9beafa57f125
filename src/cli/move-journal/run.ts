/**
 * Moves the journal of a data directory, and the journals of its shards. Running the command again completes an
 * interrupted move.
 */
import { resolve } from 'node:path'
import { exitCodes, systemCode, TidelogError } from '../../base/errors.ts'
import { namesIn } from '../../server/data-dir/content.ts'
import { labelsOf } from '../../server/data-dir/disks.ts'
import { journalDirOf, moveJournal } from '../../server/data-dir/journal-dir.ts'
import { takeDataDir } from '../../server/data-dir/take-data-dir.ts'
import { dataDirOf, shardsWith } from '../../server/settings/shards.ts'
import { CliError } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'

export async function moveJournals(flags: { readonly dataDir: string; readonly to: string }): Promise<void> {
  const dataDir = resolve(flags.dataDir)
  const to = resolve(flags.to)
  const names = await namesIn(dataDir)
  if (!names.includes('identity')) throw new CliError(exitCodes.config, `${dataDir} is not a data directory`)
  const shards = Math.max(...names.map(name => shardsWith(name) ?? 1))
  const [disk = null] = await labelsOf([dataDir])
  try {
    for (let index = 0; index < shards; index++) {
      const own = dataDirOf(dataDir, index)
      const journalDir = await journalDirOf(own)
      const lock = await takeDataDir(own, { acceptDataLoss: false, shards, disk, journalDir, warn: note })
      await moveJournal(own, to === dataDir ? own : dataDirOf(to, disk?.index ?? index)).finally(() => lock.release())
    }
  } catch (error) {
    if (error instanceof TidelogError) throw new CliError(error.exitCode, error.message)
    if (systemCode(error) === null) throw error
    throw new CliError(exitCodes.storage, `${(error as Error).message}; nothing is lost, run the command again`)
  }
  note(
    `the journal is in ${to}; start the node ${to === dataDir ? 'without --journal-dir' : `with --journal-dir ${to}`}`,
  )
}
