/** Compares the results of Kafka's tests with the failures that `expected.txt` lists. */

export interface Result {
  /** `Class.method`, with `#2` for the second of its runs with other parameters. */
  readonly name: string
  /** Empty if the test passed. */
  readonly failure: string
}

type Kind = 'internals' | 'different' | 'wording'

/** A line `KIND: REASON` is followed by the indented names of its tests. */
export function parseExpected(lines: readonly string[]): Map<string, Kind> {
  const expected = new Map<string, Kind>()
  let kind: Kind | undefined
  for (const line of lines) {
    if (!line.startsWith(' ')) kind = /^(internals|different|wording): \S/.exec(line)?.[1] as Kind | undefined
    if (kind === undefined) throw new Error(`expected.txt has no reason for: ${line}`)
    if (line.startsWith(' ')) expected.set(line.trim(), kind)
  }
  return expected
}

/**
 * `relaxed` has the results of the tests of the kind `wording`, from a second run that accepts any message.
 * `isWhole` says that all tests have run, so that each listed one must have a result.
 */
export function judge(
  results: readonly Result[],
  relaxed: readonly Result[],
  expected: ReadonlyMap<string, Kind>,
  isWhole: boolean,
) {
  const names = new Set(results.map(({ name }) => name))
  const problems = [
    ...(results.length === 0 ? ['no test has run'] : []),
    ...results.flatMap(({ name, failure }) => {
      if (failure === '') return expected.has(name) ? `${name} passed, and is listed as failing` : []
      if (expected.get(name) !== 'wording') return expected.has(name) ? [] : `${name} failed: ${failure.slice(0, 700)}`
      const second = relaxed.find(result => result.name === name)?.failure ?? 'it has not run'
      return second === '' ? [] : `${name} failed with any wording too: ${second.slice(0, 700)}`
    }),
    ...[...expected.keys()].flatMap(name => (isWhole && !names.has(name) ? `${name} is listed, and has not run` : [])),
  ]
  const count = (kind: Kind) =>
    results.filter(({ name, failure }) => failure !== '' && expected.get(name) === kind).length
  const passed = results.filter(({ failure }) => failure === '').length
  const share = ((100 * passed) / (results.length - count('internals'))).toFixed(1)
  const table = [
    '| run | not applicable | passed unchanged | passed with any wording | different | passed unchanged, of those that apply |',
    '|--:|--:|--:|--:|--:|--:|',
    `| ${results.length} | ${count('internals')} | ${passed} | ${count('wording')} | ${count('different')} | ${share} % |\n`,
  ].join('\n')
  return { problems, table }
}
