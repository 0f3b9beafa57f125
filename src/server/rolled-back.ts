/**
 * `--rolled-back NAME`: treats a data directory that was rolled back to a snapshot as a restored backup
 * (docs/internals/decisions/0124-committed-offsets-fall-back-to-a-cut.md). The directory remembers the name, so the flag may stay.
 *
 *     a new name ──► all other nodes respond, and none runs ──► marked as a backup ──► all others are marked ──► start
 */
import { TidelogError } from '../base/errors.ts'
import { goesOn, hasRun, type NodeIdentity, saveIdentity } from '../cluster/identity.ts'
import { rejoinAdvice } from '../cluster/refused-disk.ts'
import { sleep } from '../io/clock.ts'
import type { Disk } from '../io/disk.ts'
import { readWholeFile, replaceFile } from '../log/disk/whole-file.ts'
import { loadKnownNodes } from '../node/joining/known-nodes.ts'
import { ownDirectory } from '../restore/from-store/restoring.ts'
import { continueAsBackup } from '../restore/rejoin/rejoin.ts'
import { nodesText } from '../wire/internal/cluster-findings.ts'
import type { NodeFacts } from '../wire/peer-handshake.ts'
import type { ClusterOptions } from './cluster-options.ts'
import type { Logger } from './logging/log.ts'
import type { PeerNetwork } from './peers/network.ts'

const path = 'rollbacks'
/** Earlier names stay too, because older settings may come back, as with `helm rollback`. */
const namesMax = 64
const askMs = 200

/**
 * Whether the directory has yet to act on this name. One that is new or already counts as a backup only remembers the
 * name, because its next start would otherwise act on it.
 */
export async function isRollbackDue(disk: Disk, identity: NodeIdentity | null, name: string): Promise<boolean> {
  if ((await namesIn(disk)).includes(name)) return false
  if (identity !== null && hasRun(identity) && identity.newLife === goesOn) return true
  await remember(disk, name)
  return false
}

export async function settleStandaloneRollback(disk: Disk, name: string, log: Logger): Promise<void> {
  const own = await ownDirectory(disk)
  if (!(await isRollbackDue(disk, own?.identity ?? null, name)) || own === null) return
  const { identity, metadata } = own
  // Change nothing for a cluster node that was started without its cluster options. Its start is refused later.
  const others = (await loadKnownNodes(disk, identity)) ?? []
  if (!identity.isGuest && others.length === 0 && (metadata?.nodes.size ?? 1) <= 1)
    await mark(disk, identity, name, log)
}

/**
 * Returns the node's identity from now on, or null if the signal aborts first. A node that does not respond may be
 * running, and rely on writes that this directory lacks. So the wait has no limit.
 */
export async function settleRollback(
  peers: PeerNetwork,
  identity: NodeIdentity,
  name: string,
  options: ClusterOptions,
): Promise<NodeIdentity | null> {
  const { disk, log } = options
  const running = await untilNone(peers, facts => facts === null, options)
  if (options.signal.aborted) return null
  if (running !== null) {
    await saveIdentity(disk, { ...identity, wasRefused: true })
    throw new TidelogError(
      'CONFIG',
      `--rolled-back ${name} is new to this data directory, but node ${running.nodeId} is running, or was started without that name. To roll back the cluster, stop all nodes, roll back each, and start each with the flag. If this directory was not rolled back, start without the flag. ${rejoinAdvice}`,
    )
  }
  const marked = await mark(disk, identity, name, log)
  peers.noteRolledBack()
  // A node that still waits would take this one for a running node as soon as it has registered.
  await untilNone(peers, facts => facts === null || facts.awaitsRollback === true, options)
  return options.signal.aborted ? null : marked
}

/** Asks the other nodes until none is awaited. Returns early with a node that takes part in the cluster. */
async function untilNone(
  peers: PeerNetwork,
  isAwaited: (facts: NodeFacts | null) => boolean,
  { clock, log, signal, onWait }: ClusterOptions,
): Promise<NodeFacts | null> {
  for (let said = ''; !signal.aborted; await sleep(clock, askMs)) {
    const { addresses } = peers
    const answers = await Promise.all(addresses.map(address => peers.ask(address)))
    const running = answers.find(one => one?.clusterId != null && one.diskId !== null && one.hasLostState !== true)
    const awaited = addresses.filter((_, i) => isAwaited(answers[i] ?? null)).map(({ nodeId }) => nodeId)
    if (running != null || awaited.length === 0) {
      onWait(null)
      return running ?? null
    }
    const until = `${nodesText(awaited)} must start with --rolled-back too, and reach all other nodes; give a node whose data is lost for good an empty data directory`
    if (until !== said) log.info({ component: 'peers' }, `waiting: ${until}`)
    said = until
    onWait(until)
  }
  return null
}

/** The name is saved last. After a crash between the two steps, `isRollbackDue` finds a backup and saves it. */
async function mark(disk: Disk, identity: NodeIdentity, name: string, log: Logger): Promise<NodeIdentity> {
  const marked = await continueAsBackup(disk, identity)
  await remember(disk, name)
  log.warn({ component: 'cluster' }, `this node continues from a snapshot (--rolled-back ${name}), as after a restore`)
  return marked
}

async function namesIn(disk: Disk): Promise<string[]> {
  return (await readWholeFile(disk, path))?.toString().split('\n').slice(0, -1) ?? []
}

async function remember(disk: Disk, name: string): Promise<void> {
  const names = [...(await namesIn(disk)), name].slice(-namesMax)
  await replaceFile(disk, path, [Buffer.from(`${names.join('\n')}\n`)])
}
