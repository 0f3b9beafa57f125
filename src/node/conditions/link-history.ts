/**
 * The controller's memory of the last minute's bad links. The links of a node that loses packets are bad in turns, and
 * one bad link alone does not say which end is sick.
 */
import { badLinks, type Symptom, sickNodes } from '../../cluster/control/sickness.ts'
import { memoryMs } from './recent-delays.ts'

export class LinkHistory {
  readonly #seen = new Map<string, { readonly symptom: Symptom; readonly atMs: number }>()

  /** Adds the earlier bad links of a node that has one now, if they show that it is sick. */
  complete(symptoms: readonly Symptom[], nodeCount: number, nowMs: number): readonly Symptom[] {
    const links = badLinks(symptoms)
    if (links.size === 0) return symptoms
    for (const [key, { atMs }] of this.#seen) if (nowMs - atMs >= memoryMs) this.#seen.delete(key)
    for (const symptom of symptoms) {
      const { nodeId, peerId } = symptom
      if (links.get(nodeId)?.has(peerId)) this.#seen.set(`${nodeId} ${peerId}`, { symptom, atMs: nowMs })
    }
    if (sickNodes(symptoms, nodeCount)?.size !== 0) return symptoms
    const earlier = [...this.#seen.values()].filter(({ atMs }) => atMs !== nowMs).map(({ symptom }) => symptom)
    const sick = sickNodes([...symptoms, ...earlier], nodeCount)
    const ofSick = earlier.filter(({ nodeId, peerId }) => [nodeId, peerId].some(id => sick?.has(id) && links.has(id)))
    return [...symptoms, ...ofSick]
  }
}
