/**
 * Failure detection by leases between each node (the holder) and the Raft leader (the grantor). Both sides are pure and
 * are given monotonic times as input. Only a lease's expiry is written to Raft.
 *
 *     holder   sends a renewal every `renewMs`; a granted one is valid for `sessionMs` from when it was SENT
 *     grantor  counts from when it was RECEIVED, and waits longer by the most that two clocks within the drift bound can differ
 *
 * So a holder knows that its lease has expired before the grantor acts on the expiry. Safety mostly does not rest on
 * this: fencing keeps a replaced writer out. Only writes that a single node acknowledges without other replicas depend
 * on the lease.
 *
 * A lease also assures its holder that it still leads the partitions that its metadata shows. So a grant carries the
 * Raft leader's position in the metadata log, and takes effect only once the holder has applied that far. Otherwise a
 * node that was unreachable, and whose partitions have failed over meanwhile, would serve them again as soon as it
 * reconnects.
 *
 * A new Raft leader first grants every node a full session. A deposed leader may still be granting leases, so every
 * grant is shortened by the time since a majority last confirmed the leader that grants it. A leader that stalled does
 * not count the time in which it could not have received a renewal.
 *
 * In a slow cluster the grantor waits longer still, and may grant longer leases (`cluster/node-changes.ts`).
 */
import type { NodeId } from '../../base/ids.ts'

export interface LivenessSettings {
  readonly renewMs: number
  /** How long a node's lease is valid after the node has sent a renewal that is granted. */
  readonly sessionMs: number
  /** The fraction by which a clock may run fast or slow: 0.05 is 5 %. */
  readonly driftMax: number
  /**
   * A longer gap between two lease checks means that the Raft leader itself has stalled. The gap does not count against
   * the nodes' leases.
   */
  readonly stallMs: number
}

export const defaultLivenessSettings: LivenessSettings = {
  renewMs: 100,
  sessionMs: 1500,
  driftMax: 0.05,
  stallMs: 250,
}

// ── the holder

export interface Holder {
  readonly settings: LivenessSettings
  /** When the last renewal was sent. Null before the first. */
  sentMs: number | null
  /** The time from which the current lease counts. */
  sinceMs: number | null
  untilMs: number
  /** The last index of the metadata log that this node has applied. */
  applied: number
  /** Granted lease renewals that take effect only once this node has applied more of the metadata log, oldest first. */
  waiting: readonly Grant[]
  /**
   * Since when this node has lagged too far behind the metadata log for its lease renewals to take effect: the send
   * time of the first such renewal. Null once a renewal takes effect.
   */
  behindSinceMs: number | null
}

interface Grant {
  readonly sentAtMs: number
  /** The last entry of the metadata log that may have been committed when the leader granted the renewal. */
  readonly knownThrough: number
  /** The length of the lease; 0 or absent for `sessionMs`. */
  readonly leaseMs?: number
}

/**
 * The limit on granted renewals that wait for the node to catch up with the metadata log. It covers about one session,
 * and older ones would have expired anyway.
 */
const waitingGrantsMax = 16
/**
 * A node that cannot keep up with the metadata log has no lease and serves nothing. After this many session timeouts it
 * stops sending renewals, so that the controller moves its partitions. It resumes once it has caught up far enough for
 * an earlier grant to take effect.
 */
const behindSessionsMax = 3

export type HolderEvent =
  /** `renewMs`, if given, overrides the value in the settings. `slowdown` multiplies the time to catch up. */
  | { readonly type: 'tick'; readonly nowMs: number; readonly renewMs?: number; readonly slowdown?: number }
  /** The leader granted the renewal that was sent at `sentAtMs`. */
  | ({ readonly type: 'granted' } & Grant)
  /** This node has applied the metadata log up to `index`, and has acted on it. */
  | { readonly type: 'applied'; readonly index: number }

export type HolderEffect =
  | { readonly do: 'renew'; readonly sentAtMs: number }
  | { readonly do: 'lease'; readonly untilMs: number }

export function createHolder(settings: LivenessSettings): Holder {
  return {
    settings,
    sentMs: null,
    sinceMs: null,
    untilMs: Number.NEGATIVE_INFINITY,
    applied: 0,
    waiting: [],
    behindSinceMs: null,
  }
}

