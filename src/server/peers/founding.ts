/**
 * Polls the other nodes until a node with an empty data directory knows which cluster it belongs to
 * (`node/formation.ts`).
 */
import { TidelogError } from '../../base/errors.ts'
import type { TopicId } from '../../base/ids.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { ClusterFormation, type FormationOutcome } from '../../node/formation.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import type { PeerNetwork } from './network.ts'
import type { ServiceSurvey } from './service-survey.ts'

/**
 * The pause between two rounds of polling the other nodes. After a slow round, the pause is as long as that round took,
 * because the machine may be short of CPU.
 */
const restMsMin = 50
const restMsMax = 1_000
/**
 * If polling all nodes takes longer than this, their responses may not describe the same moment. A node that is about
 * to create the cluster then polls them a second time.
 */
const momentMsMax = 300

export interface FoundingOptions {
  readonly clock: Clock
  /**
   * This node waits at least this long before it creates a new cluster, so that nodes of an existing cluster can
   * connect first.
   */
  readonly listenMs?: number
  /** Asks the nodes that `--peers` may not name. All must be empty before this node creates a cluster. */
  readonly survey?: (() => Promise<ServiceSurvey>) | undefined
  /** Called whenever the reason for waiting changes, with a description for the operator. */
  readonly onWait: (until: string) => void
  readonly signal?: AbortSignal
}

/**
 * Resolves to a decision: create a new cluster, with an id that the caller generates, or join an existing one. In
 * either case the caller stores the cluster id and then announces it (`PeerNetwork.introduce`). Resolves to null if
 * `signal` aborts first.
 *
 * Rejects if all other nodes refuse this node, or if their cluster is stateless. Writing an identity file in that case
 * would make the data directory unusable once the operator has corrected the command line.
 */
export async function findCluster(
  peers: PeerNetwork,
  { clock, listenMs = 0, survey, onWait, signal }: FoundingOptions,
): Promise<{ readonly do: 'found' } | { readonly do: 'join'; readonly clusterId: TopicId } | null> {
  const { nodeId, members } = peers.facts
  const formation = new ClusterFormation(nodeId, members)
  peers.onAsked = asker => {
    if (asker.clusterId === null && peers.facts.clusterId === null) formation.told(asker.nodeId)
    if (asker.clusterId !== null && asker.stateless == null) formation.called(asker.nodeId, asker.clusterId)
  }
  const foundsFromMs = clock.monotonicMs() + listenMs
  const stopped = new Promise<void>(resolve => signal?.addEventListener('abort', () => resolve(), { once: true }))
  const isStopped = () => signal?.aborted === true
  let said = ''
  let wereAllEmpty = false
  while (!isStopped()) {
    const beganMs = clock.monotonicMs()
    formation.beginRound()
    const stateless: NodeFacts[] = []
    const round = peers.addresses.map(async address => {
      const answer = await peers.ask(address)
      if (answer?.stateless != null) stateless.push(answer)
      else if (answer !== null) formation.heard(address.nodeId, answer)
    })
    await Promise.race([Promise.all(round), peers.whenRefused, stopped])
    const mayFound = survey !== undefined && formation.outcome().do === 'found'
    const { nodes = [], doubt = null } = (mayFound && (await Promise.race([survey(), stopped]))) || {}
    if (isStopped()) break
    for (const node of nodes) {
      if (node.stateless != null) stateless.push(node)
      else if (node.clusterId !== null) formation.called(node.nodeId, node.clusterId)
    }
    const tookMs = clock.monotonicMs() - beganMs
    const outcome = besideStateless(formation.outcome(doubt), stateless)
    const isUnconfirmed: boolean = outcome.do === 'found' && tookMs > momentMsMax && !wereAllEmpty
    wereAllEmpty = outcome.do === 'found'
    if (isUnconfirmed) continue
    if (outcome.do === 'found' && beganMs < foundsFromMs) {
      await Promise.race([sleep(clock, foundsFromMs - beganMs), stopped])
      continue
    }
    if (outcome.do === 'join') peers.joins(outcome.clusterId)
    if (outcome.do !== 'wait') {
      peers.onAsked = null
      return outcome
    }
    if (outcome.until !== said) onWait(outcome.until)
    said = outcome.until
    const restMs = doubt === null ? Math.min(Math.max(tookMs, restMsMin), restMsMax) : restMsMax
    if (!isStopped()) await sleep(clock, restMs)
  }
  return null
}

/**
 * Adjusts the decision to create or join a cluster when some peers run with `--stateless` and this node does not. If an
 * ordinary cluster exists, those peers are misconfigured and are ignored. If no node has a cluster yet, either side may
 * be misconfigured, so this node waits.
 */
function besideStateless(outcome: FormationOutcome, stateless: readonly NodeFacts[]): FormationOutcome {
  const [first] = stateless.toSorted((a, b) => a.nodeId - b.nodeId)
  if (first === undefined || outcome.do === 'join') return outcome
  const member = stateless.find(({ clusterId }) => clusterId !== null)
  if (member !== undefined) {
    const sentence = `node ${member.nodeId} belongs to a stateless cluster; start this node with --stateless`
    throw new TidelogError('CONFIG', sentence)
  }
  return { do: 'wait', until: `node ${first.nodeId} runs with --stateless: start all nodes with that flag, or none` }
}
