/** Answers and records in words, short enough for a line. What is as usual is left out. */

import type { GroupNews } from '../../../../engine/api/events.ts'
import type { GroupRecord, StoredGroup } from '../../model/group-record.ts'
import type { JoinResult, LeaveResult, SyncResult } from '../../model/requests.ts'
import type { GroupEffect, GroupResponse } from '../events.ts'

/** News are told to nobody who waits; they have a test of their own. */
export function effectText(effect: GroupEffect): string[] {
  if (effect.do === 'tell') return []
  return [effect.do === 'answer' ? answerText(effect.answer) : writeText(effect)]
}

export function writeText({ records, producer }: Extract<GroupEffect, { do: 'write' }>): string {
  const staged = producer === null ? '' : `in the transaction of ${producer.producerId}/${producer.producerEpoch}: `
  return staged + records.map(recordText).join('; ')
}

export function newsText(news: GroupNews): string {
  switch (news.of) {
    case 'joined':
      return `${identityText(news.member.memberId, news.member.instanceId)} joined`
    case 'gone': {
      const reason = news.reason === null ? '' : ` (${news.reason})`
      return `${identityText(news.member.memberId, news.member.instanceId)} is gone: ${news.why}${reason}`
    }
    case 'rebalanced':
      return `generation ${news.generation}: ${news.members} by ${news.protocol ?? '-'}`
    case 'refused':
      return `${news.what} refused: ${news.why}`
    case 'fell back':
      return `${news.offsets.length} offsets fell back`
    case 'expired':
      return `${news.offsets} offsets expired${news.isEnd ? ' with the group' : ''}`
  }
}

export function answerText(answer: GroupResponse): string {
  if ('generation' in answer) return joinText(answer)
  if ('assignment' in answer) return syncText(answer)
  if ('errors' in answer) return answer.errors.join(' ')
  if ('partitions' in answer) return [answer.error, ...answer.partitions].join(' ')
  if ('members' in answer) return leaveText(answer)
  if ('response' in answer) return JSON.stringify(answer.response)
  return answer.error
}

function joinText(answer: JoinResult): string {
  const words: string[] = [answer.error]
  words.push(answer.memberId === '' ? 'no id' : answer.memberId)
  if (answer.generation >= 0) words.push(`gen=${answer.generation}`)
  if (answer.protocol !== null) words.push(`${answer.protocolType}/${answer.protocol}`)
  if (answer.leader !== '') words.push(`leader=${answer.leader}`)
  if (answer.skipAssignment) words.push('skip-assignment')
  if (answer.members.length > 0) words.push(`members=${answer.members.map(memberText).join(',')}`)
  return words.join(' ')
}

function memberText({ memberId, instanceId, metadata }: JoinResult['members'][number]): string {
  const name = instanceId === null ? memberId : `${memberId}/${instanceId}`
  return `${name}(${metadataText(metadata)})`
}

function syncText(answer: SyncResult): string {
  if (answer.error !== 'NONE') return answer.error
  return `NONE ${answer.protocolType}/${answer.protocol} [${textOf(answer.assignment)}]`
}

function leaveText({ error, members }: LeaveResult): string {
  const each = members.map(member => `${identityText(member.memberId, member.instanceId)}=${member.error}`)
  return [error, ...each].join(' ')
}

export function identityText(memberId: string, instanceId: string | null): string {
  return instanceId === null ? memberId : `${memberId}/${instanceId}`
}

/** Copies of a state have bytes that are no Buffers any more. */
function textOf(bytes: Uint8Array): string {
  return shortened(Buffer.from(bytes).toString())
}

/** A subscription as its topics, anything else as it is. */
export function metadataText(bytes: Uint8Array): string {
  const metadata = Buffer.from(bytes)
  return metadata.length > 0 && metadata[0] === 0 ? topicsText(metadata) : shortened(metadata.toString())
}

function topicsText(metadata: Buffer): string {
  const topics: string[] = []
  let at = 6
  for (let left = metadata.readInt32BE(2); left > 0; left--) {
    const end = at + 2 + metadata.readInt16BE(at)
    topics.push(metadata.toString('utf8', at + 2, end))
    at = end
  }
  return topics.join('+')
}

export function recordText(record: GroupRecord): string {
  if (record.of === 'kind') return `${record.value === null ? 'no ' : ''}record of type ${record.type}`
  if (record.of === 'group') return record.value === null ? 'no group' : storedText(record.value)
  const key = `${record.topic}-${record.partition}`
  if (record.value === null) return `no ${key}`
  const { offset, leaderEpoch, metadata, commitMs, expireMs } = record.value
  const words = [`${key}=${offset}`, `at=${commitMs}`]
  if (leaderEpoch !== -1) words.push(`epoch=${leaderEpoch}`)
  if (metadata !== '') words.push(noteText(metadata))
  if (expireMs !== -1) words.push(`until=${expireMs}`)
  return words.join(' ')
}

/** What a client wrote to its offset. */
export function noteText(metadata: string): string {
  return `"${shortened(metadata)}"`
}

function shortened(text: string): string {
  return text.length > 60 ? `${text.length} characters` : text
}

function storedText(stored: StoredGroup): string {
  const words = [`group gen=${stored.generation} ${stored.protocolType}/${stored.protocol ?? '-'}`]
  words.push(`since=${stored.stateSinceMs}`)
  if (stored.leader !== null) words.push(`leader=${stored.leader}`)
  for (const { memberId, instanceId, assignment } of stored.members)
    words.push(`${identityText(memberId, instanceId)}[${textOf(assignment)}]`)
  return words.join(' ')
}