export function holderStep(holder: Holder, event: HolderEvent): HolderEffect[] {
  switch (event.type) {
    case 'tick':
      return renew(holder, event.nowMs, event.renewMs ?? holder.settings.renewMs, event.slowdown)
    case 'granted':
      return granted(holder, event)
    case 'applied':
      return applied(holder, event.index)
  }
}

function renew(holder: Holder, nowMs: number, renewMs: number, slowdown = 1): HolderEffect[] {
  const { sentMs } = holder
  const hasJumpedBack = sentMs !== null && nowMs < sentMs
  if (nowMs - (holder.behindSinceMs ?? nowMs) > slowdown * behindSessionsMax * holder.settings.sessionMs) return []
  if (sentMs !== null && !hasJumpedBack && nowMs - sentMs < renewMs) return []
  holder.sentMs = nowMs
  if (!hasJumpedBack) return [{ do: 'renew', sentAtMs: nowMs }]
  // The clock jumped back, which would make the lease longer than was granted. End it now.
  holder.untilMs = Math.min(holder.untilMs, nowMs)
  return [
    { do: 'lease', untilMs: holder.untilMs },
    { do: 'renew', sentAtMs: nowMs },
  ]
}

function granted(holder: Holder, { sentAtMs, knownThrough, leaseMs = 0 }: Grant): HolderEffect[] {
  if (holder.sentMs === null || sentAtMs > holder.sentMs) return []
  if (knownThrough > holder.applied) {
    holder.waiting = [...holder.waiting, { sentAtMs, knownThrough, leaseMs }].slice(-waitingGrantsMax)
    holder.behindSinceMs ??= sentAtMs
    return []
  }
  holder.behindSinceMs = null
  holder.sinceMs = Math.max(holder.sinceMs ?? sentAtMs, sentAtMs)
  const untilMs = sentAtMs + (leaseMs || holder.settings.sessionMs)
  if (untilMs <= holder.untilMs) return []
  holder.untilMs = untilMs
  return [{ do: 'lease', untilMs }]
}

function applied(holder: Holder, index: number): HolderEffect[] {
  holder.applied = index
  if (holder.waiting.length === 0) return []
  const ready = holder.waiting.filter(grant => grant.knownThrough <= index)
  holder.waiting = holder.waiting.filter(grant => grant.knownThrough > index)
  return ready.flatMap(grant => granted(holder, grant))
}

// ── the grantor

interface Granted {
  /**
   * The incarnation of the node that last renewed its lease with this Raft leader. Null if none has yet; a lease from
   * the previous leader may then still be valid.
   */
  incarnation: number | null
  /**
   * The node's newest registered incarnation that this Raft leader knows of. When the node registers a newer one, it
   * gets a fresh lease.
   */
  registered: number
  untilMs: number
  /** The node's connection broke, and it has not renewed since. */
  isSuspect: boolean
  isExpired: boolean
}

export interface Grantor {
  readonly settings: LivenessSettings
  isLeading: boolean
  tickMs: number
  readonly nodes: Map<NodeId, Granted>
}

export type GrantorEvent =
  /** This node has become the Raft leader. `nodes` lists all nodes of the cluster. */
  | { readonly type: 'lead'; readonly nowMs: number; readonly nodes: readonly NodeId[] }
  | { readonly type: 'retire' }
  | { readonly type: 'renewal'; readonly nodeId: NodeId; readonly incarnation: number; readonly nowMs: number }
  /** `extraMs` is how long to wait for a node beyond a default lease. */
  | { readonly type: 'tick'; readonly nowMs: number; readonly extraMs?: (nodeId: NodeId) => number }
  | { readonly type: 'peerDown'; readonly nodeId: NodeId; readonly nowMs: number }

/** A change of liveness that the driver proposes through Raft, so that all nodes learn of it. */
export interface GrantorEffect {
  readonly do: 'expired' | 'returned'
  readonly nodeId: NodeId
  readonly incarnation: number
}

export function createGrantor(settings: LivenessSettings): Grantor {
  return { settings, isLeading: false, tickMs: 0, nodes: new Map() }
}

