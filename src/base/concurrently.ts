/**
 * Runs `work` on every item, at most `count` at a time. Rejects with the first error; the remaining work then
 * continues, and its results are ignored.
 */
export async function forEachConcurrently<T>(
  count: number,
  all: Iterable<T>,
  work: (one: T) => Promise<unknown>,
): Promise<void> {
  const left = all[Symbol.iterator]()
  const go = async () => {
    for (let next = left.next(); next.done !== true; next = left.next()) await work(next.value)
  }
  await Promise.all(Array.from({ length: count }, go))
}
