/**
 * Kafka's feature flags, by whose levels clients choose which protocols to use. Their levels are fixed in each tidelog
 * release.
 */
import type { Api } from '../../wire/api-keys.ts'

export interface Feature {
  readonly name: string
  readonly levelMin: number
  readonly levelMax: number
  /** The finalized level, which is in effect. */
  readonly level: number
  /** Keys of the APIs that the broker must serve to have this feature. */
  readonly apiKeys: readonly number[]
}

const features: readonly Feature[] = [
  // ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848).
  { name: 'group.version', levelMin: 0, levelMax: 1, level: 1, apiKeys: [68, 69] },
  // ShareGroupHeartbeat, ShareGroupDescribe, ShareFetch and ShareAcknowledge (KIP-932). 2: dead letters (KIP-1191).
  { name: 'share.version', levelMin: 0, levelMax: 2, level: 2, apiKeys: [76, 77, 78, 79] },
  // StreamsGroupHeartbeat and StreamsGroupDescribe (KIP-1071).
  { name: 'streams.version', levelMin: 0, levelMax: 1, level: 1, apiKeys: [88, 89] },
  // Level 2: a write adds its partition to the transaction implicitly, and each transaction has its own epoch
  // (KIP-890).
  { name: 'transaction.version', levelMin: 0, levelMax: 2, level: 2, apiKeys: [] },
]

/** Returns the features that the served APIs support, sorted by name. */
export function featuresOf(served: readonly Api[]): Feature[] {
  return features.filter(({ apiKeys }) => apiKeys.every(key => served.some(api => api.key === key)))
}
