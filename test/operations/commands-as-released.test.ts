/**
 * Scripts that were written for release 0.8.0, whose command line used another Kafka client, keep working. Both command lines run the
 * same commands, each against a broker of its own.
 */
import assert from 'node:assert/strict'
import { chmodSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import { loadLanguage, reasonAgainst } from '../../conformance/harness/prepare.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { tempDir } from '../support/temp-dir.ts'
import { program } from '../support/tidelog.ts'
import { differences } from './command-differences.ts'
import { kafkaOf, runScript, type StartBroker, tidelogOf } from './command-runs.ts'
import { access, basics, links, logins, outages, records, topics } from './command-scripts.ts'

const dir = await tempDir()
after(() => dir[Symbol.asyncDispose]())
const noKafka = reasonAgainst((await loadLanguage('kafka-tools')).language) ?? false

function launcherOf(commit: string): string {
  const folder = join(dir.path, commit)
  mkdirSync(folder)
  programOf(commit, folder)
  chmodSync(join(folder, 'bin', 'tidelog'), 0o755)
  return join(folder, 'bin', 'tidelog')
}

describe('the command line gives the output, exit codes and client id of release 0.8.0', {
  skip: isHistoryMissing('715c0d3'),
}, () => {
  const released = launcherOf('715c0d3')
  async function compare(script: readonly string[], start: StartBroker, isSecure = false) {
    const plan = { script, start, isSecure, released }
    const [then, today] = [await runScript(released, plan), await runScript(program, plan)]
    const found = script.flatMap((line, at) => differences(line, then[at]!, today[at]!))
    assert.ok(found.length === 0, found.join('\n'))
  }

  for (const [name, start, skip] of [
    ['tidelog', tidelogOf(program), false],
    ['Apache Kafka 3.6', kafkaOf({ release: '3.6' }), noKafka],
    ['Apache Kafka 4.4', kafkaOf({}), noKafka],
  ] as const) {
    it(`for topics, records and groups on ${name}`, { skip }, () => compare([...topics, ...records], start))
    it(`for logins, links and ACLs on ${name}`, { skip }, () => compare([...logins, ...links, ...access], start, true))
  }

  it('if an address is down, silent or not a broker', () => compare(outages, tidelogOf(program)))

  for (const [name, commit] of [
    ['release 0.7.0', 'f258459'],
    ['the first release', 'cc061a2'],
  ] as const) {
    it(`on a node of ${name}`, () => compare(basics, tidelogOf(launcherOf(commit))))
  }
})
