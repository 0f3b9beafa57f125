/**
 * Compares the offsets of groups. The copy of a group that still commits is always some seconds old, so it agrees once it
 * is among the offsets that the source has had since the verification began.
 */
import { readGroups } from '../cluster-groups.ts'
import { nameOf } from '../partition-offsets.ts'
import { type Clusters, compareConfigs } from './configs.ts'
import type { Finding } from './side.ts'

export class GroupComparison {
  /** The groups of the source in the latest round. */
  count = 0
  readonly #options: Clusters & { hasGroup(id: string): boolean }
  /** Whether each topic is promoted. */
  readonly #topics: ReadonlyMap<string, boolean>
  readonly #seen = new Map<string, { min: number; max: number; agrees: boolean }>()
  #hasAll = false

  constructor(options: Clusters & { hasGroup(id: string): boolean }, topics: ReadonlyMap<string, boolean>) {
    this.#options = options
    this.#topics = topics
  }

  async round(): Promise<Finding[]> {
    const { source, target, hasGroup } = this.#options
    // The copy first, so that it cannot be newer than what the source returns.
    const here = await readGroups(target, hasGroup, name => this.#topics.has(name))
    const there = await readGroups(source, hasGroup, name => this.#topics.has(name))
    const problems = [...here.problems, ...there.problems]
    const findings = problems.map((text): Finding => ({ kind: 'unknown', text }))
    if (here.problems.length > 0) return findings
    const copies = new Map(here.groups.map(group => [group.groupId, group]))
    for (const { groupId, isShare, offsets } of there.groups) {
      const copy = copies.get(groupId)
      const copied = new Map(copy?.isShare === isShare ? copy.offsets.map(one => [nameOf(one), one]) : [])
      copies.delete(groupId)
      const differences = offsets.flatMap(one => {
        const { offset = -1, metadata } = copied.get(nameOf(one)) ?? {}
        copied.delete(nameOf(one))
        const key = `${nameOf(one)} ${groupId}`
        // An offset that first appears in a later round is newer than the verification.
        const seen = this.#seen.get(key) ?? { min: one.offset, max: one.offset, agrees: this.#hasAll }
        this.#seen.set(
          key,
          Object.assign(seen, { min: Math.min(seen.min, one.offset), max: Math.max(seen.max, one.offset) }),
        )
        // After a promotion, the group goes on here.
        if (this.#topics.get(one.topic)) seen.agrees = offset >= one.offset
        else
          seen.agrees ||= offset === one.offset ? metadata === one.metadata : offset >= seen.min && offset <= seen.max
        const ofCopy = offset === one.offset ? 'has other metadata' : offset < 0 ? 'has no offset' : `at ${offset}`
        return seen.agrees ? [] : `${nameOf(one)} is at ${one.offset} in the source, and ${ofCopy} here`
      })
      for (const [name, { topic, offset }] of copied)
        if (!this.#topics.get(topic)) differences.push(`${name} has no offset in the source, and is at ${offset} here`)
      const finished = offsets.reduce((sum, one) => sum + (this.#topics.get(one.topic) ? 0 : (one.finished ?? 0)), 0)
      if (finished > 0) {
        const text = `group ${groupId}: about ${finished} finished jobs may run again here, unless its lag at the source falls to 0`
        findings.push({ kind: 'note', text })
      }
      const more = differences.length > 1 ? `; ${differences.length} partitions differ` : ''
      if (differences.length > 0)
        findings.push({ kind: 'different', text: `group ${groupId}: ${differences[0]}${more}` })
    }
    for (const groupId of problems.length === 0 ? copies.keys() : [])
      findings.push({
        kind: 'note',
        text: `group ${groupId} has offsets only here, or the source hides it from this user`,
      })
    this.count = there.groups.length
    this.#hasAll ||= problems.length === 0
    const shared = there.groups.flatMap(({ groupId, isShare }) => (isShare ? groupId : []))
    return [...findings, ...(await compareConfigs(this.#options, 'group', shared)).findings]
  }
}
