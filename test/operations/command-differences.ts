/** Compares the result of a command with that of release 0.8.0. Only sentences of that release's client library may differ. */
import { protocolErrors } from '@platformatic/kafka'
import type { Result } from './command-runs.ts'

const librarySentences = [
  ...Object.values(protocolErrors).flatMap(({ message }) => message.replace(/[.\s]+$/, '') || []),
  'Cannot find a suitable SASL mechanism.',
  'Connection to $BROKER failed.',
  'Connection closed',
  // The release took Kafka's TLS alert for the length of a response.
  'a frame of 352518912 bytes is longer than the limit of 16777216',
]
const literal = (text: string) => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&')
const librarySentence = new RegExp(`(?<=: |\\()(?:${librarySentences.map(literal).join('|')})(?= \\(|\\)|$)`, 'm')

/** Ids, times and measurements differ in each run, and `bench` names its client. */
const ignored = [
  // The library sent acks=1 for `--acks 0`, so the release printed an offset that no broker tells with acks=0.
  /(?<=without acknowledgement: log \[0\]) offset \d+/g,
  /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/g,
  /(?<=Request Request\().*(?=\) (?:needs \w+ permission|is not authorized))/g,
  /(?<=tidelog-bench-)\w+/g,
  /(?<="(?:timestampMs|seconds|\w+PerSecond|p\d+|max)": ?)[\d.]+/g,
  /(?<="(?:sourceClusterId|client)": ")[^"]+/g,
]
const masked = (text: string) => ignored.reduce((rest, pattern) => rest.replace(pattern, ''), text)

/** `line` begins with the exit codes that the script expects of the release. */
export function differences(line: string, released: Result, today: Result): string[] {
  const codes = line.split(' ')[0]!.split(',')
  if (codes.includes(`${released.code}>${today.code}`)) return []
  const stderr = new RegExp(`^${masked(released.stderr).split(librarySentence).map(literal).join('.+')}$`)
  const agrees = {
    code: today.code === released.code && codes.includes(`${released.code}`),
    stdout: masked(today.stdout) === masked(released.stdout),
    stderr: stderr.test(masked(today.stderr)),
    clientIds: `${today.clientIds}` === `${released.clientIds}`,
  }
  return (Object.keys(agrees) as (keyof Result)[])
    .filter(part => !agrees[part])
    .map(
      part =>
        `${line}\n  ${part} of 0.8.0: ${`${released[part]}`.trim()}\n  ${part} of today: ${`${today[part]}`.trim()}`,
    )
}
