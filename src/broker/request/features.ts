/** What Kafka calls features: by their levels clients choose how they speak to the broker. They are what they are in a release of tidelog. */
import type { Api } from '../../wire/api-keys.ts'

export interface Feature {
  readonly name: string
  readonly levelMin: number
  readonly levelMax: number
  /** By which everything works. */
  readonly level: number
  /** The keys of the APIs without which a broker does not have the feature. */
  readonly apiKeys: readonly number[]
}

const features: readonly Feature[] = [
  // ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848).
  { name: 'group.version', levelMin: 0, levelMax: 1, level: 1, apiKeys: [68, 69] },
  // ShareGroupHeartbeat, ShareGroupDescribe, ShareFetch and ShareAcknowledge (KIP-932). 2: dead letters (KIP-1191).
  { name: 'share.version', levelMin: 0, levelMax: 2, level: 2, apiKeys: [76, 77, 78, 79] },
  // StreamsGroupHeartbeat and StreamsGroupDescribe (KIP-1071).
  { name: 'streams.version', levelMin: 0, levelMax: 1, level: 1, apiKeys: [88, 89] },
  // 2: partitions come into a transaction by being written to, and each transaction has an epoch of its own (KIP-890).
  { name: 'transaction.version', levelMin: 0, levelMax: 2, level: 2, apiKeys: [] },
]

/** In order of name. */
export function featuresOf(served: readonly Api[]): Feature[] {
  return features.filter(({ apiKeys }) => apiKeys.every(key => served.some(api => api.key === key)))
}
