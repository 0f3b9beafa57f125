/**
 * Copies the offsets of groups, and the start offsets and configs of share groups. An offset is capped at the end of
 * the copy, or the group would skip the records that a promoted topic stores there.
 *
 * A lower offset may be a rewind, or only older than another copier's. It is a rewind if the source returns it after the
 * target has named the higher one, so a rewind takes two rounds.
 */

import { resourceTypes } from '../broker/admin/config-resources.ts'
import { copyOffsetsApi } from '../services/links/messages.ts'
import { apis } from '../wire/api-keys.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import { type ClusterGroup, firstError, groupsAtOnce, readGroups } from './cluster-groups.ts'
import { type LinkedTopics, slices } from './linked-topics.ts'
import { errorText, messageOf, type RemoteCluster } from './remote-cluster.ts'

export interface GroupCopierDeps {
  readonly source: RemoteCluster
  readonly target: RemoteCluster
  readonly topics: LinkedTopics
  hasGroup(id: string): boolean
  report(text: string): void
}

export interface GroupRound {
  readonly groups: readonly ClusterGroup[]
  /** Why some offsets were not copied. */
  readonly problems: readonly string[]
  /** Groups that keep other offsets than the source has. */
  readonly remarks: readonly string[]
  /** False if a partition is not known to agree with the source, or if a rewind needs another round. */
  readonly isComplete: boolean
}

interface Round {
  readonly groups: ClusterGroup[]
  readonly problems: string[]
  readonly remarks: string[]
  isComplete: boolean
}

const seekAdvice = "'tidelog group seek' can move the group"
const groupConfigSource = 8
/** The target's groups are read in every such round, and when the source has lost offsets. */
const roundsPerComparison = 12

export class GroupCopier {
  /** The groups that the latest round found. */
  groups: readonly ClusterGroup[] = []
  readonly #deps: GroupCopierDeps
  /** The configs that the target has accepted, by share group. */
  #configs = new Map<string, string>()
  /** The copied offsets that were higher than those of the last round, by group, topic id and partition. */
  #higher = new Map<string, number>()
  /** The remarks about offsets that only the target had at the last comparison. */
  #missing: readonly string[] = []
  #roundsToComparison = 0

  constructor(deps: GroupCopierDeps) {
    this.#deps = deps
  }

