/** The command line beside that of release 0.8.0, on tidelog. */
import { describe, it } from 'node:test'
import { program } from '../support/tidelog.ts'
import { compare, lacksRelease, launcherOf } from './command-comparison.ts'
import { tidelogOf } from './command-runs.ts'
import { access, basics, links, logins, outages, records, topics } from './command-scripts.ts'

describe('the command line gives the output, exit codes and client id of release 0.8.0', { skip: lacksRelease }, () => {
  const start = tidelogOf(program)
  it('for topics, records and groups', () => compare([...topics, ...records], start))
  it('for logins, links and ACLs', () => compare([...logins, ...links, ...access], start, true))
  it('if an address is down, silent or not a broker', () => compare(outages, start))
  it('on a node of release 0.7.0', () => compare(basics, tidelogOf(launcherOf('f258459'))))
  it('on a node of the first release', () => compare(basics, tidelogOf(launcherOf('cc061a2'))))
})
