/** What the object store costs in a month at the present load, calculated as `tidelog store cost` does. */

import type { TopicId } from '../../../base/ids.ts'
import { amazonsReplicationPrices, type Load, monthlyCost } from '../../../config/monthly-cost.ts'
import type { Topic } from '../../../engine/api/storage.ts'
import { Turns } from '../../../io/turns.ts'
import { storeUseApi } from '../../../services/activity/messages.ts'
import { parametersIn } from '../query.ts'
import type { ReadCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { costliestMax, type StoreCost } from './types.ts'

type RequestRates = Record<keyof Load['requestsPerSecond'], number>

const noRequests = (): RequestRates => ({ put: 0, get: 0, list: 0 })

export async function describeStoreCost(
  { broker, engine, see, clock }: CallerView,
  { query }: ReadCall,
): Promise<StoreCost> {
  parametersIn(query, [])
  const { tiering } = engine()
  if (tiering === null) return { cost: null }
  const replies = await broker().activity.askAll(storeUseApi, {})
  const counted = [...replies.values()].filter(reply => reply !== null)
  const ofAll = noRequests()
  const ofTopics = new Map<TopicId, RequestRates>()
  for (const { measuredMs, requests, topicRequests } of counted) {
    const add = (rates: RequestRates, operation: string, count: number) => {
      if (operation in rates) rates[operation as keyof RequestRates] += count / Math.max(measuredMs / 1000, 1)
      return rates
    }
    for (const { operation, count } of requests) add(ofAll, operation, count)
    for (const { operation, topicId, count } of topicRequests)
      ofTopics.set(topicId, add(ofTopics.get(topicId) ?? noRequests(), operation, count))
  }
  const bytes = new Map<TopicId, number>()
  const turns = new Turns(clock)
  for (const { id, partitions } of engine().topics()) {
    const uploaded = partitions.reduce((sum, partition) => sum + tiering.shareOf(partition).uploadedBytes, 0)
    bytes.set(id, uploaded)
    if (turns.isOver(partitions.length)) await turns.next()
  }
  const { storePrices } = see()
  const costOf = (storedBytes: number, requestsPerSecond: RequestRates) =>
    monthlyCost({ producedBytesPerSecond: 0, storedBytes, requestsPerSecond }, storePrices, amazonsReplicationPrices)
      .store
  const ofTopic = ({ id, name }: Topic) => {
    const { storage, dollars } = costOf(bytes.get(id) ?? 0, ofTopics.get(id) ?? noRequests())
    return { name, bytes: storage.bytes, dollars }
  }
  const topics = see()
    .topics()
    .map(ofTopic)
    .filter(topic => topic.bytes + topic.dollars > 0)
  return {
    cost: {
      measuredSeconds: counted.length === 0 ? 0 : Math.round(Math.min(...counted.map(one => one.measuredMs)) / 1000),
      uncountedNodes: [...replies].flatMap(([id, reply]) => (reply === null ? id : [])),
      ...costOf(
        [...bytes.values()].reduce((sum, one) => sum + one, 0),
        ofAll,
      ),
      topics: topics.sort((a, b) => b.dollars - a.dollars).slice(0, costliestMax),
    },
  }
}
