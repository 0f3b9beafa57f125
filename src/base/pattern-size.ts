/** The size of an RE2 pattern before it is compiled: the library would spend seconds on a million instructions before it can be asked. */

/** Quoted text, an escape, a character class, a counted repetition with its highest count, or any other character. */
const tokens =
  /\\Q(.*?)(?:\\E|$)|\\[pPx]\{\w*\}|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]\\])*\]?|\{(?:\d+,(?=\d))?(\d+),?\}|./gs

/** About the number of characters and classes once all counted repetitions are written out. */
export function estimatedPatternSize(source: string): number {
  const enclosing: number[] = []
  let [size, last] = [0, 0]
  for (const [token, quoted, count] of source.matchAll(tokens)) {
    if (token === '(') {
      enclosing.push(size)
    } else if (token === ')') {
      last = size - (enclosing.pop() ?? 0)
    } else if (count === undefined) {
      size += quoted?.length ?? 1
      last = 1
    } else {
      // RE2 refuses higher counts, with a better message.
      size += last * Math.max(0, Math.min(Number(count), 1000) - 1)
    }
  }
  return size
}
