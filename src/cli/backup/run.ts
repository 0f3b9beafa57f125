/**
 * `tidelog backup`: locks the folder, and backs up one node or an object store. `set-run.ts` backs up all nodes.
 */

import { setTimeout } from 'node:timers/promises'
import { exitCodes, TidelogError } from '../../base/errors.ts'
import { beginBackupApi } from '../../broker/internal/messages.ts'
import { makeSyncedFolder } from '../../platform/disk/new-folder.ts'
import { lowerPriority } from '../../platform/priority.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { lockDataDir } from '../../server/data-dir/lock.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  BackupInProgress,
  backupsIn,
  disklessNote,
  type FinishedBackup,
  findBackup,
  keepNewest,
} from '../backup-folder/folder.ts'
import { type BrokerConnection, withBroker } from '../client/broker-connection.ts'
import { parseBrokers } from '../client/brokers.ts'
import { isOneAddress } from '../client/one-address.ts'
import { credentialsAdvice, isConnectionRefused, loginRefusal, noBrokerResponds } from '../client/unreachable.ts'
import { CliError, interruptedExitCode } from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, counted, note, show, tableOf } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { SnapshotLostError } from './fetch.ts'
import { answerMsMax, beginAttemptsMax, beginPauseMs, copyNode, damagedFilesOf, momentsMax } from './node-copy.ts'
import { backUpSet } from './set-run.ts'
import { backUpStore, tablesNote, volumesNote } from './store-backup.ts'

interface BackupFlags extends BrokerFlags, OutputFlags {
  readonly allNodes?: boolean
  readonly keep?: number
  readonly store?: string
  readonly cluster?: string
}

export async function backup(folder: string, flags: BackupFlags): Promise<void> {
  if (flags.allNodes === true && flags.store !== undefined)
    throw new CliError(exitCodes.usage, 'give either --all-nodes or --store URL')
  const signal = interrupted()
  await makeSyncedFolder(folder)
  const lock = await lockDataDir(folder).catch(error => {
    if (!(error instanceof TidelogError) || error.code !== 'DATA_DIR_IN_USE') throw error
    throw new CliError(exitCodes.runtime, `${folder} is in use, by another backup or as the data directory of a broker`)
  })
  try {
    if (flags.allNodes === true) return await backUpSet(folder, flags, signal)
    const made =
      flags.store === undefined
        ? await whileMomentsLast(folder, await brokerOf(flags), signal)
        : await backUpStore(folder, flags.store, flags.cluster ?? null, signal)
    // Delete no older backups if the store has lost objects, because an older backup may have the only copy.
    const lacksObjects = made.manifest.store !== undefined && made.damaged.length > 0
    const removed = flags.keep === undefined || lacksObjects ? [] : await keepNewest(folder, flags.keep, made)
    await tell(made, removed, flags)
  } catch (error) {
    if (!signal.aborted) throw error
    throw new CliError(
      interruptedExitCode,
      'interrupted; earlier backups are intact, and the next run resumes this one',
    )
  } finally {
    await lock.release()
  }
}

/** Returns the first address that responds. A backup covers only that node's data. */
async function brokerOf({ brokers }: BrokerFlags): Promise<Address> {
  const given = parseBrokers(brokers)
  for (const address of given) {
    try {
      if (!(await isOneAddress(address))) return address
    } catch (error) {
      if (isConnectionRefused(error)) continue
      if (loginRefusal(error) !== null) throw noBrokerResponds(addressText(address), [error])
      const fact = `${addressText(address)} does not respond like a broker`
      throw new CliError(exitCodes.unreachable, `${fact}; ${credentialsAdvice}`)
    }
    const fact = `${addressText(address)} is one address for a whole cluster, and a backup is of one node`
    throw new CliError(
      exitCodes.usage,
      `${fact}; give each node’s own address with --brokers HOST:PORT, or the store of a stateless cluster with --store URL; --all-nodes backs up every node`,
    )
  }
  throw noBrokerResponds(given.map(addressText).join(','))
}

