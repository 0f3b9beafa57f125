/** The command line beside that of the previous release, on tidelog. */
import { describe, it } from 'node:test'
import { program } from '../support/tidelog.ts'
import { compare, lacksRelease, releasedLauncher } from './command-comparison.ts'
import { tidelogOf } from './command-runs.ts'
import { access, basics, links, logins, outages, records, topics } from './command-scripts.ts'

describe('the command line gives the output, exit codes and client id of the previous release', {
  skip: lacksRelease,
}, () => {
  const start = tidelogOf(program)
  it('for topics, records and groups', () => compare([...topics, ...records], start))
  it('for logins, links and ACLs', () => compare([...logins, ...links, ...access], start, true))
  it('if an address is down, silent or not a broker', () => compare(outages, start))
  it('on a node of that release', () => compare(basics, tidelogOf(releasedLauncher())))
})