  async copy(compares = this.#roundsToComparison-- <= 0): Promise<GroupRound> {
    const { source, target, topics, hasGroup } = this.#deps
    const names = new Set(topics.copying.map(({ name }) => name))
    if (names.size === 0) return { groups: [], problems: [], remarks: [], isComplete: true }
    const read = (cluster: RemoteCluster) => readGroups(cluster, hasGroup, name => names.has(name))
    // The target comes first, because another copier may bring it a new group at any time.
    const here = compares ? await read(target) : null
    const round: Round = { ...(await read(source)), remarks: [], isComplete: true }
    round.problems.push(...(here?.problems ?? []))
    if (here !== null) {
      const isKnown = round.problems.length === 0
      if (isKnown) this.#missing = missingIn(round.groups, here.groups)
      this.#roundsToComparison = isKnown ? roundsPerComparison : 0
    } else if (missingIn(round.groups, this.groups).length > 0) this.#roundsToComparison = 0
    const note = (error: unknown) => void round.problems.push(messageOf(error))
    await this.#copyConfigs(round.groups.filter(({ isShare }) => isShare)).catch(note)
    const higher = this.#higher
    this.#higher = new Map()
    for (const some of slices(round.groups, groupsAtOnce)) await this.#write(some, higher, round).catch(note)
    this.groups = round.groups
    return { ...round, remarks: [...round.remarks, ...this.#missing] }
  }

  /** One remark for each group that reads a linked topic, and is not among those to copy. */
  async leftOut(): Promise<string[]> {
    const { source, topics, hasGroup } = this.#deps
    const isLinked = (name: string) => topics.byName.get(name)?.state === 'copying'
    const { groups, problems } = await readGroups(source, id => !hasGroup(id), isLinked)
    const known = groups.map(
      one => `group ${one.groupId} reads ${one.offsets[0]?.topic} at the source, but --groups leaves it out`,
    )
    return [...known, ...problems.map(why => `--groups may leave out a group that reads these topics: ${why}`)]
  }

  /** One remark for each group that has read more of a promoted topic at the source than here. */
  async behind(): Promise<string[]> {
    const { source, target, topics, hasGroup } = this.#deps
    const isPromoted = (name: string) => topics.byName.get(name)?.state === 'promoted'
    if (!topics.byName.keys().some(isPromoted)) return []
    const there = await readGroups(source, hasGroup, isPromoted)
    const here = await readGroups(target, hasGroup, isPromoted)
    const [problem] = [...there.problems, ...here.problems]
    if (problem !== undefined) return [`the groups of promoted topics are not compared: ${problem}`]
    const own = new Map(here.groups.map(({ groupId, offsets }) => [groupId, offsets]))
    return there.groups.flatMap(({ groupId, offsets }) => {
      const at = new Map(own.get(groupId)?.map(one => [`${one.topic}-${one.partition}`, one.offset]))
      for (const { topic, partition, offset } of offsets) {
        const name = `${topic}-${partition}`
        if (offset > (at.get(name) ?? -1))
          return `group ${groupId} is at offset ${offset} of ${name} at the source, and at ${at.get(name) ?? 'none'} here, where the topic is already promoted; if the copy is not stale, ${seekAdvice}`
      }
      return []
    })
  }

  async #write(groups: readonly ClusterGroup[], higher: ReadonlyMap<string, number>, round: Round): Promise<void> {
    const { target, topics } = this.#deps
    const asked = groups.map(({ groupId, isShare, offsets }) => ({
      groupId,
      isShare,
      offsets: offsets.flatMap(({ topic, partition, offset, metadata }) => {
        const copy = topics.byName.get(topic)?.partitions[partition]
        // The offsets of a source that has diverged mean other records.
        if (copy?.isConfirmed !== true) {
          round.isComplete = false
          return []
        }
        const place = { topicId: copy.topic.targetId, partition, metadata }
        const replaces = higher.get(`${groupId} ${place.topicId} ${partition}`) ?? -1
        return [offset < replaces ? { ...place, offset, replaces } : { ...place, offset: Math.min(offset, copy.end) }]
      }),
    }))
    const response = await target.ask(null, copyOffsetsApi, { groups: asked })
    for (const [i, result] of response.groups.entries()) {
      const name = `group ${asked[i]?.groupId}`
      for (const { topicId, partition, offset } of result.higher) {
        this.#higher.set(`${asked[i]?.groupId} ${topicId} ${partition}`, offset)
        if (result.errorCode === 0) round.isComplete = false
      }
      if (result.errorCode === kafkaErrors.NON_EMPTY_GROUP)
        round.remarks.push(
          `${name} has members in this cluster, and keeps its offsets although they differ from the source's`,
        )
      else if (result.errorCode !== 0)
        round.problems.push(`the target refuses the offsets of ${name}: ${errorText(result)}`)
      else if (result.isAhead && result.higher.length === 0)
        round.remarks.push(`${name} keeps its offsets in this cluster, which are ahead of the source's; ${seekAdvice}`)
    }
  }

  async #copyConfigs(groups: readonly ClusterGroup[]): Promise<void> {
    const { source, target, report } = this.#deps
    const accepted = new Map<string, string>()
    for (const some of slices(groups, groupsAtOnce)) {
      const named = some.map(({ groupId }) => ({ resourceType: resourceTypes.group, resourceName: groupId }))
      const resources = named.map(one => ({ ...one, configurationKeys: null }))
      for (const result of (await source.ask(null, apis.describeConfigs, { resources })).results) {
        const { resourceType, resourceName: id } = result
        const own = result.configs.filter(({ configSource }) => configSource === groupConfigSource)
        const configs = own.map(({ name, value }) => ({ name, value, configOperation: 0 }))
        const text = JSON.stringify(configs)
        const request = { resources: [{ resourceType, resourceName: id, configs }], validateOnly: false }
        const isNew = configs.length > 0 && this.#configs.get(id) !== text
        const outcomes = isNew ? (await target.ask(null, apis.incrementalAlterConfigs, request)).responses : []
        const error = firstError([result, ...outcomes])
        if (error === null) accepted.set(id, text)
        else report(`the configs of share group ${id} are not copied: ${error}`)
      }
    }
    this.#configs = accepted
  }
}

/** One sentence for each of the groups `others` that has an offset which the source lacks. */
function missingIn(ofSource: readonly ClusterGroup[], others: readonly ClusterGroup[]): string[] {
  const namesOf = (group?: ClusterGroup) => group?.offsets.map(one => `${one.topic}-${one.partition}`) ?? []
  const byId = new Map(ofSource.map(group => [group.groupId, group]))
  return others.flatMap(group => {
    const known = new Set(namesOf(byId.get(group.groupId)))
    const [first, ...more] = namesOf(group).filter(name => !known.has(name))
    if (first === undefined) return []
    const partitions = more.length === 0 ? first : `${first} and ${more.length} more`
    return `group ${group.groupId} has no offset for ${partitions} at the source, and keeps its offsets in this cluster`
  })
}
