/**
 * Copies the offsets of groups, and the start offsets and configs of share groups. An offset is capped at the end of
 * the copy, or the group would skip the records that a promoted topic stores there.
 */
import { forEachConcurrently } from '../base/concurrently.ts'
import { resourceTypes } from '../broker/admin/config-resources.ts'
import { copyOffsetsApi } from '../services/links/messages.ts'
import { apis } from '../wire/api-keys.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import { type LinkedTopics, slices } from './linked-topics.ts'
import { errorText, LinkError, messageOf, type RemoteCluster } from './remote-cluster.ts'

export interface GroupCopierDeps {
  readonly source: RemoteCluster
  readonly target: RemoteCluster
  readonly topics: LinkedTopics
  hasGroup(id: string): boolean
  report(text: string): void
}

interface SourceOffset {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string
}

/** A group with offsets for the topics that are being copied. */
export interface SourceGroup {
  readonly groupId: string
  readonly isShare: boolean
  /** Whether it has members at the source. */
  readonly isActive: boolean
  readonly offsets: readonly SourceOffset[]
}

export interface GroupRound {
  readonly groups: readonly SourceGroup[]
  /** Why some offsets were not copied. */
  readonly problems: readonly string[]
  /** Groups that keep other offsets, because they have consumed the copy. */
  readonly remarks: readonly string[]
  /** False if offsets were left out because their partition is not known to agree with the source. */
  readonly isComplete: boolean
}

interface Round {
  readonly groups: SourceGroup[]
  readonly problems: string[]
  readonly remarks: string[]
  isComplete: boolean
}

type Listed = Omit<SourceGroup, 'offsets'>
/** A group's offsets, or why the source does not return them. */
type Found = readonly SourceOffset[] | string

const groupsAtOnce = 100
const groupConfigSource = 8
const withoutMembers: ReadonlySet<string> = new Set(['', 'Empty', 'Dead'])

export class GroupCopier {
  /** The groups that the latest round found. */
  groups: readonly SourceGroup[] = []
  readonly #deps: GroupCopierDeps
  /** The configs that the target has accepted, by share group. */
  #configs = new Map<string, string>()

  constructor(deps: GroupCopierDeps) {
    this.#deps = deps
  }

  async copy(): Promise<GroupRound> {
    const { source, topics } = this.#deps
    const round: Round = { groups: [], problems: [], remarks: [], isComplete: true }
    const note = (error: unknown) => void round.problems.push(messageOf(error))
    if (topics.copying.length === 0) return round
    // A broker lists the groups that it coordinates.
    await Promise.all(source.nodeIds.map(nodeId => this.#read(nodeId, round).catch(note)))
    round.groups.sort((a, b) => (a.groupId < b.groupId ? -1 : 1))
    await this.#copyConfigs(round.groups.filter(({ isShare }) => isShare)).catch(note)
    for (const some of slices(round.groups, groupsAtOnce)) await this.#write(some, round).catch(note)
    this.groups = round.groups
    return round
  }

  async #read(nodeId: number, { groups, problems }: Round): Promise<void> {
    const { source, topics, hasGroup } = this.#deps
    const response = await source.ask(nodeId, apis.listGroups, {})
    if (response.errorCode !== 0) throw new LinkError(`the source does not list its groups: ${errorText(response)}`)
    const listed = response.groups.flatMap(({ groupId, groupType, groupState }): Listed[] => {
      const isShare = groupType.toLowerCase() === 'share'
      return hasGroup(groupId) ? [{ groupId, isShare, isActive: !withoutMembers.has(groupState) }] : []
    })
    for (const [isShare, ofKind] of Map.groupBy(listed, one => one.isShare)) {
      for (const some of slices(ofKind, groupsAtOnce)) {
        const ids = some.map(({ groupId }) => groupId)
        const found = await (isShare ? this.#startOffsets(nodeId, ids) : this.#committedOffsets(nodeId, ids))
        for (const group of some) {
          const all = found.get(group.groupId) ?? 'it is missing in the response'
          if (typeof all === 'string')
            problems.push(`the source does not return the offsets of group ${group.groupId}: ${all}`)
          else {
            const offsets = all.filter(one => one.offset >= 0 && topics.byName.get(one.topic)?.state === 'copying')
            if (offsets.length > 0) groups.push({ ...group, offsets })
          }
        }
      }
    }
  }

  async #committedOffsets(nodeId: number, ids: readonly string[]): Promise<Map<string, Found>> {
    const found = new Map<string, Found>()
    const ask = async (groupId: string, all: readonly string[]) => {
      const groups = all.map(id => ({ groupId: id, topics: null }))
      // Before version 8, a request has one group.
      const request = (version: number) => (version >= 8 ? { groups } : { groupId, topics: null })
      const response = await this.#deps.source.ask(nodeId, apis.offsetFetch, request, 9)
      for (const group of response.groups.length > 0 ? response.groups : [{ ...response, groupId }]) {
        const parts = group.topics.flatMap(({ name: topic, partitions }) => partitions.map(one => ({ topic, ...one })))
        const offsets = parts.map(({ topic, partitionIndex: partition, committedOffset: offset, metadata }) => {
          return { topic, partition, offset, metadata: metadata ?? '' }
        })
        found.set(group.groupId, firstError([group, ...parts]) ?? offsets)
      }
    }
    await ask(ids[0] as string, ids)
    await forEachConcurrently(
      4,
      ids.filter(id => !found.has(id)),
      id => ask(id, [id]),
    )
    return found
  }

  async #startOffsets(nodeId: number, ids: readonly string[]): Promise<Map<string, Found>> {
    const groups = ids.map(groupId => ({ groupId, topics: null }))
    const response = await this.#deps.source.ask(nodeId, apis.describeShareGroupOffsets, { groups }, 0)
    return new Map(
      response.groups.map(group => {
        const parts = group.topics.flatMap(({ topicName: topic, partitions }) =>
          partitions.map(one => ({ topic, ...one })),
        )
        const offsets = parts.map(({ topic, partitionIndex: partition, startOffset: offset }) => {
          return { topic, partition, offset, metadata: '' }
        })
        return [group.groupId, firstError([group, ...parts]) ?? offsets]
      }),
    )
  }

  async #write(groups: readonly SourceGroup[], round: Round): Promise<void> {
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
        return [{ topicId: copy.topic.targetId, partition, offset: Math.min(offset, copy.end), metadata }]
      }),
    }))
    const response = await target.ask(null, copyOffsetsApi, { groups: asked })
    for (const [i, result] of response.groups.entries()) {
      const name = `group ${asked[i]?.groupId}`
      if (result.errorCode === kafkaErrors.NON_EMPTY_GROUP)
        round.remarks.push(
          `${name} has members in this cluster, and keeps its offsets although they are behind the source's`,
        )
      else if (result.errorCode !== 0)
        round.problems.push(`the target refuses the offsets of ${name}: ${errorText(result)}`)
      else if (result.isAhead)
        round.remarks.push(`${name} keeps its offsets in this cluster, which are ahead of the source's`)
    }
  }

  async #copyConfigs(groups: readonly SourceGroup[]): Promise<void> {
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

function firstError(parts: readonly { readonly errorCode: number; readonly errorMessage?: string | null }[]) {
  const failed = parts.find(({ errorCode }) => errorCode !== 0)
  return failed === undefined ? null : errorText(failed)
}
