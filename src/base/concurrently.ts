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

/** Returns a function that runs its tasks in order of arrival, at most `count` at a time. */
export function limitConcurrency(count: number): <T>(task: () => Promise<T>) => Promise<T> {
  let running = 0
  // Two stacks make a queue, because `shift` copies a long array.
  const arrived: (() => void)[] = []
  let leaving: (() => void)[] = []
  return async task => {
    // A waiting task inherits the place of one that has ended.
    if (running < count) running++
    else await new Promise<void>(resolve => arrived.push(resolve))
    try {
      return await task()
    } finally {
      if (leaving.length === 0) leaving = arrived.splice(0).reverse()
      const next = leaving.pop()
      if (next === undefined) running--
      else next()
    }
  }
}