async function whileMomentsLast(folder: string, address: Address, signal: AbortSignal): Promise<FinishedBackup> {
  for (let moments = 1; ; moments++) {
    try {
      const made = await withBroker(address, broker => backUp(folder, broker, signal), answerMsMax)
      if (!('statelessStore' in made)) return made
      note(
        `the cluster is stateless: backing up its object store ${made.statelessStore} (--store gives another URL for it)`,
      )
      return await backUpStore(folder, made.statelessStore, made.clusterId, signal)
    } catch (error) {
      if (!(error instanceof SnapshotLostError)) throw error
      if (moments === momentsMax)
        throw new CliError(exitCodes.runtime, `${error.message}; run the command again to resume`)
      note(`${error.message}; continuing with a later point in time`)
    }
  }
}

async function backUp(
  folder: string,
  broker: BrokerConnection,
  signal: AbortSignal,
): Promise<FinishedBackup | { readonly statelessStore: string; readonly clusterId: string }> {
  const begun = await begin(broker)
  const { errorCode, refusal } = begun
  if (errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED)
    throw new CliError(exitCodes.denied, refusal ?? 'not allowed')
  if (errorCode !== 0) throw new CliError(exitCodes.runtime, refusal ?? 'the broker rejected the request')
  if (begun.statelessStore !== '') return begun
  // Lower this process's priority, because the broker may run on this machine and its clients come first. A backup of
  // an object store keeps its priority, because it must keep up with the cluster's writes.
  lowerPriority(19)
  const before = (await backupsIn(folder)).length === 0 ? null : await findBackup(folder)
  using progress = new ProgressLine()
  const copy = await copyNode({ broker, begun, signal, progress }, await BackupInProgress.open(folder), before)
  const damaged = damagedFilesOf(copy)
  return { ...copy, path: await copy.unfinished.finish(copy.manifest), damaged }
}

/** Begins a backup, with retries: the broker may not yet have ended a backup that was just interrupted. */
async function begin(broker: BrokerConnection) {
  for (let attempts = 1; ; attempts++) {
    const begun = await broker.ask(beginBackupApi, 0, { canCopyStore: true }).catch(() => {
      throw new CliError(
        exitCodes.runtime,
        'this broker does not support backups: it is not tidelog, or an older release',
      )
    })
    if (begun.errorCode >= 0 || attempts === beginAttemptsMax) return begun
    await setTimeout(beginPauseMs)
  }
}

async function tell(
  { path, manifest, newBytes, damaged }: FinishedBackup,
  removed: readonly string[],
  flags: OutputFlags,
) {
  const bytes = manifest.files.reduce((sum, file) => sum + file.end, 0)
  const row = { path, files: manifest.files.length, bytes, newBytes }
  await show(flags.output, {
    data: {
      ...row,
      takenAtMs: manifest.takenAtMs,
      node: manifest.nodeId,
      damaged: [...damaged],
      removed: [...removed],
    },
    names: () => [path],
    table: () =>
      tableOf<typeof row>(
        [
          { title: 'backup', of: each => each.path },
          { title: 'files', of: each => each.files, right: true },
          { title: 'size', of: each => bytesText(each.bytes), right: true },
          { title: 'copied', of: each => bytesText(each.newBytes), right: true },
        ],
        [row],
      ),
  })
  if (manifest.hasDisklessTopics === true) note(disklessNote)
  if (manifest.store?.lacksVolumes === true) note(volumesNote)
  if (manifest.store?.lacksTables === true) note(tablesNote)
  if (removed.length > 0) note(`${counted(removed.length, 'older backup')} removed`)
  if (damaged.length === 0) return
  const shown = damaged.slice(0, 5).join(', ')
  if (manifest.store !== undefined) {
    const lacking = `${counted(damaged.length, 'object')} that the object store has lost: ${shown}`
    throw new CliError(exitCodes.runtime, `the backup lacks ${lacking}; earlier backups are kept, and may have them`)
  }
  throw new CliError(
    exitCodes.runtime,
    `the backup is complete, but contains ${counted(damaged.length, 'file')} that the broker has in a corrupt state: ${shown}; run tidelog inspect --check for details`,
  )
}
