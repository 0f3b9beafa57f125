/** Goes on at once unless a step returns a promise. Most codecs return none, and a promise for each record is costly. */

export type Maybe<T> = T | Promise<T>

export const isThenable = <T>(value: T | PromiseLike<T>): value is PromiseLike<T> =>
  typeof (value as PromiseLike<T> | undefined)?.then === 'function'

export const andThen = <T, R>(value: T | PromiseLike<T>, next: (value: T) => Maybe<R>): Maybe<R> =>
  isThenable(value) ? Promise.resolve(value).then(next) : next(value)

/** Maps one item at a time into `results`, and returns a promise only if `map` does. */
export function mapInOrder<T, R>(
  items: readonly T[],
  map: (item: T) => R | Promise<R>,
  results: R[] = [],
): R[] | Promise<R[]> {
  for (const item of items) {
    const result = map(item)
    if (result instanceof Promise) return mapRest(items, map, results, result)
    results.push(result)
  }
  return results
}

async function mapRest<T, R>(items: readonly T[], map: (item: T) => R | Promise<R>, results: R[], first: Promise<R>) {
  results.push(await first)
  for (const item of items.slice(results.length)) results.push(await map(item))
  return results
}