export function grantorStep(grantor: Grantor, event: GrantorEvent): GrantorEffect[] {
  if (event.type === 'lead') return lead(grantor, event.nowMs, event.nodes)
  if (!grantor.isLeading) return []
  switch (event.type) {
    case 'retire':
      grantor.isLeading = false
      grantor.nodes.clear()
      return []
    case 'renewal':
      return renewal(grantor, event)
    case 'peerDown':
      return suspect(grantor, event.nodeId)
    case 'tick':
      return expire(grantor, event.nowMs, event.extraMs)
  }
}

/** Whether the node may be given work: its lease has not expired, and its connection has not broken. */
export function isLive(grantor: Grantor, nodeId: NodeId): boolean {
  const node = grantor.nodes.get(nodeId)
  return node !== undefined && !node.isSuspect && !node.isExpired
}

/**
 * Treats a node's registration like a lease renewal: an incarnation that the Raft leader has not seen before gets a
 * full lease.
 */
export function watch(grantor: Grantor, nodeId: NodeId, incarnation: number, nowMs: number): void {
  if (!grantor.isLeading) return
  const known = grantor.nodes.get(nodeId)
  if (known !== undefined && (known.registered === 0 || known.registered >= incarnation)) {
    // On the first call after an election, a registered node keeps the initial session that all nodes were granted.
    known.registered = Math.max(known.registered, incarnation)
    return
  }
  const untilMs = nowMs + grantedMs(grantor.settings)
  grantor.nodes.set(nodeId, { incarnation, registered: incarnation, untilMs, isSuspect: false, isExpired: false })
}

/**
 * How long after a renewal the Raft leader declares the lease expired. Long enough that the node has already seen its
 * lease end, even if the node's clock is slow and the leader's is fast.
 */
export function grantedMs({ sessionMs: defaultMs, driftMax }: LivenessSettings, leaseMs = 0): number {
  const sessionMs = Math.max(defaultMs, leaseMs)
  return (sessionMs * (1 + driftMax)) / (1 - driftMax)
}

function lead(grantor: Grantor, nowMs: number, nodes: readonly NodeId[]): GrantorEffect[] {
  grantor.isLeading = true
  grantor.tickMs = nowMs
  grantor.nodes.clear()
  const untilMs = nowMs + grantedMs(grantor.settings)
  for (const nodeId of nodes) {
    grantor.nodes.set(nodeId, { incarnation: null, registered: 0, untilMs, isSuspect: false, isExpired: false })
  }
  return []
}

function renewal(grantor: Grantor, event: Extract<GrantorEvent, { readonly type: 'renewal' }>): GrantorEffect[] {
  const { nodeId, incarnation, nowMs } = event
  const known = grantor.nodes.get(nodeId)
  if (known !== undefined && known.incarnation !== null && incarnation < known.incarnation) return []
  const untilMs = nowMs + grantedMs(grantor.settings)
  const registered = Math.max(incarnation, known?.registered ?? 0)
  grantor.nodes.set(nodeId, { incarnation, registered, untilMs, isSuspect: false, isExpired: false })
  return known?.isExpired === true ? [{ do: 'returned', nodeId, incarnation }] : []
}

/**
 * Marks a node as suspect because its connection broke. The node gets no new work and its segments are recovered. Its
 * lease keeps running, because it may have lost only this connection.
 */
function suspect(grantor: Grantor, nodeId: NodeId): GrantorEffect[] {
  const node = grantor.nodes.get(nodeId)
  if (node !== undefined) node.isSuspect = true
  return []
}

function expire(grantor: Grantor, nowMs: number, extraMs?: (nodeId: NodeId) => number): GrantorEffect[] {
  const gapMs = nowMs - grantor.tickMs
  grantor.tickMs = nowMs
  // If this Raft leader has stalled, renewals that arrived meanwhile are still unread, so all leases are extended by
  // the stall's length.
  const isStall = gapMs > grantor.settings.stallMs
  const effects: GrantorEffect[] = []
  for (const [nodeId, node] of grantor.nodes) {
    if (isStall) node.untilMs += gapMs
    if (gapMs < 0) node.untilMs = Math.min(node.untilMs, nowMs + grantedMs(grantor.settings))
    if (node.isExpired || node.untilMs > nowMs) continue
    if (node.untilMs + (extraMs?.(nodeId) ?? 0) > nowMs) continue
    node.isExpired = true
    if (node.incarnation !== null) effects.push({ do: 'expired', nodeId, incarnation: node.incarnation })
  }
  return effects
}
