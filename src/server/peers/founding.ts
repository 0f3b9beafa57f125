/** Asks the other nodes until a node with an empty data directory knows which cluster is its own (`node/formation.ts`). */
import { TidelogError } from '../../base/errors.ts'
import type { TopicId } from '../../base/ids.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { Formation, type FormationOutcome } from '../../node/formation.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import type { Peers } from './network.ts'

/** Between two rounds of questions. After a slow round the rest is as long as the round: the machine may be short of CPU. */
const restMsMin = 50
const restMsMax = 1_000
/** The answers of a longer round may have been true at different times only. A founder then asks all nodes a second time. */
const momentMsMax = 300

export interface FoundingOptions {
  readonly clock: Clock
  /** No cluster is founded sooner: one that exists may call. */
  readonly listenMs?: number
  /** For people, at each change: what has to happen before the node can start. */
  readonly onWait: (until: string) => void
  readonly signal?: AbortSignal
}

/**
 * Resolves with what to do: found a cluster, under an id that the caller draws, or join one. In either case the caller stores the
 * id, and then tells it (`Peers.introduce`). Null when `signal` came first. Rejects when all others refuse this node,
 * or their cluster is stateless: an identity would make this directory useless for the corrected command.
 */
export async function findCluster(
  peers: Peers,
  { clock, listenMs = 0, onWait, signal }: FoundingOptions,
): Promise<{ readonly do: 'found' } | { readonly do: 'join'; readonly clusterId: TopicId } | null> {
  const { nodeId, members } = peers.facts
  const formation = new Formation(nodeId, members)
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

/** Beside an ordinary cluster it is the stateless node that is wrong. Among empty nodes, nobody knows which one is. */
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
