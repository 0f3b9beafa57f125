/** Finds the first letter of a dead-letter topic's partition that a job still needs (decision 81). */

import type { HeldTopic } from '../../../engine/api/holds.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import { isOwnLetterTopic } from '../../../security/own-letter-topics.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import { parsePageCursor } from '../model/api.ts'
import { queuesOf } from '../service.ts'

export interface Held {
  readonly groupId: string
  readonly from: number
}

/** Looks only below `end`. Whatever is not known counts as needed. `gateway` must be free of ACLs. */
export async function lettersHeld(
  gateway: Gateway,
  topic: HeldTopic,
  partition: PartitionApi,
  end: number,
): Promise<Held[]> {
  const { storage, queueStorage, configOf } = gateway.queueDeps
  if (!topic.settings.queueHolds.letters) return []
  if (!(await storage.catchUp())) return [{ groupId: '', from: 0 }]
  const groupIds = storage.groupConfigs.groupIds(true).filter(id => configOf(id).deadLetters?.topic === topic.name)
  // The queue has turned to another topic. Its earlier dead jobs stay until it turns back, or is deleted.
  if (groupIds.length === 0 && isOwnLetterTopic(topic.name)) return [{ groupId: '', from: 0 }]
  const held: Held[] = []
  for (const groupId of groupIds) {
    const isOfKafka = !storage.groupConfigs.isQueue(groupId) && (await queueStorage.summaries(groupId)).isKafka === true
    if (isOfKafka) continue
    const from = await firstDead(gateway, groupId, partition, end)
    // A retried job may run from its letter. A retry requeues the job before it accepts the letter, so ask in this order.
    const { error, hasFinishedRetried } = await queueStorage.summaries(groupId)
    if (error !== 'GROUP_ID_NOT_FOUND') held.push({ groupId, from: hasFinishedRetried === true ? from : 0 })
  }
  return held
}

async function firstDead(gateway: Gateway, groupId: string, partition: PartitionApi, end: number): Promise<number> {
  const { index } = partition
  for (let offset: number = partition.logStartOffset; offset < end; ) {
    const resumeAt = { partition: index, offset }
    const page = await queuesOf(gateway).deadJobs(groupId, { limit: 1, resumeAt, isFree: true })
    if (page.error !== 'NONE') return offset
    const letter = page.jobs[0]?.letter
    if (letter?.partition === index) return letter.offset
    const next = page.next === null ? null : parsePageCursor(page.next)
    if (next?.partition !== index) break
    offset = next.offset
  }
  return end
}
