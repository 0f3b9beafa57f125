/** The topics of a classic group's members. A subscription that does not parse is treated as a custom format. */
import { subscriptionTopics } from '../../../wire/groups/consumer-protocol.ts'

/** The union of these subscriptions' topics. Null if any subscription is unreadable. */
export function subscribedTopics(subscriptions: Iterable<Uint8Array>): Set<string> | null {
  const topics = new Set<string>()
  let former: Uint8Array | null = null
  for (const subscription of subscriptions) {
    // Skip repeats: in a group of ten thousand members, most send identical subscriptions.
    if (former !== null && Buffer.compare(former, subscription) === 0) continue
    const names = subscriptionTopics(Buffer.from(subscription.buffer, subscription.byteOffset, subscription.byteLength))
    if (names === null) return null
    for (const name of names) topics.add(name)
    former = subscription
  }
  return topics
}
