/**
 * The controller's memory of the last minute's bad paths. The paths of a node that loses packets are bad in turns, and
 * one bad path alone does not say which end is sick.
 */
import type { NodeId } from '../../base/ids.ts'
import { badPaths, cutPaths, type Symptom, slowNodes } from '../../cluster/control/sickness.ts'
import { memoryMs } from './recent-delays.ts'

export class PathHistory {
  readonly #seen = new Map<string, { readonly symptom: Symptom; readonly atMs: number }>()

  /** Adds the earlier bad paths of a node that has one now, if they show that it is sick. */
  complete(symptoms: readonly Symptom[], nodeCount: number, nowMs: number): readonly Symptom[] {
    const paths = badPaths(symptoms)
    if (paths.size === 0) return symptoms
    for (const [key, { atMs }] of this.#seen) if (nowMs - atMs >= memoryMs) this.#seen.delete(key)
    for (const symptom of symptoms) {
      const { kind, nodeId, peerId } = symptom
      if (kind !== 'cut' && kind !== 'crashes' && paths.get(nodeId)?.has(peerId))
        this.#seen.set(`${nodeId} ${peerId}`, { symptom, atMs: nowMs })
    }
    if (slowNodes(symptoms, nodeCount)?.size !== 0 || cutPaths(symptoms).size > 0) return symptoms
    const earlier = [...this.#seen.values()].filter(({ atMs }) => atMs !== nowMs).map(({ symptom }) => symptom)
    const sick = slowNodes([...symptoms, ...earlier], nodeCount)
    const ofSick = earlier.filter(({ nodeId, peerId }) => [nodeId, peerId].some(id => sick?.has(id) && paths.has(id)))
    return [...symptoms, ...ofSick]
  }

  /** Forgets the bad paths of a node, because something else has explained them. */
  forget(nodeId: NodeId): void {
    for (const [key, { symptom }] of this.#seen)
      if (symptom.nodeId === nodeId || symptom.peerId === nodeId) this.#seen.delete(key)
  }
}
