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

/**
 * The pause between two polling rounds. After a slow round it is as long as that round, because the machine may be
 * short of CPU.
 */
const restMsMin = 50
const restMsMax = 1_000
/**
 * The responses of a longer round may never have been true at the same time. A founder then polls all nodes a second
 * time.
 */
const momentMsMax = 300

export interface FoundingOptions {
  readonly clock: Clock
  /** No cluster is founded before this time has passed, so that an existing cluster can connect first. */
  readonly listenMs?: number
  /** Called whenever the reason for waiting changes, with a description for the operator. */
  readonly onWait: (until: string) => void
  readonly signal?: AbortSignal
}

/**
 * Resolves to a decision: found a cluster, with an id that the caller generates, or join an existing one. In either
 * case the caller stores the id and then announces it (`PeerNetwork.introduce`). Resolves to null if `signal` aborts first.
 *
 * Rejects if all other nodes refuse this one, or if their cluster is stateless. Writing an identity then would make the
 * directory unusable for the corrected command.
 */
export async function findCluster(
  peers: PeerNetwork,
  { clock, listenMs = 0, onWait, signal }: FoundingOptions,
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
    if (isStopped()) break
    const tookMs = clock.monotonicMs() - beganMs
    const outcome = besideStateless(formation.outcome(), stateless)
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
    await sleep(clock, Math.min(Math.max(tookMs, restMsMin), restMsMax))
  }
  return null
}

/**
 * Handles peers that run with `--stateless`. If an ordinary cluster exists, the stateless peer is the misconfigured
 * one. If all nodes are empty, it is unknown which is wrong, so this node waits.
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
