/**
 * Groups a request's items by topic, merging a topic that is named more than once. Clients read responses as maps by
 * topic, and repeating a topic must not enlarge the response.
 */
export function byTopic<T, Item>(
  topics: readonly T[],
  nameOf: (topic: T) => string,
  itemsOf: (topic: T) => readonly Item[],
): ReadonlyMap<string, readonly Item[]> {
  const merged = new Map<string, Item[]>()
  for (const topic of topics) {
    const items = merged.get(nameOf(topic))
    if (items === undefined) merged.set(nameOf(topic), [...itemsOf(topic)])
    else for (const item of itemsOf(topic)) items.push(item)
  }
  return merged
}
