/**
 * Three stateless nodes with a real S3 server are killed, wiped and frozen, singly and all at once, while real clients produce, transact
 * and consume in a group. At the end all directories are deleted once more, and everything is read from the store.
 *
 *     KILLS_CYCLES=9 KILLS_SEED=7 npm run kills -- --stateless      50 by default; nine have each fault once
 *     KILLS_FAULT='frozen' npm run kills -- --stateless             only faults with this in their name: see stateless-faults.ts
 *     KILLS_SET='tidelog.store.ack.ms=250' npm run kills -- --stateless
 */
import { it } from 'node:test'
import { withoutKcat } from '../support/kcat.ts'
import { S3Server, skipWithoutS3 } from '../support/s3-server.ts'
import { tempDir } from '../support/temp-dir.ts'
import { statelessFaults } from './stateless-faults.ts'
import { killStatelessNodes, seed } from './stateless-run.ts'

const { KILLS_CYCLES = 50, KILLS_FAULT = '' } = process.env
const faults = Object.keys(statelessFaults).filter(name => name.includes(KILLS_FAULT))
const skip = skipWithoutS3 || withoutKcat

it(`stateless nodes lose and duplicate nothing in ${KILLS_CYCLES} faults (KILLS_SEED=${seed})`, {
  skip,
}, async test => {
  await using dir = await tempDir()
  await using store = await S3Server.start(dir.path)
  await killStatelessNodes(test, store, faults, Number(KILLS_CYCLES))
})
