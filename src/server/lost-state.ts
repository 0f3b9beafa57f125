/**
 * Starts a cluster node whose data directory is known to lack data that it had acknowledged. The node must not take
 * part in the cluster with that state.
 */
import { TidelogError } from '../base/errors.ts'
import type { NodeIdentity } from '../cluster/identity.ts'
import { lostStateText, rejoinAdvice } from '../cluster/refused-disk.ts'
import { sleep } from '../io/clock.ts'
import { afterLostState, continueAsBackup, rejoin } from '../restore/rejoin/rejoin.ts'
import { nodesText } from '../wire/internal/cluster-findings.ts'
import type { ClusterOptions } from './cluster-options.ts'
import type { PeerNetwork } from './peers/network.ts'

const askMs = 200

/**
 * Decides whether a node that lost acknowledged data rejoins with a new disk id or continues as if restored from a
 * backup. Returns its identity from now on, or null if `signal` aborts first.
 */
export async function settleLostState(
  peers: PeerNetwork,
  identity: NodeIdentity,
  { disk, random, clock, log, signal, onWait, acceptDataLoss }: ClusterOptions,
): Promise<NodeIdentity | null> {
  if (peers.addresses.length === 0) return continueAsBackup(disk, identity)
  if (acceptDataLoss !== true) throw new TidelogError('CONFIG', `${lostStateText(identity.nodeId)}. ${rejoinAdvice}`)
  for (let said = ''; !signal.aborted; await sleep(clock, askMs)) {
    const facts = await Promise.all(peers.addresses.map(address => peers.ask(address)))
    const answers = facts.map(one => (one?.clusterId === identity.clusterId ? one : null))
    const decision = afterLostState(answers)
    if (decision !== 'wait') onWait(null)
    if (decision === 'go on as a backup') return continueAsBackup(disk, identity)
    if (decision === 'rejoin') {
      log.warn({ component: 'cluster' }, 'this node has lost state that it had confirmed, and rejoins as a new disk')
      return rejoin(disk, random, identity)
    }
    const silent = peers.addresses.filter((_, i) => answers[i] === null).map(({ nodeId }) => nodeId)
    const until = `${nodesText(silent)} must respond, as this node has lost state; if all other data directories are lost for good, run \`tidelog rejoin --last\` with this --data-dir`
    if (until !== said) log.info({ component: 'peers' }, `waiting: ${until}`)
    said = until
    onWait(until)
  }
  return null
}
