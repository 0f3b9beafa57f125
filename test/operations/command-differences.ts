/** Compares the result of a command with that of the previous release. */
import type { Result } from './command-runs.ts'

/** Ids, times and measurements differ in each run, and `bench` names its client. */
const ignored = [
  /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/g,
  /(?<=Request Request\().*(?=\) (?:needs \w+ permission|is not authorized))/g,
  /(?<=tidelog-bench-)\w+/g,
  /(?<="(?:timestampMs|seconds|\w+PerSecond|p\d+|max)": ?)[\d.]+/g,
  /(?<="(?:sourceClusterId|client)": ")[^"]+/g,
]
const masked = (text: string) => ignored.reduce((rest, pattern) => rest.replace(pattern, ''), text)

/** What only the previous release prints, because the default that it warns of has changed. */
const outdated = /^unless tidelog\.erase\.within\.ms is set, .*\n/m

/** The field that `group info` has gained since, as `-o json` prints it, and as it is without white space. */
const added = /\s*"withoutCommit": ?\[[^\]]*\],/

/** `line` begins with the exit codes that the script expects of the release. */
export function differences(line: string, released: Result, today: Result): string[] {
  const codes = line.split(' ')[0]!.split(',')
  if (codes.includes(`${released.code}>${today.code}`)) return []
  const agrees = {
    code: today.code === released.code && codes.includes(`${released.code}`),
    stdout: masked(today.stdout.replace(added, '')) === masked(released.stdout),
    stderr: masked(today.stderr) === masked(released.stderr.replace(outdated, '')),
    clientIds: `${today.clientIds}` === `${released.clientIds}`,
  }
  return (Object.keys(agrees) as (keyof Result)[])
    .filter(part => !agrees[part])
    .map(
      part =>
        `${line}\n  ${part} of the release: ${`${released[part]}`.trim()}\n  ${part} of today: ${`${today[part]}`.trim()}`,
    )
}
