/**
 * Starts a writer's rolls, and paces those of idle writers that have lost a replica. When a node stops, every partition
 * that it replicated needs a roll, and thousands of rolls at once would delay the few for which producers
 * wait.
 *
 * At most `idleRollsMax` such rolls run at a time, and the other writers wait in `Chain.waitingRolls`. A waiting writer
 * has fixed nothing and has no uncommitted batch, so its wait is like a placement that arrives late. It rolls at once
 * when a batch arrives, and not at all if its replica returns first.
 */
import type { NodeId } from '../base/ids.ts'
import type { SealReason } from './segment.ts'
import { type Chain, isDue, type StepContext, type Writer } from './state.ts'

/** Asks the driver for the next segment's writer and replicas. The roll begins when they arrive. */
export function requestPlacement(context: StepContext, writer: Writer, reason: SealReason): void {
  // The next segment avoids only the nodes of lost replicas. A node whose replica of this segment is dirty or corrupt
  // can still hold the next one.
  const avoid = writer.replicas.filter(({ state }) => state === 'lost').map(({ nodeId }) => nodeId)
  const { place } = writer
  if (place !== null && place.reason === reason && isEqual(place.avoid, avoid)) return
  writer.place = { reason, avoid, askedMs: context.chain.pacedMs }
  context.chain.watched.add(writer.segment)
  context.effects.push({ do: 'place', partition: writer.partition, reason, avoid })
}

const isEqual = (a: readonly NodeId[], b: readonly NodeId[]) =>
  a.length === b.length && a.every((value, i) => value === b[i])

const isIdle = ({ phase, commit, next, buffer }: Writer) =>
  phase === 'writing' && commit === next && buffer.length === 0

/** Starts the roll of a writer that has lost a replica, or lets it wait for its turn. */
export function rollWithoutLost(context: StepContext, writer: Writer): void {
  const { idleRolls, waitingRolls, settings, pacedMs } = context.chain
  if (isIdle(writer) && writer.place === null) {
    if (idleRolls.size >= settings.idleRollsMax) {
      waitingRolls.add(writer.segment)
      return
    }
    idleRolls.set(writer.segment, pacedMs)
  }
  requestPlacement(context, writer, 'replica lost')
}

/** Starts a waiting writer's roll, whatever the limit. Returns whether the writer had been waiting for one. */
export function startWaitingRoll(context: StepContext, writer: Writer): boolean {
  const isNeeded = context.chain.waitingRolls.delete(writer.segment) && needsRoll(writer)
  if (isNeeded) requestPlacement(context, writer, 'replica lost')
  return isNeeded
}

const needsRoll = ({ phase, replicas }: Writer) => phase === 'writing' && replicas.some(({ state }) => state !== 'live')

/** Starts the rolls of waiting writers as earlier rolls finish. Call it on every tick. */
export function paceIdleRolls(context: StepContext): void {
  const { chain } = context
  const { idleRolls, waitingRolls, writers, settings } = chain
  for (const [segment, startedMs] of idleRolls) {
    const writer = writers.get(segment)
    const isOver = writer === undefined || (writer.place === null && writer.roll === null)
    // A stuck roll continues but stops counting towards the limit, so that every partition gets a turn.
    if (isOver || isDue(chain, startedMs, settings.replicaTimeoutMs)) idleRolls.delete(segment)
    else if (waitingRolls.size > 0 && lacksNodes(chain, writer)) {
      idleRolls.delete(segment)
      writer.place = null
      waitingRolls.add(segment)
    }
  }
  for (const segment of waitingRolls) {
    if (idleRolls.size >= settings.idleRollsMax) return
    const writer = writers.get(segment)
    if (writer === undefined) waitingRolls.delete(segment)
    else if (startWaitingRoll(context, writer)) idleRolls.set(segment, chain.pacedMs)
  }
}

/** Whether the writer got no placement and is about to ask again. It then goes behind the writers that wait. */
function lacksNodes(chain: Chain, writer: Writer): boolean {
  const { place } = writer
  return isIdle(writer) && place?.reason === 'replica lost' && isDue(chain, place.askedMs, chain.settings.placeRetryMs)
}
