/** The command line beside that of the previous release, on Apache Kafka, where a mistake in our codec cannot cancel out. */
import { describe, it } from 'node:test'
import { loadLanguage, reasonAgainst } from '../../conformance/harness/prepare.ts'
import { compare, lacksRelease } from './command-comparison.ts'
import { kafkaOf } from './command-runs.ts'
import { access, links, logins, records, topics } from './command-scripts.ts'

const skip = reasonAgainst((await loadLanguage('kafka-tools')).language) ?? lacksRelease

for (const [release, start] of [
  ['3.6', kafkaOf({ release: '3.6' })],
  ['4.4', kafkaOf({})],
] as const) {
  describe(`on Apache Kafka ${release}, the command line gives the output and exit codes of the previous release`, {
    skip,
  }, () => {
    it('for topics, records and groups', () => compare([...topics, ...records], start))
    it('for logins, links and ACLs', () => compare([...logins, ...links, ...access], start, true))
  })
}
