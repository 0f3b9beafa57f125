/**
 * The lines that name what failed in suites of `.ci/run`, few enough to stand at the end of its output:
 *
 *     node scripts/failures.ts NAME FILE …     each file has what the suite printed
 */
import { readFileSync } from 'node:fs'

const linesMax = 15
const charsMax = 300
/** Where no line names a failure: what was said last. */
const lastMax = 3

/** Conformance, the simulators, the search, the compiler. */
const named = /^DIFFERS: |BROKEN: |MISSED in |^NOT REACHED: |^does not hold: |: error TS\d/

/** One line a failure. */
export function failuresIn(output: string): string[] {
  const lines = output.split('\n').map(line => line.trimEnd())
  const found = lines.flatMap((line, i) => {
    if (line.startsWith('test at ')) return testAt(lines, i)
    // The simulator says what is broken in the next line, the linter where in the one before.
    if (named.test(line)) return line.includes('BROKEN: ') ? `${line} ${lines[i + 1]?.trim()}` : line
    return line.startsWith('  × ')
      ? `${lines.findLast((each, at) => at < i && each.includes(' ━━'))} ${line.trim()}`
      : []
  })
  if (found.length > 0) return found.map(cut)
  // A run that was ended has no list of its failing tests, but says of each that it failed.
  const failed = lines.filter(line => line.trimStart().startsWith('✖ '))
  return [...new Set([...failed, ...lines.filter(line => line !== '').slice(-lastMax)].map(cut))]
}

/** From the list at the end of Node's test runner: where, which, and the error up to its stack. */
function testAt(lines: readonly string[], at: number): string {
  const rest = lines.slice(at + 1)
  const end = rest.findIndex(line => /^ +at /.test(line) || line.startsWith('test at '))
  return [lines[at]!.slice('test at '.length), ...rest.slice(0, end < 0 ? undefined : end)].join(' ')
}

const cut = (line: string) => line.replaceAll(/ +━*/g, ' ').trim().slice(0, charsMax)

/** Each suite has the same share of the lines; what is beyond is counted. */
export function summaryOf(suites: readonly { readonly name: string; readonly output: string }[]): string[] {
  const share = Math.max(1, Math.floor(linesMax / suites.length))
  return suites.flatMap(({ name, output }) => {
    const all = failuresIn(output)
    const shown = all.length > share ? all.slice(0, share) : all
    const left = all.length - shown.length
    return shown.map((line, i) => `${name}: ${line}${left > 0 && i === share - 1 ? ` (and ${left} more)` : ''}`)
  })
}

if (import.meta.main) {
  const words = process.argv.slice(2)
  const suites = words.flatMap((name, i) =>
    i % 2 === 0 ? { name, output: readFileSync(words[i + 1] ?? '', 'utf8') } : [],
  )
  for (const line of summaryOf(suites)) console.log(line)
}
