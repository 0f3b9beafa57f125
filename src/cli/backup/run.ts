/** `tidelog backup`: chooses what to copy from the options, and reports the outcome. */
import { exitCodes } from '../../base/errors.ts'
import { lowerPriority } from '../../platform/priority.ts'
import { BackupChecks } from '../backup-folder/checks.ts'
import { dropOtherParts } from '../backup-folder/folder.ts'
import { type Copied, type OpenPart, type TakeOptions, takeBackup } from '../backup-folder/take.ts'
import { parseBrokers } from '../client/brokers.ts'
import { nodeFormats } from '../inspect/backup-set.ts'
import { CliError, interruptedExitCode } from '../terminal/failure.ts'
import { withFolder } from '../terminal/file-errors.ts'
import { interrupted } from '../terminal/interrupt.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note } from '../terminal/output.ts'
import { type CopiedNodes, copyCluster, type Pinned } from './cluster-copy.ts'
import { ClusterNodes, type Reach } from './cluster-nodes.ts'
import { report } from './report.ts'
import { copyStore } from './store-backup.ts'

interface BackupFlags extends BrokerFlags, OutputFlags, TakeOptions {
  readonly allNodes?: boolean
  readonly oneNode?: boolean
  readonly store?: string
  readonly cluster?: string
}

export async function backup(folder: string, flags: BackupFlags): Promise<void> {
  if ([flags.allNodes, flags.oneNode, flags.store].filter(flag => flag !== undefined).length > 1)
    throw new CliError(exitCodes.usage, 'give either --all-nodes, --one-node or --store URL')
  const signal = interrupted()
  const checks = new BackupChecks(nodeFormats)
  const taken = await takeBackup(folder, flags, checks, open => copy(folder, open, flags, signal)).catch(error => {
    if (!signal.aborted) throw withFolder(error, folder)
    throw new CliError(
      interruptedExitCode,
      'interrupted; earlier backups are intact, and the next run resumes this one',
    )
  })
  await report(taken, flags)
}

async function copy(
  folder: string,
  open: OpenPart,
  flags: BackupFlags,
  signal: AbortSignal,
): Promise<Copied | CopiedNodes> {
  if (flags.store !== undefined) return copyStore(open, flags.store, flags.cluster ?? null, signal)
  const reach = flags.allNodes === true ? 'all' : flags.oneNode === true ? 'one' : 'named'
  const copied = await copyCluster(open, {
    isOneNode: reach === 'one',
    pin: () => pin(flags, reach, signal),
    formats: nodeFormats,
    dropOthers: nodeId => dropOtherParts(folder, [nodeId]),
    signal,
    note,
  })
  if (!('statelessStore' in copied)) return copied
  const { statelessStore: url, clusterId } = copied
  if (reach === 'all') {
    const fact = 'the cluster is stateless, so its object store has all data'
    throw new CliError(exitCodes.usage, `${fact}; give --store '${url}' instead of --all-nodes`)
  }
  note(`the cluster is stateless: backing up its object store ${url} (--store gives another URL for it)`)
  return copyStore(open, url, clusterId, signal)
}

async function pin({ brokers }: BrokerFlags, reach: Reach, signal: AbortSignal): Promise<Pinned> {
  const cluster = new ClusterNodes(signal)
  try {
    await cluster.connect(parseBrokers(brokers), reach)
    await cluster.pin()
  } catch (error) {
    cluster[Symbol.dispose]()
    throw error
  }
  // A broker may run on this machine, and its clients come first. The backup of a store must keep up with the cluster.
  if (cluster.nodes[0]?.begun.statelessStore === '') lowerPriority(19)
  return cluster
}
